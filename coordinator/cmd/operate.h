/* SPDX-License-Identifier: MIT */
#ifndef COORDINATOR_CMD_OPERATE_H
#define COORDINATOR_CMD_OPERATE_H

/* The commands `status`, `top`, `stop` and `drain`. */

#include <coordinator/launch/args.h>

/* 0, or an exit code with one line in `why`. */
int operate_run(const struct args *args, char *why, size_t cap);

#endif
