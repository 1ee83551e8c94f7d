/* SPDX-License-Identifier: MIT */
#ifndef COORDINATOR_CMD_SERVE_H
#define COORDINATOR_CMD_SERVE_H

/* `serve`: the matrix service and the inference server, until a signal drains them. */

#include <coordinator/launch/args.h>
#include <coordinator/launch/standalone.h>
#include <coordinator/run/setup.h>

/* `nodes` are the local ones, forked but not started.  0, or an exit code with one line in `why`.
 */
int serve_run(const struct args *args, struct standalone *nodes, char why[SETUP_WHY_MAX]);

#endif
