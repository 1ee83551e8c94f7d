/* SPDX-License-Identifier: MIT */
#ifndef COORDINATOR_STORE_RUN_INDEX_H
#define COORDINATOR_STORE_RUN_INDEX_H

/*
 * Remembers the latest run of a `train` command, so that the command finds it from a different
 * working directory.  A command is its configuration file and its --out, which may be NULL.  Each
 * entry is a symbolic link in the user's cache.  The index only serves a warning, so failures to
 * write it are ignored.
 */

#include <limits.h>
#include <stdbool.h>

/* Also removes the entries of runs that have finished or have been deleted. */
void run_index_add(const char *config_path, const char *out, const char *dir);

/* Sets `dir` to an absolute path.  false: there is no entry, or its directory is gone. */
bool run_index_find(const char *config_path, const char *out, char dir[PATH_MAX]);

#endif
