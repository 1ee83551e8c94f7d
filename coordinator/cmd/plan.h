/* SPDX-License-Identifier: MIT */
#ifndef COORDINATOR_PLAN_H
#define COORDINATOR_PLAN_H

/* `plan RUN.json`: what the network of a run looks like and what a leaf of it costs.  The data
 * is not read. */
#include <coordinator/launch/args.h>

/* An exit code; what is wrong goes to stderr. */
int plan_print(const struct args *args);

#endif
