/* SPDX-License-Identifier: MIT */
#ifndef COORDINATOR_MATMUL_RECORDS_ARCHIVE_NAMES_H
#define COORDINATOR_MATMUL_RECORDS_ARCHIVE_NAMES_H

/* The names in the first bytes of a ZIP or tar archive.  It searches for the marks of their headers
 * and trusts no member's size, so it also finds the names in an uncompressed inner archive. */

#include <limits.h>
#include <stdbool.h>
#include <stddef.h>

struct archive_names {
    const char *head; /* borrowed */
    size_t len;
    size_t at; /* 0 at first */
};

/* false: there is no further name.  Other files than archives have none. */
bool archive_names_next(struct archive_names *names, char out[PATH_MAX]);

#endif
