/* SPDX-License-Identifier: MIT */
#ifndef TRAIN_STALENESS_H
#define TRAIN_STALENESS_H

/*
 * The arithmetic with which parameter servers allow for stale gradients.  A replay repeats it, so a
 * change to any of its results needs a new enum server_rule.
 *
 * With W workers, the servers change the optimizer as follows:
 *
 * - Momentum and Nesterov: 1 - momentum, the gradient and the weight decay are divided by 2W - 1.
 *   The rate is multiplied by (2W - 1) / W^2.
 * - Adam and AdamW: 1 - beta1 is divided by W, but the bias correction keeps the configured beta1.
 *   beta2 is at least the new beta1.  The rate is divided by sqrt(W).
 * - RMSProp: the rate is divided by the square root of the staleness.
 * - Plain SGD, or a momentum of 0: the rate is divided by the staleness.
 *
 * In the first two cases, a gradient whose staleness is above 2W is multiplied by 2W / staleness.
 * In those cases a worker also gets weights that are extrapolated along the momentum, by one step
 * for each gradient in flight, plus W - 1.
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

/* How step `step`, counted from 1, applies a gradient whose weights are `staleness` steps old. */
struct stale_update staleness_update(const struct served_model *served, uint64_t step,
                                     uint32_t staleness);

/* Writes the range.count weights for a worker that starts after `steps` steps, while `in_flight`
 * other gradients have yet to be applied. */
void staleness_look_ahead(const struct served_model *served, struct vector_range range,
                          uint64_t steps, uint32_t in_flight, float *out);

#endif
