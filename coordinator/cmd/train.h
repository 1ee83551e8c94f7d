/* SPDX-License-Identifier: MIT */
#ifndef COORDINATOR_CMD_TRAIN_H
#define COORDINATOR_CMD_TRAIN_H

/* `train` and `resume`. */

#include <coordinator/cmd/command.h>

/* Either of them, by args->resumes.  Returns as a command's `run` does. */
int train_or_resume(struct args *args, char why[COMMAND_WHY_MAX]);

#endif
