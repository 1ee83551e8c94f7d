/* SPDX-License-Identifier: MIT */
#ifndef COORDINATOR_SETUP_CLASS_WEIGHTS_H
#define COORDINATOR_SETUP_CLASS_WEIGHTS_H

#include <coordinator/setup/setup.h>

/* Turns train.class_weights into a weight for each of the model's classes.  Needs the schema and,
 * for "balanced", the training samples.  Negative: error->text says what does not fit. */
int class_weights_resolve(const struct setup *setup, float *out, struct nn_error *error);

/* The largest of those weights over the smallest that is not zero.  0: the run has none. */
double class_weights_ratio(const struct setup *setup);

/* The weight of a training sample's class; 1 if the run has no such weights. */
double class_weights_of_sample(const struct setup *setup, uint64_t id);

#endif
