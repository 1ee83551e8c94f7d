/* SPDX-License-Identifier: MIT */
#ifndef NN_HINTS_H
#define NN_HINTS_H

/* Guesses how the robust encoding should treat each column.  Only suggestions depend on it. */

#include "frame.h"

/* Fills the hints of a profile whose other members describe this parsed frame. */
int nn_hints_add(struct nn_profile *profile, const struct frame *frame);

#endif
