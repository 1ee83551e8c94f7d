/* SPDX-License-Identifier: MIT */
#ifndef NN_NUMBERS_H
#define NN_NUMBERS_H

/*
 * The numeric columns of a data frame, which the Python package passes in binary.
 *
 * DESIGN: the frame is a safetensors file with the metadata key "gradwire_frame" and these tensors:
 *
 *     numbers     (rows, numeric columns) in F32 or F64, with NaN for a gap
 *     is_number   a byte for each column
 *     answers     optional: a byte for each of the last columns that hold labels or targets
 *     categories  optional: a byte for each of the first columns, 1 if it has the type `category`
 *     text        CSV: a line with all names, and then the other columns, if there are any
 *
 * A number means what its shortest decimal text would mean in a CSV file.  That text is made only
 * where it matters, as for a category or a message.
 */

#include "../data/load.h"
#include "../text/cell.h"

#include <string.h>

enum { NUMBER_TEXT_MAX = 32 };

#define NUMBERS_NONE SIZE_MAX

struct numbers {
    struct file_bytes file;
    const uint8_t *values; /* within the file, or borrowed from the load's contents */
    bool is_f64;
    size_t rows, count;
    size_t row_step, column_step; /* in values; one of them is 1 */
    size_t width;                 /* of the whole table */
    size_t answer_count;          /* what "last" means if no model tells; 0: one column */
    const uint8_t *categories;    /* (category_count), within the file */
    size_t category_count;
    size_t *places;                 /* (width): the column of `values`, or NUMBERS_NONE for text */
    size_t *text_columns;           /* (width - count), ascending */
    char (*texts)[NUMBER_TEXT_MAX]; /* (count): for nn_numbers_cell */
    double *markers;                /* the numbers in data.csv.missing */
    size_t marker_count;
};

bool nn_numbers_detect(const struct file_bytes *file);

/* Takes over the file, and replaces it with its text; contents are only the text.  Close the
 * numbers even after a failure. Zeroed ones may be closed too. */
int nn_numbers_open(struct numbers *numbers, const struct load *load, struct file_bytes *file);
void nn_numbers_close(struct numbers *numbers);

static inline bool numbers_has(const struct numbers *numbers, size_t column)
{
    return column < numbers->width && numbers->places[column] != NUMBERS_NONE;
}

static inline bool numbers_is_category(const struct numbers *numbers, size_t column)
{
    return column < numbers->category_count && numbers->categories[column];
}

static inline double numbers_at(const struct numbers *numbers, size_t row, size_t column)
{
    const size_t idx = row * numbers->row_step + numbers->places[column] * numbers->column_step;
    double wide;
    float narrow;

    if (numbers->is_f64) {
        memcpy(&wide, numbers->values + idx * sizeof wide, sizeof wide);
        return wide;
    }
    memcpy(&narrow, numbers->values + idx * sizeof narrow, sizeof narrow);
    return (double)narrow;
}

/* Rounds a row to float.  All columns must be numeric. */
void nn_numbers_row(const struct numbers *numbers, size_t row, float *out);

/* Whether the text of this value could be one of the markers. */
static inline bool numbers_may_be_marker(const struct numbers *numbers, double value)
{
    for (size_t i = 0; i < numbers->marker_count; i++) {
        if (numbers->markers[i] == value)
            return true;
    }
    return false;
}

/* The number as Python writes it, but without ".0".  It is valid until the next call for this
 * column. */
struct cell nn_numbers_cell(const struct numbers *numbers, size_t row, size_t column, char decimal);

#endif
