/* SPDX-License-Identifier: MIT */
#ifndef COORDINATOR_STORE_LOG_FILE_H
#define COORDINATOR_STORE_LOG_FILE_H

/*
 * A file that grows by whole lines.  Lines that cannot be written stay pending in memory, in order,
 * and are written by the first later flush that succeeds.  The log is the file followed by them.
 */

#include <stdbool.h>
#include <stdio.h>
#include <sys/types.h>

enum { LOG_FILE_PENDING_MAX = 64 << 20 };

/* All zero: closed. */
struct log_file {
    bool is_open;
    int fd;
    off_t len;     /* of the file's whole lines */
    bool has_tail; /* the file goes on after `len`, and could not be truncated yet */
    char *pending;
    size_t pending_len, pending_cap;
    int error;     /* errno of the last flush; 0: nothing is pending */
    off_t read_at; /* of the reader */
};

/* Takes over `fd`, a file of `len` bytes. */
void log_file_init(struct log_file *log, int fd, off_t len);
void log_file_close(struct log_file *log);

/* Adds a line, with its newline, and flushes.  false: it is lost, as the pending lines would exceed
 * LOG_FILE_PENDING_MAX or the memory. */
bool log_file_append(struct log_file *log, const char *line);

/* Whether the file now holds the whole log. */
bool log_file_flush(struct log_file *log);

/* Keeps the first `len` bytes of the log, and flushes. */
void log_file_cut(struct log_file *log, off_t len);

/* The whole log as a stream that supports ftello.  Close it before the next call on `log`.  NULL:
 * out of memory. */
FILE *log_file_reader(struct log_file *log);

#endif
