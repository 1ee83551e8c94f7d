/* SPDX-License-Identifier: MIT */
#ifndef NN_LAYOUT_H
#define NN_LAYOUT_H

/*
 * Where each feature column of a table lies in a sample that has been read but not yet scaled.
 *
 * With the basic encoding, that is where its inputs will be.  With the robust one, a column has
 * these fields, of which the first is NaN if the cell is missing:
 *
 *     number     the value
 *     category   its index, or FIELD_NONE if it has no input
 *     date       its number, in days with a fraction; the day since 1970; the second of the day
 *     text       the indices of its words, ascending, then FIELD_NONE in the remaining fields
 */

#include "schema.h"

enum { FIELD_NONE = -1, FIELD_DAY = 1, FIELD_SECOND = 2, DATE_FIELDS = 3 };

struct field {
    const char *name;
    struct schema_column *column;
    struct moments *moments; /* of a number or date, once they are fitted; else NULL */
    size_t at;
};

struct layout {
    struct field *fields; /* (count), in the order of the schema's feature columns */
    size_t count;
    size_t words; /* fields of each text column */
};

/* Floats in a sample whose text columns have `words` fields each. */
size_t nn_layout_width(const struct nn_schema *schema, size_t words);

/* For samples of `width` floats.  NN_EINVAL: the schema gives no such samples; NN_ENOMEM.  Close it
 * even after a failure. */
int nn_layout_open(struct layout *layout, const struct nn_schema *schema, size_t width);
void nn_layout_close(struct layout *layout);

/* A copy in one block, to be released with free.  NULL: out of memory. */
struct layout *nn_layout_copy(const struct layout *layout);

#endif
