/* SPDX-License-Identifier: MIT */
#ifndef COORDINATOR_CMD_LAUNCH_H
#define COORDINATOR_CMD_LAUNCH_H

#include <coordinator/cmd/command.h>

/* Runs args->command with the nodes of --hosts or --hostfile.  Returns as a command's `run` does.
 */
int launch_on_hosts(const struct args *args, char why[COMMAND_WHY_MAX]);

#endif
