/* SPDX-License-Identifier: MIT */
#ifndef TRAIN_OUTPUT_RANGE_H
#define TRAIN_OUTPUT_RANGE_H

/* The values that a model's outputs can take in inference, whatever its weights and inputs are.  A
 * last softmax or sigmoid that is part of the loss does not count. */

#include <nn/nn.h>

struct range {
    double low, high; /* may be infinite */
};

struct output_ranges {
    const struct nn_model *model;       /* borrowed */
    struct range layers[NN_LAYERS_MAX]; /* over all values of each */
};

void output_ranges_init(struct output_ranges *ranges, const struct nn_model *model);
struct range output_range_of(const struct output_ranges *ranges, size_t output);

/* Whether any output has a limit. */
bool output_ranges_are_bounded(const struct output_ranges *ranges);

/* Whether a softmax makes the outputs add up to 1. */
bool output_ranges_sum_to_one(const struct output_ranges *ranges);

/* Marks the activations that bound this output. */
void output_range_causes(const struct output_ranges *ranges, size_t output,
                         bool is_cause[NN_LAYERS_MAX]);

#endif
