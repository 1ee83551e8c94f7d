/* SPDX-License-Identifier: MIT */
#ifndef NN_MATRIX_LINES_H
#define NN_MATRIX_LINES_H

/* Finds the lines at which a matrix's rows may stop matching those of the table that was saved:
 * lines that are skipped, and headers or totals that are read as rows.  One that probably changes
 * the result is a doubt, and the others get notes. */

#include "../table/frame.h"

enum line_kind { LINE_EMPTY, LINE_BLANK, LINE_COMMENT, LINE_HEADER, LINE_TOTALS, LINE_KINDS };
enum { LINES_NAMED = 10, LINES_DOUBT_MAX = 640 };

/* It starts zeroed. */
struct matrix_lines {
    uint64_t counts[LINE_KINDS], first[LINE_KINDS][LINES_NAMED];
    struct cell counting;        /* the text of a first row like 0,1,2 that was read as data */
    bool is_searched;            /* the owner sets it; in arithmetic, totals stay totals */
    char doubt[LINES_DOUBT_MAX]; /* the first one, or empty */
};

/* Sets the doubt "PATH: line N: TEXT", unless there is one. */
void nn_matrix_lines_doubt(struct matrix_lines *lines, const struct frame *frame, uint64_t line,
                           const char *text);

/* Is the frame's first row a header like "id,0,1,2"?  `id` is the name that the user gave, or NULL.
 */
bool nn_matrix_lines_begin_with_names(const struct frame *frame, const char *id);

/* It is a doubt if the first row looks like numbers that name the columns. */
void nn_matrix_lines_check_first(struct matrix_lines *lines, const struct frame *frame);

/* As nn_frame_step.  With the last row, it writes the notes. */
bool nn_matrix_lines_step(struct matrix_lines *lines, struct frame_walk *walk);

#endif
