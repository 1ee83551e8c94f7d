/* SPDX-License-Identifier: MIT */
#ifndef NN_SPLIT_H
#define NN_SPLIT_H

#include "../data/load.h"

/* Moves a seeded random share of each class from `data` to the empty dataset `held_out`.  Both keep
 * the file's order, and every class keeps at least one training sample.  At a site that holds
 * out blocks, neither seed nor class matters, and `held_out` may stay empty. */
int nn_split_samples(const struct load *load, struct nn_dataset *data, struct nn_dataset *held_out);

#endif
