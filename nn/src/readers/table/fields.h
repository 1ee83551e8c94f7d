/* SPDX-License-Identifier: MIT */
#ifndef NN_FIELDS_H
#define NN_FIELDS_H

/* Turns the feature columns of a table into the fields of the robust encoding (data/layout.h). */

#include "selection.h"

/* Fills an empty dataset with a sample for each row, and zeroed answers.  The frame's categories
 * must be indices into the schema's already. */
int nn_fields_read(struct nn_dataset *data, const struct frame *frame,
                   const struct selection *selection);

#endif
