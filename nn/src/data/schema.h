/* SPDX-License-Identifier: MIT */
#ifndef NN_SCHEMA_H
#define NN_SCHEMA_H

/* The preprocessing fitted to training data.  Zeroed, it leaves numbers as they are. */

#include "../text/names.h"
#include "nn/data.h"

/* Ordered from the columns that every file has to those that only labelled files have. */
enum role { ROLE_NUMBER, ROLE_CATEGORY, ROLE_IGNORED, ROLE_ANSWER };

struct schema_column {
    enum role role;
    struct names categories;
};

/* Statistics of one input, one channel of an image, or one target. */
struct moments {
    double mean;      /* replaces missing values */
    double deviation; /* 0: the values are not standardized */
};

struct scaling {
    size_t count; /* 0: not fitted */
    struct moments *moments;
};

struct nn_schema {
    struct names names;            /* of every column of the training table; else empty */
    struct schema_column *columns; /* (names.count) */
    struct names answers;          /* of the label's column, or the targets' in output order */
    struct names classes;          /* in output order; empty: a label is its output's index */
    bool has_header;
    char decimal;  /* the table's decimal mark; 0: unknown */
    size_t inputs; /* values in an encoded sample */
    bool bytes;    /* the samples were NN_U8 */
    struct scaling features, targets;
    struct nn_split split;
    struct nn_pixels pixels;
};

static inline bool nn_pixels_are_valid(const struct nn_pixels *pixels)
{
    return (pixels->white > pixels->black || (pixels->black == 0 && pixels->white == 0)) &&
           pixels->background <= NN_BACKGROUND_BLACK;
}

static inline bool nn_pixels_are_equal(const struct nn_pixels *a, const struct nn_pixels *b)
{
    return a->black == b->black && a->white == b->white && a->background == b->background;
}

/* Two categories take one input, 0 or 1; more are one-hot encoded. */
static inline size_t schema_category_width(const struct names *categories)
{
    return categories->count > 2 ? categories->count : 1;
}

/* The inputs that a column takes; 0: it is not a feature. */
static inline size_t schema_width(const struct schema_column *column)
{
    return column->role <= ROLE_CATEGORY ? schema_category_width(&column->categories) : 0;
}

/* Does it standardize any value? */
bool nn_schema_standardizes(const struct scaling *scaling);

static inline size_t schema_feature_columns(const struct nn_schema *schema)
{
    size_t count = 0;

    for (size_t i = 0; i < schema->names.count; i++)
        count += schema_width(&schema->columns[i]) > 0;
    return count;
}

#endif
