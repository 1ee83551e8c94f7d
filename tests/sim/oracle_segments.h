/* SPDX-License-Identifier: MIT */
#ifndef TESTS_SIM_ORACLE_SEGMENTS_H
#define TESTS_SIM_ORACLE_SEGMENTS_H

/*
 * What a segment must come to, computed on whole vectors without ranks or messages.  It walks
 * through the samples once, so a run that skips or repeats one has different weights.
 */

#include "problem.h"

enum { ORACLE_WORKERS_MAX = 90 };

struct oracle_segments {
    struct problem *problem;
    double (*gradient)(void *context, const float *weights, uint64_t step, struct slice batch,
                       float *out);
    void *context;
    float *weights, *state;
    size_t count; /* parameters */
    struct mode mode;
    uint32_t round_steps;
    struct oracle_worker {
        float *weights, *update, *residual; /* (count) */
        float *inner;                       /* (2, count) */
        uint32_t samples, steps;
    } workers[ORACLE_WORKERS_MAX];
    float *total, *total_residual; /* (count) */
    float *memory;                 /* of all these, from the first segment on; free() it */
};

/* Takes the segment that starts at `step` in problem->notes, and returns its length.  Aborts if the
 * notes break the staleness bound or misstate a staleness. */
uint32_t oracle_segment(struct oracle_segments *o, uint64_t step);

#endif
