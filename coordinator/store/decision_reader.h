/* SPDX-License-Identifier: MIT */
#ifndef COORDINATOR_STORE_DECISION_READER_H
#define COORDINATOR_STORE_DECISION_READER_H

/* Reads the files of decision_writer.h from the oldest decision on, also while they are written.
 * A damaged line is skipped and counted.  An unfinished last line is only skipped. */

#include <coordinator/store/decision_writer.h>

struct decision_reader {
    int dir; /* borrowed */
    FILE *file;
    size_t file_idx;
    uint64_t line_number;
    uint64_t faults;                        /* lines and files that could not be read */
    char first_fault[2 * DECISION_WHY_MAX]; /* with the file's name and the line's number */
    char line[DECISION_LINE_MAX];
};

void decision_reader_init(struct decision_reader *reader, int dir);

/* Returns false at the end.  The caller must read that far, since only then is no file open. */
bool decision_reader_next(struct decision_reader *reader, struct logged_decision *out);

#endif
