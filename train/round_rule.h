/* SPDX-License-Identifier: MIT */
#ifndef TRAIN_ROUND_RULE_H
#define TRAIN_ROUND_RULE_H

/*
 * The arithmetic of ROUND_RULE_EQUALIZED.
 *
 * DESIGN: the workers take fewer steps than one node would, and their mean is far less noisy than
 * its weights.  The rule spends that margin on longer steps, above all in the weak directions of
 * each matrix, which need the most steps.  What it adds is limited to a part of the matrix's norm,
 * so a run whose learning rate is already high gets little, and stays stable.
 *
 * W workers together take about s batches in one local step, and a round covers P batches.
 *
 * - A worker takes half of a batch, in whole leaves, with s at least 2.  In a convolutional network
 *   it takes a quarter, except with plain SGD.  coordinator/strategy/round_plan.c chooses that.
 * - A momentum or beta1 of m becomes min(m, 0.9)^s, but is not lowered below 0.65.  A momentum
 *   above 0.9 also multiplies the rate by min(0.1 / (1 - m), 20).
 * - The rate is multiplied by sqrt(s) for Adam, AdamW and RMSProp, and by sqrt(s / 2) with a
 *   momentum of at least 0.8.  The factor is at most 2.
 * - With at least 20,000 samples and a rate above 0.002, those three optimizers have a *limited
 *   rate*.  It counts as at most 0.003.  Without a configured warm-up, it rises linearly in the
 *   first 10 % of the run, or in 300 steps if that is less.
 * - A constant or stepwise rate falls linearly to zero in the last 15 % of the run.
 * - A worker's delta D of a matrix becomes D + min(W / 2, 3) (E - D), where E is D equalized in
 *   strips of 32 rows.  This adds at most min(0.0016 P, 0.2) times the matrix's norm.
 * - An overlapped total is doubled, except for running statistics.  This adds at most
 *   min(0.0005 P, 0.03) times the matrix's norm.
 * - In a model with batch norm, the factors of P in both limits are ten times as large.
 *
 * Stored runs are replayed with these functions.  A change of any bit needs a new enum round_rule.
 */

#include <cluster/collective/equalize.h>
#include <cluster/proto/strategy.h>
#include <nn/nn.h>

enum { ROUND_RULE_SCRATCH_FLOATS = EQUALIZE_SCRATCH_FLOATS };

bool round_rule_has_batch_norm(const struct nn_model *model);

/* Changes `optim`, which has the constant rate of the run's batch `step`, for a local step. */
void round_rule_adapt(const struct mode *mode, const struct nn_optim *configured, uint64_t step,
                      struct nn_optim *optim);

/* One worker after a round. */
struct round_result {
    const struct nn_model *model;
    const struct mode *mode;
    uint32_t steps;     /* of the run that the round covers */
    const float *delta; /* (parameters): its first weights minus its last ones */
    float *weights;     /* (parameters): its last ones; they are overwritten */
};

/* Adds the delta to the worker's residual, with its weak directions strengthened. */
void round_rule_add_delta(const struct round_result *result, float *scratch, float *residual);

/* Lengthens an overlapped total before it is subtracted from the shared weights. */
void round_rule_extend_total(const struct nn_model *model, uint32_t steps, const float *weights,
                             float *total);

#endif
