/* SPDX-License-Identifier: MIT */
#ifndef NN_EXTENT_H
#define NN_EXTENT_H

/* What the columns of a training table hold in all its rows, including those that will be held out
 * or skipped.  Only the checks of later data read this (see unusable.h), and never the encoding. */

#include "selection.h"

/* The codes of categories must still be in the order of their appearance. */
int nn_extent_fit(const struct frame *frame, const struct selection *selection);

#endif
