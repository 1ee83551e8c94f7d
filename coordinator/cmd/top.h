/* SPDX-License-Identifier: MIT */
#ifndef COORDINATOR_CMD_TOP_H
#define COORDINATOR_CMD_TOP_H

/* The full-screen view of a run. */

#include <coordinator/status/load.h>

/* Shows `first`, which is borrowed, and its updates until the user quits.  0, or an exit code with
 * one line in `why`. */
int top_run(const struct status_source *source, struct json_t *first, char *why, size_t cap);

#endif
