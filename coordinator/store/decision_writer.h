/* SPDX-License-Identifier: MIT */
#ifndef COORDINATOR_STORE_DECISION_WRITER_H
#define COORDINATOR_STORE_DECISION_WRITER_H

/*
 * Writes the decisions of an elastic group into its directory.
 *
 * DESIGN: a running view is reviewed periodically, mostly with the same result.  The log gets
 * every new view and every trial.  Of a view's reviews, it gets the first with each reason, the
 * 4th, 16th, 64th and so on, and the last.  Any review may prove to be the last, so each of the
 * others replaces a file of its own.  Rewriting the log's last line instead could show a reader
 * parts of two lines.
 */

#include <coordinator/store/decision_json.h>
#include <coordinator/store/log_file.h>

/* In this order, the files have the decisions from the oldest to the latest. */
#define DECISIONS_OLD_NAME    "decisions.old.jsonl"
#define DECISIONS_NAME        "decisions.jsonl"
#define DECISIONS_LATEST_NAME "decisions.latest.json"

enum {
    DECISIONS_LEN_MAX = 16 << 20, /* a log that would be longer replaces the old one */
    DECISION_LINE_MAX = 256 << 10
};

struct decision_writer {
    int dir;             /* borrowed */
    struct log_file log; /* it is opened for the first decision */
    char *latest;        /* the latest review, if the log lacks it */
    uint64_t reviews;    /* of the running view */
    uint64_t reasons;    /* a bit for each reason that they had */
};

void decision_writer_init(struct decision_writer *writer, int dir);

/* Sets the time and the version in what it writes.  Returns false, with errno, if the entry is not
 * on disk.  Later calls try again, and lines of an open log wait in memory until then. */
bool decision_writer_add(struct decision_writer *writer, const struct logged_decision *entry);

void decision_writer_close(struct decision_writer *writer);

#endif
