/* SPDX-License-Identifier: MIT */
#ifndef COORDINATOR_MATMUL_RECORDS_ID_COLUMN_H
#define COORDINATOR_MATMUL_RECORDS_ID_COLUMN_H

/* Finds ids or labels among the columns of an array, by the rule that _records/_choice.py has for
 * the same numbers in a table. */

#include <stddef.h>

enum { ID_COLUMN_ROWS = 64 }; /* that are examined */

/* `values` is (rows, cols).  Returns the first column of integers that stands out, or `cols`. */
size_t id_column_find(const double *values, size_t rows, size_t cols);

#endif
