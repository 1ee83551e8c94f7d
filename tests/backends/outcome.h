/* SPDX-License-Identifier: MIT */
#ifndef TESTS_BACKENDS_OUTCOME_H
#define TESTS_BACKENDS_OUTCOME_H

/* All that a back end computes for a workload, and the comparison of two such outcomes. */
#include "backend.h"

enum check { CHECK_GRADIENT, CHECK_EVALUATE, CHECK_INFER, CHECK_DIVERGE, CHECK_TRAIN, CHECKS };

struct trained {
    size_t finite; /* steps */
    float *weights, *state;
    struct nn_result *results; /* (steps, leaves of the largest batch) */
    uint64_t hashes[WORKLOAD_STEPS_MAX];
};

struct outcome {
    unsigned checks;       /* bit c: enum check c was run */
    struct nn_error error; /* its text is "" unless the back end failed */

    float *gradient;
    struct nn_result *results;
    struct nn_result *test_results;
    float *test_outputs, *predictions;
    struct trained trained;

    bool is_faulty_gradient_finite;
    size_t faulty_finite_steps;
};

/* The device is NULL for a back end on the host. */
void outcome_open(struct outcome *out, const struct backend *backend, struct nn_device *device,
                  const struct workload *workload, unsigned checks);
void outcome_close(struct outcome *outcome);

/* Compares bits, except that all NaNs are equal.  Prints a line for each difference. */
bool outcome_matches(const struct outcome *got, const struct outcome *expected,
                     const struct workload *workload, FILE *out);

#endif
