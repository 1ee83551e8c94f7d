/* SPDX-License-Identifier: MIT */
#ifndef TRAIN_OPTIMIZERS_H
#define TRAIN_OPTIMIZERS_H

/* The optimizers of a run, from their description in WELCOME. */

#include <cluster/proto/body.h>
#include <cluster/schedule/schedule.h>
#include <nn/nn.h>

/* Of steps; in rounds, of the virtual workers' local steps. */
struct nn_optim optimizer_of(const struct body_optim *optim, const struct schedule *schedule);

/* Of rounds: averaging is a step of length 1 along the mean weight delta. */
struct nn_optim optimizer_outer(const struct strategy_settings *settings, double momentum);

/* Whether it divides by the gradient's magnitude, as Adam does.  Its rate then scales with the
 * square root of the batch size. */
bool optimizer_is_normalized(const struct nn_optim *optim);

/* Adapts such an optimizer for workers that each take a part of the batch.  Their gradients are
 * noisier, and it divides by that noise, so their mean would otherwise move sqrt(workers) times
 * less than `sync` does. */
void optimizer_share_batch(struct nn_optim *optim, uint32_t workers);

/* The steps of warm-up that several workers need with such an optimizer, in a run of `steps`.  Its
 * first steps have their full size, and each worker takes them before it sees those of the others.
 * Without a warm-up the weights overshoot, and the model stays worse for the whole run. */
uint32_t optimizer_workers_warmup(uint64_t steps);

/* That of `momentum` or `nesterov`, and otherwise 0. */
double optimizer_momentum(const struct nn_optim *optim);

/* 1 - beta^steps: the factor by which a moving average that started at zero is too small. */
double optimizer_moment_bias(double beta, uint64_t steps);

/* Makes a state that has seen `age` steps give the same update when it counts as `new_age` old. */
void optimizer_set_age(const struct nn_optim *optim, float *state, size_t parameters, uint64_t age,
                       uint64_t new_age);

#endif
