/* SPDX-License-Identifier: MIT */
#ifndef NN_SETTINGS_H
#define NN_SETTINGS_H

/* Records the lists of struct nn_robust in the columns of the schema that is being fitted. */

#include "frame.h"

/* Before parsing: gives dates and texts their roles, and has the frame skip them.  Columns that are
 * left out or categorical stay so. */
int nn_settings_mark_roles(struct frame *frame);

/* The other lists, once every column has its role. */
int nn_settings_apply(const struct frame *frame);

#endif
