/* SPDX-License-Identifier: MIT */
#ifndef COORDINATOR_BEST_H
#define COORDINATOR_BEST_H

/*
 * The best weights that a run had at the end of an epoch, and whether it has become no better for
 * so long that it is over (train.stop).  A pure function of the evaluations, so the run ends after
 * the same step for any number of nodes.
 *
 * DESIGN: weights are never copied.  Those of step n are in weights[n % 2], and those of step n + 2
 * would overwrite them: if they are the best, the vector changes places with a spare one first.
 */

#include <nn/nn.h>

enum best_metric { BEST_NONE, BEST_TEST_LOSS, BEST_TEST_ACCURACY };

struct best_config {
    enum best_metric metric; /* BEST_NONE: nothing is kept, and the run goes to its end */
    uint32_t patience;       /* evaluations without a better one that end the run */
    double min_delta;        /* who is better by no more than this is not */
};

/* What a checkpoint keeps, beside the weights. */
struct best_state {
    uint64_t step;    /* steps done when they were evaluated; 0: there are none yet */
    uint64_t correct; /* test samples */
    double loss;      /* mean */
    uint32_t stale;   /* evaluations since then */
};

struct best {
    struct best_config config;
    struct best_state state;
    float *spare; /* NULL with BEST_NONE */
    bool apart;   /* the best weights are in it */
};

/* NN_ENOMEM.  `state` and `weights` are those of a run that goes on, or zero and NULL. */
int best_open(struct best *best, const struct best_config *config, size_t parameters,
              const struct best_state *state, const float *weights);
void best_close(struct best *best);

struct record;

/* Takes an evaluation into account and notes in it what is the best now. */
void best_judge(struct best *best, struct record *eval);

bool best_is_over(const struct best *best);

/* Where the weights after the next step may be written, when `step` are done. */
float *best_make_room(struct best *best, float *weights[2], uint64_t step);

/* The best weights; while there are none, those after `step` steps. */
const float *best_weights(const struct best *best, float *const weights[2], uint64_t step);

#endif
