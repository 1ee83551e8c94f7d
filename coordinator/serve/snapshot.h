/* SPDX-License-Identifier: MIT */
#ifndef COORDINATOR_SERVE_SNAPSHOT_H
#define COORDINATOR_SERVE_SNAPSHOT_H

/* A private copy of a client's array, in a temporary file without a name. */

#include <blocks/matrix_file.h>

/* $TMPDIR, or else /var/tmp, because /tmp is often in memory. */
const char *snapshot_directory(void);

/* A file of `len` zeros; or -1 and errno, which is ENOSPC if the disk could not hold them. */
int snapshot_create(uint64_t len);

/* Reads a panel of `source` in the type of its copy, which is its own narrow type, float or double.
 * Returns 0 or an errno. */
int snapshot_read(const struct matrix_file *copy, const struct matrix_file *source,
                  const struct panel *panel, void *out);

/* Copies `source` into such a file, described as a dense array with one axis.  Returns 0 or an
 * errno, which is ECANCELED if the socket `client_fd` has hung up meanwhile. */
int snapshot_fill(const struct matrix_file *copy, const struct matrix_file *source, int client_fd);

#endif
