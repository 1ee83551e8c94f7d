/* SPDX-License-Identifier: MIT */
#ifndef COORDINATOR_SETUP_INPUT_CHECKS_H
#define COORDINATOR_SETUP_INPUT_CHECKS_H

/* Settings that spoil the model's inputs.  The checks return 0, or what setup_refuse does. */

#include <coordinator/setup/setup.h>

/* Does data.normalize, or a first `normalize` layer, shrink the inputs to almost nothing? */
int input_check_scale(struct setup *setup);

/* Whether multiplying these samples by the factor would leave almost nothing of them. */
bool input_would_vanish(const struct nn_dataset *samples, double factor);

/* The same for values that span this much after that factor. */
bool input_span_is_small(double span);

/* Does model.input look like [height, width, channels], while the run treats it as an image?  Do
 * the training and test samples have their values in different orders? */
int input_check_shape(struct setup *setup);

#endif
