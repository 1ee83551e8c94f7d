/* SPDX-License-Identifier: MIT */
#ifndef NN_DIALECT_H
#define NN_DIALECT_H

/* Finds a table's separator, width and first record from a sample of its records.  Where the sample
 * leaves the separator or the width in doubt, all records decide. */

#include "../data/load.h"
#include "csv.h"

enum { DIALECT_SAMPLE_ROWS = 100, DIALECT_SAMPLE_CELLS = 1 << 20 };

/* For a table of one column: ASCII's unit separator, which text does not have. */
enum { DIALECT_NO_SEPARATOR = 0x1f };

/* Advances a cursor to the header or first row, past any sep= line and titles.  *width is the
 * number of cells in a typical row, without trailing separators. */
struct csv nn_dialect_detect(const struct load *load, struct csv csv, size_t *width);

/* Is this a matrix from R's write.table, whose header has no cell above the row names? */
bool nn_dialect_has_row_names(const struct load *load, struct csv csv, struct record *scratch);

#endif
