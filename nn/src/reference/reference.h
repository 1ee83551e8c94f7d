/* SPDX-License-Identifier: MIT */
#ifndef NN_SRC_REFERENCE_H
#define NN_SRC_REFERENCE_H

/*
 * The arithmetic of a model, defined to the bit by plain loops over single values.  Every back end
 * must give these bits, and tests/backends checks that.  Only tests link this code.
 *
 * It follows the fusion of model/plan.h and the choices of model/orders.h, and takes what is done
 * to a single value from formulas/.  Each operation is written as it is computed: in the type that
 * C gives it, rounded to nearest, and fused only where the code calls fmaf.  The calling thread
 * must flush subnormal numbers (nn_thread_init).  docs/design/determinism.md lists the corners at
 * which a back end may differ.
 *
 * Begin with network.c.  These functions allocate, and abort if that fails.
 */
#include "nn/nn.h"

/* The gradient of a step's leaves, added as one tree, and a result for each leaf.  The results do
 * not name a bad_layer. */
void reference_gradient(const struct nn_model *model, const float *weights,
                        const struct nn_batch *leaves, size_t count, float *grad,
                        struct nn_result *results);

/* As nn_evaluate.  `outputs` gets nn_outputs. */
struct nn_result reference_evaluate(const struct nn_model *model, const float *weights,
                                    const struct nn_batch *batch, float *outputs);

/* As nn_inference_run of one sample. */
void reference_predict(const struct nn_model *model, const float *weights, const float *sample,
                       float *outputs);

/* As nn_optim_apply.  It does not read update->clip, or change update->grad_sum. */
void reference_update(const struct nn_model *model, const struct nn_optim *optim,
                      const struct nn_update *update);

#endif
