/* SPDX-License-Identifier: MIT */
#ifndef TRAIN_INPUT_SCALE_H
#define TRAIN_INPUT_SCALE_H

/* Inputs that a scale leaves too small to learn from. */

#include <nn/data.h>

/* Whether values with this span, after all scaling, are almost constant. */
bool input_span_is_small(double span);

/* Whether multiplying these samples by the factor would leave almost nothing of them. */
bool input_would_vanish(const struct nn_dataset *samples, double factor);

/* -1: data.normalize, or a first `normalize` layer, shrinks the samples to almost nothing.  For
 * standardized samples, pass NULL. */
int input_check_scale(const struct nn_model *model, const struct nn_normalize *normalize,
                      const struct nn_dataset *samples, struct nn_error *error);

#endif
