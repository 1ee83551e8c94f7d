/* SPDX-License-Identifier: MIT */
#ifndef NN_GRID_H
#define NN_GRID_H

/* Turns the sparse cells of JSON objects into the text of a CSV file. */

#include "../../base/buffer.h"
#include "../data/load.h"

struct grid_row {
    uint64_t number;
    size_t end;         /* of its cells in the grid's text */
    size_t first, last; /* columns */
};

/* The owner sets the first group and zeroes the rest. */
struct grid {
    const struct load *load;
    uint64_t file_len;
    char decimal;

    struct buffer text, rows; /* the rows that have a cell, without padding */
    uint64_t reserved_len;    /* of CSV text, for which load_reserve was asked */
    struct grid_row row;      /* the one being filled; number 0: none yet */
    uint64_t last_row;        /* from the reader; rows count from 1 */
    struct names header;      /* likewise */
};

/* Cells must come in reading order.  A number has a decimal point.  Blank text adds nothing. */
int nn_grid_add(struct grid *grid, uint64_t row, size_t column, const char *text, bool is_number);

/* The header and every row, with commas. */
int nn_grid_write(struct grid *grid, struct file_bytes *out);
void nn_grid_close(struct grid *grid);

#endif
