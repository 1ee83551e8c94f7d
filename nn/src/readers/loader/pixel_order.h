/* SPDX-License-Identifier: MIT */
#ifndef NN_PIXEL_ORDER_H
#define NN_PIXEL_ORDER_H

/*
 * DESIGN: neither a flat sample nor an array that was reshaped instead of transposed shows where
 * its channels are.  But a pixel resembles its neighbours, and those are 1 and `width` values away
 * if the channels come first, and `channels` times as far if they come last.
 */

#include "../data/load.h"

/* Reports values that look like colour images in the other order than the one they are read in.
 * They must have the model's size, and must not be split or transposed yet. */
int nn_pixel_order_check(const struct load *load, const struct nn_dataset *data,
                         bool is_read_as_last);

#endif
