/* SPDX-License-Identifier: MIT */
#ifndef NN_CHANNELS_H
#define NN_CHANNELS_H

#include "../data/load.h"

/* Checks the shape of samples from an array against the model's input, and transposes images whose
 * channels come last. */
int nn_channels_arrange(const struct load *load, struct nn_dataset *data);

#endif
