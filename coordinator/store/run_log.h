/* SPDX-License-Identifier: MIT */
#ifndef COORDINATOR_STORE_RUN_LOG_H
#define COORDINATOR_STORE_RUN_LOG_H

/* The lines of run.jsonl; see docs/reference/run-directory.md. */

#include <cluster/util/json_writer.h>
#include <coordinator/job/record.h>
#include <stdio.h>

/* The line is in `json->text`. */
void run_log_format(struct json_writer *json, const struct record *record);

/* A reader.  Set `file`, which the caller opens and closes, and zero the rest. */
struct run_log {
    FILE *file;
    uint64_t lines; /* read so far */
    struct logged_step {
        uint64_t step, samples, hash;
        uint32_t epoch;
        double loss, seconds;
        struct step_note
            note; /* an unknown exchange or codec gives a mode that mode_fits refuses */
    } last;       /* from the last line that was a step */
};

enum run_log_line {
    RUN_LOG_STEP,
    RUN_LOG_OUT_OF_ORDER, /* a step, but not the one that belongs on this line */
    RUN_LOG_INVALID,
    RUN_LOG_TORN, /* the last line has no newline: its writer was killed, or is still writing */
    RUN_LOG_END
};

enum run_log_line run_log_next(struct run_log *log);

#endif
