/* SPDX-License-Identifier: MIT */
#ifndef COORDINATOR_SETUP_INPUT_CHECKS_H
#define COORDINATOR_SETUP_INPUT_CHECKS_H

/* Settings that spoil the model's inputs.  The checks return 0, or what setup_refuse does. */

#include <coordinator/setup/setup.h>

/* Does data.normalize, or a first `normalize` layer, shrink the inputs to almost nothing? */
int input_check_normalize(struct setup *setup);

/* Does model.input look like [height, width, channels], while the run treats it as an image?  Do
 * the training and test samples have their values in different orders? */
int input_check_shape(struct setup *setup);

#endif
