/* SPDX-License-Identifier: MIT */
#ifndef NN_JSON_ROWS_H
#define NN_JSON_ROWS_H

/* A table with one JSON object per row: JSON Lines, or a list of objects.  The columns are the
 * keys, in order of first appearance.  Both functions take UTF-8 without NUL. */

#include "grid.h"

bool nn_json_rows_detect(struct cell text);

/* NN_EMISSING, without a message: the list is empty. */
int nn_json_rows_read(struct grid *grid, struct cell text);

#endif
