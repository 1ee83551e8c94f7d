/* SPDX-License-Identifier: MIT */
#ifndef NN_WORKSHEET_H
#define NN_WORKSHEET_H

/* Reads the cells of one sheet of an .xlsx file (ECMA-376 part 1, 18.3). */

#include "grid.h"

int nn_worksheet_read(struct grid *grid, const struct file_bytes *file);

#endif
