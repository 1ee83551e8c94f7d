/* SPDX-License-Identifier: MIT */
#ifndef NN_FRAME_H
#define NN_FRAME_H

/*
 * A parsed table: one float for each cell.
 *
 * DESIGN: a table is usually parsed in one pass, and its values become the dataset in place.  A
 * column that looks like text in the first rows is parsed both ways, and all rows decide its type.
 * The text is parsed again if the first rows have misled, or if the pass finds decimal commas.
 * A matrix may not fit in memory, so its frame keeps only the cells of the latest row.
 */

#include "../data/unusable.h"
#include "header.h"
#include "origin.h"

enum column_type {
    COLUMN_AUTO, /* nn_frame_parse makes it NUMBER or TEXT */
    COLUMN_NUMBER,
    COLUMN_TEXT,
    COLUMN_SKIPPED
};

struct frame_column {
    enum column_type type;
    bool is_answer;
    bool is_listed;                             /* in data.columns.categorical */
    bool detected;                              /* its type was AUTO */
    bool overflowed;                            /* TEXT: it has too many distinct values to keep */
    bool is_not_binary;                         /* NUMBER: it has a number other than 0 and 1 */
    bool is_rounded;                            /* NUMBER: a float may not hold all their digits */
    bool may_have_codes;                        /* NUMBER: a cell is like 01 or 1E2 */
    unsigned forms;                             /* NUMBER: a bit for each enum number_form */
    uint64_t numbers, booleans, texts, missing; /* counts of cells */
    uint64_t malformed; /* texts that are numbers with the other decimal mark, or out of range */
    uint64_t errors;    /* cells such as #DIV/0!, also counted as missing or as texts */
    uint64_t markers; /* missing cells that are not empty; in a text column, that could be words */
    char unit[UNIT_BYTES_MAX];    /* NUMBER: what may follow each number, such as " mm" */
    const char *symbol;           /* NUMBER: the first number's % or currency sign, or NULL */
    char symbols[UNIT_BYTES_MAX]; /* NUMBER: those of all numbers */
    struct unknowns unknowns;     /* found while it is encoded, and not counted as `missing` */
    size_t first_text, first_boolean, first_missing; /* rows */
    struct frame_column *as_text; /* AUTO: its other reading, if it looks like text; else NULL */
    struct names values;          /* TEXT: in order of appearance */
};

/* Must not move. */
struct frame {
    const struct load *load; /* the origin's */
    struct origin origin;
    struct file_bytes text;
    struct csv head; /* at the header, if there is one; zeroed for a data frame */
    struct csv body; /* at the first row */
    struct header header;
    struct frame_column *columns; /* (width) */
    bool *is_direct;              /* (width): a data frame's numbers are taken without their text */
    size_t width, rows, capacity;
    float
        *cells; /* (rows, width): a number, an index into `values`, or NaN if missing or invalid */
    struct known_cell *known; /* of the current pass, or NULL */
    uint64_t *totals_lines;   /* (totals_count), ascending: the rows of totals that are left out */
    size_t totals_count;
    size_t sample_count; /* the other rows, if there are such */
    char decimal;
    bool decimal_seen; /* the file leaves no doubt about it */
    bool has_error_cells;
};

/* Reads the header.  Close the frame even after a failure. */
int nn_frame_open(struct frame *frame, const struct load *load);
void nn_frame_close(struct frame *frame);

/* Reads the next row from a copy of `body`.  false: the end, or record->fault. */
bool nn_frame_next(const struct frame *frame, struct csv *csv, struct record *record);

/* A cell of such a record.  Only this gives the text of a data frame's number, which is valid until
 * the next call for that column. */
struct cell nn_frame_cell(const struct frame *frame, const struct record *record, size_t column);

/* The number in such a cell before it is rounded to a float.  The column is numeric, and the cell
 * is not missing. */
double nn_frame_number(const struct frame *frame, const struct record *record, size_t column);

/* nn_cell_text, without the apostrophe that keeps text in a CSV file from being a formula. */
char *nn_frame_text(const struct frame *frame, struct cell cell, char out[CELL_TEXT_MAX]);

/* Parses the rows according to the types of the columns.  Invalid cells are only counted. */
int nn_frame_parse(struct frame *frame);

const char *nn_frame_name(const struct frame *frame, size_t column);

/* The column with this name or position; else an error that lists the columns. */
int nn_frame_find(const struct frame *frame, const char *name, size_t *out);

/* A further pass over the text of a parsed frame's rows, for cells that a float cannot hold. */
struct frame_walk {
    const struct frame *frame;
    struct csv csv;
    struct record record; /* has a cell for each column; see nn_frame_cell */
    size_t row, done;     /* the index of `record`; rows so far */
};

/* Step until that returns false.  The end fails if the file has changed. */
struct frame_walk nn_frame_walk(const struct frame *frame);
bool nn_frame_step(struct frame_walk *walk);
int nn_frame_end(struct frame_walk *walk);

/* Do the cells of a parsed column only rise, or only fall? */
bool nn_frame_is_sorted(const struct frame *frame, size_t column);

/* Is it a numeric column with a few words or typing errors? */
bool nn_frame_has_typos(const struct frame_column *column);

/* Has it no digit? */
bool nn_frame_is_word(const char *text);

/* Is it text only because its numbers end in a unit, as in "39.1 mm"? */
bool nn_frame_has_units(const struct frame_column *column);

/* If it is such a feature, but for a few words, makes it numeric for the next nn_frame_parse and
 * returns true. */
bool nn_frame_take_unit(struct frame *frame, size_t idx);

/* Whether a row has the names of all columns, as where two files were concatenated. */
bool nn_frame_repeats_header(const struct frame *frame, const struct record *record);

/* Reports "FILE:PLACE: 'CELL' in column 'NAME' PROBLEM" and returns NN_EFORMAT. */
int nn_frame_fail(const struct frame *frame, size_t row, size_t column, const char *problem);

#endif
