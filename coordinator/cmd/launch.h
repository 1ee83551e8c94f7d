/* SPDX-License-Identifier: MIT */
#ifndef COORDINATOR_LAUNCH_H
#define COORDINATOR_LAUNCH_H

/*
 * `launch RUN.json`, run by every rank of a job.  Each rank runs a gradwire-node.  Rank 0 also
 * coordinates: it resumes the run if its directory exists, and starts it otherwise.
 */

#include <coordinator/launch/args.h>

/* Returns the exit code and prints any error.  Rank 0 calls `coordinate` with the equivalent
 * `train` or `resume` arguments; the other ranks return only if they cannot become a node. */
int launch_run(const struct args *args, int (*coordinate)(const struct args *args));

#endif
