/* SPDX-License-Identifier: MIT */
#ifndef COORDINATOR_SETUP_CALIBRATION_H
#define COORDINATOR_SETUP_CALIBRATION_H

/* Fits the factors of nn/internal/log_factor.h to the data of this machine. */

#include <coordinator/setup/setup.h>

/* Stores the factors in setup->schema, and returns its JSON; free() it.  The setup must have
 * training data.  NULL: out of memory. */
char *calibration_fit(const struct setup *setup, const float *weights);

#endif
