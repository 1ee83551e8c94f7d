/* SPDX-License-Identifier: MIT */
#include "nn/internal/log_factor.h"

#include "nn/internal/target_rows.h"

#include <math.h>

enum { HELD_OUT_MIN = 30 };

/* Each target has these sums over the training samples, and then over the held-out ones. */
enum { COUNT, TRUTH, PREDICTED, TRUTH_SQUARED, PRODUCT, PREDICTED_SQUARED, SUMS_EACH };

/* Standard errors by which the held-out samples must ask for a larger factor. */
static const double margin = 2;

size_t nn_log_factor_sum_count(size_t outputs)
{
    return 2 * outputs * SUMS_EACH;
}

void nn_log_factor_add(double *sums, const struct nn_schema *schema, bool is_held_out,
                       float *targets, float *predictions, size_t outputs)
{
    nn_schema_restore_truth(schema, targets, outputs);
    nn_schema_restore_truth(schema, predictions, outputs); /* without an earlier factor */
    for (size_t k = 0; k < outputs; k++) {
        const double truth = (double)targets[k], predicted = (double)predictions[k];
        double *own = sums + (2 * k + is_held_out) * SUMS_EACH;

        own[COUNT]++;
        own[TRUTH] += truth;
        own[PREDICTED] += predicted;
        own[TRUTH_SQUARED] += truth * truth;
        own[PRODUCT] += truth * predicted;
        own[PREDICTED_SQUARED] += predicted * predicted;
    }
}

/* The total of a long tail is noisy, so all samples count.  But a model that has memorized its
 * training samples needs no factor for those, and then only the held-out ones tell. */
static double factor_of(const double *train, const double *held)
{
    const double pooled = (train[TRUTH] + held[TRUTH]) / (train[PREDICTED] + held[PREDICTED]);

    if (held[COUNT] < HELD_OUT_MIN)
        return pooled;
    const double ratio = held[TRUTH] / held[PREDICTED];
    /* The sum of (truth - ratio * predicted)^2 gives the standard error of a ratio of sums. */
    const double squares =
        held[TRUTH_SQUARED] - 2 * ratio * held[PRODUCT] + ratio * ratio * held[PREDICTED_SQUARED];
    const double error = sqrt(fmax(squares, 0)) / held[PREDICTED];

    return ratio > train[TRUTH] / train[PREDICTED] + margin * error ? ratio : pooled;
}

void nn_log_factor_fit(struct nn_schema *schema, const double *sums, size_t outputs)
{
    for (size_t k = 0; k < outputs; k++) {
        const double *train = sums + 2 * k * SUMS_EACH;
        const double factor = factor_of(train, train + SUMS_EACH);

        nn_schema_set_log_factor(schema, k, isfinite(factor) && factor > 0 ? factor : 0);
    }
}
