/* SPDX-License-Identifier: MIT */
#ifndef COORDINATOR_TRAIN_BEST_H
#define COORDINATOR_TRAIN_BEST_H

/*
 * Early stopping (train.stop).  It depends on the evaluations alone, so a run ends after the same
 * step for any number of nodes.
 */

#include <cluster/proto/training.h>

enum best_metric { BEST_NONE, BEST_TEST_LOSS, BEST_TEST_ACCURACY };

struct best_config {
    enum best_metric metric; /* BEST_NONE: nothing is kept, and the run goes to its end */
    uint32_t patience;       /* evaluations without an improvement that end the run */
    double min_delta;        /* an improvement must exceed this */
};

/* The best evaluation as a checkpoint stores it. */
struct best_state {
    uint64_t step;    /* steps done at the time; 0: there is none yet */
    uint64_t correct; /* test samples */
    double loss;      /* mean */
    uint32_t stale;   /* evaluations since then */
    uint64_t samples; /* as in struct scores */
};

/* Adds an evaluation of `samples` test samples. */
void best_judge(const struct best_config *config, struct scores *scores, struct test_score score,
                uint64_t samples);
bool best_is_over(const struct best_config *config, const struct scores *scores);
struct best_state best_state_of(const struct scores *scores);

#endif
