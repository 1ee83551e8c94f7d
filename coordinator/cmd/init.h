/* SPDX-License-Identifier: MIT */
#ifndef COORDINATOR_INIT_H
#define COORDINATOR_INIT_H

/* `init`: inspects a data set, reports what it holds and writes a configuration that trains on it.
 */

#include <coordinator/launch/args.h>
#include <coordinator/run/setup.h>

/* 0, or an exit code with a message. */
int init_run(const struct args *args, char why[SETUP_WHY_MAX]);

#endif
