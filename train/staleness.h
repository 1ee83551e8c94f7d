/* SPDX-License-Identifier: MIT */
#ifndef TRAIN_STALENESS_H
#define TRAIN_STALENESS_H

/*
 * The arithmetic with which parameter servers allow for stale gradients.  A replay repeats it, so a
 * change to any of its results needs a new enum server_rule.
 *
 * The servers use the configured optimizer.  With W workers:
 *
 * - A gradient whose staleness is above 2W is multiplied by 2W / staleness.
 * - If the optimizer has momentum, a worker gets weights that are extrapolated along it, by one
 * step for each gradient in flight, plus W - 1.
 */

#include <cluster/collective/encoding.h>
#include <cluster/proto/strategy.h>
#include <nn/nn.h>

/* All of it is borrowed. */
struct served_model {
    const struct mode *mode;
    const struct nn_optim *optim; /* as configured */
    size_t parameters;
    float *state; /* the weights, then the optimizer's vectors */
};

struct stale_update {
    struct nn_optim optim;
    double gradient_factor;
};

/* The most workers with which this optimizer learns as well as it does with `sync`: at least 1. */
uint32_t staleness_workers_max(const struct nn_optim *optim);

/* How a step applies a gradient whose weights are `staleness` steps old. */
struct stale_update staleness_update(const struct served_model *served, uint32_t staleness);

/* Writes the range.count weights for a worker that starts after `steps` steps, while `in_flight`
 * other gradients have yet to be applied. */
void staleness_look_ahead(const struct served_model *served, struct vector_range range,
                          uint64_t steps, uint32_t in_flight, float *out);

#endif
