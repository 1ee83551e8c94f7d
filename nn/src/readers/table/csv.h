/* SPDX-License-Identifier: MIT */
#ifndef NN_CSV_H
#define NN_CSV_H

/* Splits UTF-8 text into records and cells (RFC 4180, with any separator and line ending). */

#include "../text/cell.h"

#include <stdint.h>

enum {
    CSV_PATTERN_COLUMNS = 64,
    CSV_FIRST_ROW_LINE = 2 /* of a data frame */
};

struct numbers;

/* What rows of data look like, to tell those that start with "# " from comments. */
struct row_pattern {
    const char *from; /* where the data starts; NULL: every such line is a comment */
    size_t width;
    uint64_t numeric;    /* a bit for each leading column that holds numbers or booleans */
    const char *missing; /* list of markers */
};

/* A position in the text.  Copy it to read the same records again. */
struct csv {
    const char *at, *end;
    uint64_t line;        /* of `at`, from 1 */
    char separator;       /* ' ': any run of spaces and tabs */
    size_t empty_width;   /* an empty row of at least this many cells is a record; 0: none is */
    uint64_t comments;    /* lines skipped so far */
    uint64_t empty_rows;  /* likewise: lines of nothing but separators */
    uint64_t line_breaks; /* within the cells that were read so far */
    const char *comment;  /* the text of the last comment, or NULL */
    struct row_pattern pattern;
    bool has_no_comments;
    bool counts_records; /* a line break within a cell does not advance `line` */
    /* The columns that the text leaves out, or NULL.  A record has empty cells for them. */
    const struct numbers *numbers;
};

/* Zero it first. */
struct record {
    struct cell *cells;
    size_t count, capacity;
    size_t used; /* count without the empty cells at the end */
    const char *start;
    uint64_t line;
    const char *fault; /* why it is malformed, or NULL */
};

/* Reads the next record that is neither blank nor a comment.  false: the end, or record->fault. */
bool nn_csv_next(struct csv *csv, struct record *record);
void nn_csv_skip_line(struct csv *csv);

void nn_record_close(struct record *record);

bool nn_record_fits(const struct record *record, const struct row_pattern *pattern);

/* How many of its cells are numbers. */
size_t nn_record_numbers(const struct record *record);

#endif
