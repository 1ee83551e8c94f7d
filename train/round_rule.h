/* SPDX-License-Identifier: MIT */
#ifndef TRAIN_ROUND_RULE_H
#define TRAIN_ROUND_RULE_H

/*
 * The arithmetic of ROUND_RULE_EQUALIZED; docs/design/strategies.md has its formulas.
 *
 * DESIGN: the workers take fewer steps than one node would, and their mean is far less noisy than
 * its weights.  The rule spends that margin on longer steps, above all in the weak directions of
 * each matrix, which need the most steps.  What it adds is limited to a part of the matrix's norm,
 * so a run whose learning rate is already high gets little, and stays stable.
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
