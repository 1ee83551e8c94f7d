/* SPDX-License-Identifier: MIT */
#ifndef NN_RUNNING_H
#define NN_RUNNING_H

/*
 * Running means and variances in a fixed-point sum.  They have the scale of the data, and can
 * change by thousands while learned weights change by fractions.  To share one range with those,
 * each change is expressed in a unit that follows the statistic's current value in `weights`.
 */

#include <nn/nn.h>

#ifdef __cplusplus
extern "C" {
#endif

/* In place.  The changes of learned weights stay as they are. */
void nn_running_to_units(const struct nn_model *model, const float *weights, float *changes);
void nn_running_from_units(const struct nn_model *model, const float *weights, float *changes);

/* Sets variances that rounding has made negative to 0. */
void nn_running_clamp(const struct nn_model *model, float *weights);

#ifdef __cplusplus
}
#endif
#endif
