/* SPDX-License-Identifier: MIT */
#ifndef NN_HEADER_H
#define NN_HEADER_H

/* Decides whether a table's first record names its columns.  Every guess leaves a note. */

#include "../data/load.h"
#include "csv.h"

struct header {
    struct names names;      /* one per column: "#3" if unnamed, "x#3" if "x" came before */
    struct names duplicates; /* the names that occur more than once */
    bool present;
    bool numbered;      /* 0,1,2 as pandas writes for unnamed columns */
    bool could_be_data; /* it is present, and all of its names are numbers */
    bool has_index;     /* the first column is a pandas or R row index */
};

/* Leaves the cursor at the first row of data.  width: from nn_dialect_detect.  Close the header
 * even after a failure. */
int nn_header_read(struct header *header, const struct load *load, struct csv *csv, size_t width);
void nn_header_close(struct header *header);

/* Whether it follows the row index, and neither it nor a column between them has a name.  pandas
 * writes the further levels of an index like that. */
bool nn_header_continues_index(const struct header *header, size_t idx);

/* The column with this name or position ("#3"), or NAMES_NONE. */
size_t nn_header_find(const struct header *header, const char *name);

#endif
