/* SPDX-License-Identifier: MIT */
#ifndef COORDINATOR_SEARCH_RECORD_FILE_H
#define COORDINATOR_SEARCH_RECORD_FILE_H

/* A file of 16-byte records, which is what matches and keys are.  Functions return 0 or an errno.
 */

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

enum { RECORD_LEN = 16 };

struct record_file {
    int fd;                              /* borrowed */
    bool (*is_cancelled)(void *context); /* optional; reads then fail with ECANCELED */
    void *context;
    uint64_t salt; /* for the checksums of its contents */
    /* Optional and borrowed.  It starts zeroed, takes the place of `fd`, and has a fixed length. */
    uint8_t *memory;
    size_t memory_len;
};

/* The number of whole records. */
int record_file_count(const struct record_file *file, uint64_t *out);

/* New records are all zero. */
int record_file_resize(const struct record_file *file, uint64_t count);

/* A file that is too short gives EIO. */
int record_file_read(const struct record_file *file, uint64_t first, size_t count, void *out);
int record_file_write(const struct record_file *file, uint64_t first, size_t count,
                      const void *records);

#endif
