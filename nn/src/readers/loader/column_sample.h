/* SPDX-License-Identifier: MIT */
#ifndef NN_COLUMN_SAMPLE_H
#define NN_COLUMN_SAMPLE_H

/* The first rows of a table, and what each column holds in them. */

#include "../table/frame.h"

#include <stdio.h>

struct sampled_column {
    bool is_text;
    bool is_whole;    /* every cell is an integer */
    bool counts_rows; /* each of them is the one above plus 1 */
};

struct column_sample {
    const struct frame *frame;
    size_t rows;
    struct cell *cells;             /* (rows, width) */
    struct sampled_column *columns; /* (width) */
};

/* Close the sample even after a failure. */
int nn_column_sample_open(struct column_sample *sample, const struct frame *frame);
void nn_column_sample_close(struct column_sample *sample);

/* NaN: the cell has no number. */
double nn_column_sample_value(const struct column_sample *sample, size_t row, size_t column);

/* Writes the description of gradwire/_records/__init__.py.  `roles` has a letter per column. */
void nn_column_sample_describe(const struct column_sample *sample, const char *roles, FILE *out);

#endif
