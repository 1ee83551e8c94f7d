/* SPDX-License-Identifier: MIT */
#ifndef NN_ORIGIN_H
#define NN_ORIGIN_H

/*
 * Gives any table as CSV text in UTF-8.
 *
 * DESIGN: JSON is converted here, and other formats by the converter of the source, so that titles,
 * headers, types and missing values are decided in one place for every format.  The converted text
 * has one record for each row.  Only the numbers of a data frame stay in binary; see numbers.h.
 */

#include "../data/load.h"
#include "csv.h"
#include "numbers.h"

enum { ORIGIN_ADVICE_MAX = 320 };

enum origin_format { ORIGIN_TEXT, ORIGIN_WORKBOOK, ORIGIN_JSON, ORIGIN_FRAME };

/* Must not move. */
struct origin {
    enum origin_format format;
    struct load load; /* the caller's, with options that describe the text */
    struct nn_data_options options;
    struct csv start;                     /* the whole text */
    size_t first_column;                  /* of a sheet, from 0 */
    const char *foreign;                  /* from nn_foreign_text, or NULL */
    char other_sheets[ORIGIN_ADVICE_MAX]; /* advice for any error, or "" */
    const char *uncalculated, *summary;   /* of a sheet, as in struct nn_converted */
    bool is_converted;                    /* by the converter */
    struct numbers numbers;               /* of a data frame; else zeroed */
};

/* Close the origin and unload the text even after a failure. */
int nn_origin_read(struct origin *origin, const struct load *load, struct file_bytes *text);
void nn_origin_close(struct origin *origin);

/* Whether `uncalculated` or `summary` has this column. */
bool nn_origin_lists(const char *columns, size_t column);

/* Reports a problem at a cell, in the terms of the file's format, and returns NN_EFORMAT. */
int nn_origin_fail(const struct origin *origin, const struct record *record, size_t column,
                   const char *problem);

/* Reports a table without rows: NN_EMISSING if the caller allows that, else NN_EFORMAT. */
int nn_origin_fail_empty(const struct origin *origin, const char *problem);

/* Passes on the outcome of loading.  If the text seems to be in a foreign format, that becomes the
 * error or a warning, since a real table may have that look.  An error in
 * a sheet that was not chosen by name lists the other sheets. */
int nn_origin_explain(const struct origin *origin, int err);

#endif
