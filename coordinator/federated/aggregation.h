/* SPDX-License-Identifier: MIT */
#ifndef COORDINATOR_FEDERATED_AGGREGATION_H
#define COORDINATOR_FEDERATED_AGGREGATION_H

/* Collects a cohort's answers to one task and sums them, in the clear or by secure aggregation.
 * Every stage ends when all have answered, left or are absent, or at its deadline.  The answer of a
 * node that returns before then counts.  A secure sum takes the answers of a group all together or
 * not at all, until unmasking. */

#include <cluster/proto/federated.h>
#include <cluster/runtime/pieces.h>
#include <coordinator/membership/members.h>

struct aggregation_config {
    struct members *members;
    bool is_secure;
    struct secagg_params params; /* a plain sum uses all but weight_limit and clip */
    uint64_t deadline_ns;        /* of each stage */
    const uint32_t *usable;      /* how many nodes a new attempt could have */
    uint32_t usable_min;         /* and how many it would need */

    uint8_t labels[SECAGG_CLIENTS_MAX]; /* of a secure sum: the same for the nodes of a group */
};

enum aggregation_state {
    AGGREGATION_CLOSED,
    AGGREGATION_COLLECTING,
    AGGREGATION_COMPLETE,
    AGGREGATION_ABORTED
};

struct aggregation {
    struct aggregation_config config;
    enum aggregation_state state;
    struct participant {
        uint32_t id; /* of the member */
        bool is_awaited, has_input;
        bool is_held; /* it has answered, but not all of its group has */
        bool is_late; /* an earlier stage ended without its answer */
        struct pieces answer;
    } cohort[MEMBERS_MAX];
    uint16_t places[MEMBERS_MAX]; /* in the cohort, by member index */
    uint32_t awaited, answers;    /* in this stage */
    uint32_t held;                /* likewise; they are not among the answers */
    uint32_t absent;              /* of the awaited */
    uint32_t inputs;
    uint64_t until_ns;
    uint64_t bytes; /* received */
    struct secagg_server *server;
    bool began_unmasking;

    struct federated_result *sum;
    uint64_t clipped; /* values */
};

/* The cohort has been sent the task params.round.  false: out of memory; close it in any case. */
bool aggregation_open(struct aggregation *aggregation, const struct aggregation_config *config,
                      struct member *const *cohort);
void aggregation_close(struct aggregation *aggregation);

/* FED_RESULT or FED_SECURE.  Late answers are ignored. */
enum pieces_status aggregation_on_message(struct aggregation *aggregation,
                                          const struct member *member, const struct input *input);
void aggregation_on_lost(struct aggregation *aggregation, const struct member *member);

/* After member->absent has changed. */
void aggregation_on_presence(struct aggregation *aggregation, const struct member *member);

/* Call after every input while it is collecting. */
void aggregation_advance(struct aggregation *aggregation);

/* Fills `sum` and `clipped` once it is complete.  For the compute thread.  Negative secagg_err. */
int aggregation_finish(struct aggregation *aggregation);

#endif
