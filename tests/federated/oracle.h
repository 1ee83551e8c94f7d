/* SPDX-License-Identifier: MIT */
#ifndef TESTS_FEDERATED_ORACLE_H
#define TESTS_FEDERATED_ORACLE_H

/* A round of the study as a sequential loop, without messages or masks. */

#include "study.h"

struct oracle_state {
    _Alignas(64) float weights[STUDY_PARAMETERS];
    _Alignas(64) float momentum[STUDY_PARAMETERS];
};

/* What the sites keep between rounds, and no checkpoint holds. */
struct oracle_sites {
    float corrections[STUDY_SITES][STUDY_PARAMETERS];
};

struct oracle_round {
    uint32_t round, reshuffles;
    uint32_t chosen, answered, corrected; /* a bit for each site */
    bool is_probe;
    struct federated_plan plan; /* only its samples and parts count */
};

void oracle_train(struct oracle_state *state, struct oracle_sites *sites,
                  const struct federation_config *config, struct oracle_round round);

#endif
