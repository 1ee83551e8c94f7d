/* SPDX-License-Identifier: MIT */
#ifndef NN_SCHEMA_H
#define NN_SCHEMA_H

/* The preprocessing fitted to training data.  Zeroed, it leaves numbers as they are. */

#include "../text/date.h"
#include "../text/names.h"
#include "nn/data.h"

/* Ordered from the columns that every file has to those that only labelled files have. */
enum role { ROLE_NUMBER, ROLE_DATE, ROLE_TEXT, ROLE_CATEGORY, ROLE_IGNORED, ROLE_ANSWER };

/* Weekday, month and day of the month; hour, and the sine and cosine of the time of day. */
enum { CALENDAR_INPUTS = 7 + 12 + 1, CLOCK_INPUTS = 24 + 2 };

enum { UNIT_BYTES_MAX = 16 };

/* Of all rows of the training table, without any logarithm. */
struct extent {
    double low, high;
    double small;         /* a size below this suggests a smaller unit */
    uint64_t small_count; /* the values but 0 that had such a size */
};

struct schema_column {
    enum role role;
    struct names categories; /* or the words of a text */
    bool has_range;
    double low, high; /* in training, after any logarithm */

    /* These only decide whether later data is refused. */
    bool has_extent;
    struct extent extent;
    bool drifts;      /* the second half of the rows often had values beyond those of the first */
    uint64_t unknown; /* different values that got no input, such as words among numbers */
    uint64_t line_breaks; /* the most that one of its cells had */
    char
        symbols[UNIT_BYTES_MAX]; /* the % and currency signs of its numbers, unless `unit` is all */

    /* The rest is for the robust encoding. */
    bool mark_missing, has_sentinel;
    bool marks_unseen;   /* mark_missing takes an unseen category as missing; not up to 0.10.0 */
    bool limits_distant; /* otherwise a number ten widths outside the range counts as missing */
    float sentinel;
    double offset;     /* is subtracted from a number before it is rounded to a float */
    double log_unit;   /* x becomes ln(1 + x / log_unit); 0: it does not */
    double log_factor; /* multiplies the predictions of such a target; 0: nothing does */
    size_t bins, knot_count;
    double *knots;   /* (bins + 1), ascending: the borders of the bins that are in use */
    bool is_open;    /* training had further categories or words, which get no input */
    bool has_common; /* most rows have the category `common`, whose input stays 0 */
    size_t common;
    bool has_calendar, has_clock, day_first; /* of dates */
    bool lacks_order;                        /* no training date showed day_first */
    bool is_elapsed; /* a date's number counts from the previous date column instead of 1970 */
    bool has_zone;
    int32_t zone_low, zone_high; /* the training dates' offsets from UTC, in seconds */
    /* If those are an hour apart: the months that had only the one, from January in bit 0. */
    unsigned low_months, high_months;
    char zone_name[DATE_ZONE_NAME_MAX]; /* the abbreviation that they share, such as EST, or "" */
    unsigned spelling;                  /* the bits of all training dates (see date.h) */
    char unit[UNIT_BYTES_MAX]; /* of numbers: what follows them, or their % or currency sign */
    double word_scale; /* the input of a word that is no key word; 0: words are not weighted */
    size_t key_words;  /* the first so many words */
};

/* Statistics of one input, one channel of an image, or one target.  The robust encoding has a
 * center and a scale for each feature column instead, and a scale of 0 makes the input 0. */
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
    char decimal;           /* the table's decimal mark; 0: unknown */
    char grouped_separator; /* of its cells, if a number was like 1,234 for a thousand; else 0 */
    size_t inputs;          /* values in an encoded sample */
    bool bytes;             /* the samples were NN_U8 */
    struct scaling features, targets;
    struct nn_split split;
    struct nn_pixels pixels;
    bool is_robust;
};

static inline bool nn_pixels_are_valid(const struct nn_pixels *pixels)
{
    return (pixels->white > pixels->black || (pixels->black == 0 && pixels->white == 0)) &&
           pixels->background <= NN_BACKGROUND_BLACK;
}

/* Scaling JPEG files changes the pixels too little to count. */
static inline bool nn_pixels_are_equal(const struct nn_pixels *a, const struct nn_pixels *b)
{
    return a->black == b->black && a->white == b->white && a->background == b->background;
}

/* Two categories take one input, 0 or 1; more are one-hot encoded. */
static inline size_t schema_category_width(const struct names *categories)
{
    return categories->count > 2 ? categories->count : 1;
}

/* The inputs that a column takes with the basic encoding; 0: it is not a feature. */
static inline size_t schema_width(const struct schema_column *column)
{
    return column->role <= ROLE_CATEGORY ? schema_category_width(&column->categories) : 0;
}

static inline bool schema_is_numeric(const struct schema_column *column)
{
    return column->role == ROLE_NUMBER || column->role == ROLE_DATE;
}

/* The inputs that a column takes with the robust encoding. */
size_t nn_schema_robust_width(const struct schema_column *column);

/* The inputs that the columns of a table take. */
size_t nn_schema_table_inputs(const struct nn_schema *schema);

/* The column of the label or of a target; NULL if the data is not a table. */
struct schema_column *nn_schema_answer(const struct nn_schema *schema, size_t idx);

/* Gives a column its bins.  false: out of memory. */
bool nn_schema_set_bins(struct schema_column *column, size_t bins);

/* Back to the units of the file.  Nothing that is fitted depends on it. */
double nn_schema_undo_log(const struct schema_column *column, double value);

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
