/* SPDX-License-Identifier: MIT */
#ifndef NN_TOTALS_H
#define NN_TOTALS_H

/* Recognizes rows of totals and subtotals by their numbers, whatever their captions say. */

#include <stdbool.h>
#include <stddef.h>

struct totals_table {
    const float *cells;     /* (rows, width); NaN: missing */
    const bool *is_numeric; /* (width) */
    size_t rows, width;
    bool has_caption; /* the last row begins with a word such as Total, so one sum is enough */
};

enum totals_mark { TOTALS_NONE, TOTALS_CAPTIONED, TOTALS_FOUND };

/* Marks the rows that hold the sums of all rows above them, or of those since the previous such
 * row.  On entry, the rows that have a word such as Subtotal are TOTALS_CAPTIONED.  marks: (rows).
 * false: out of memory. */
bool nn_totals_find(const struct totals_table *table, enum totals_mark *marks);

#endif
