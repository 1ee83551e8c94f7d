/* SPDX-License-Identifier: MIT */
#ifndef COORDINATOR_RUN_RERUN_H
#define COORDINATOR_RUN_RERUN_H

/* Decides whether `train` starts a new run, or continues one that the same command has begun. */

#include <coordinator/launch/command_line.h>
#include <coordinator/run/session.h>

struct rerun {
    const struct args *typed;
    struct args args; /* a copy of `typed`, or the arguments that resume `dir` */
    char dir[RUNDIR_PATH_MAX];
    char message[COMMAND_LINE_MAX]; /* about a run that is not continued; "": there is none */
};

/* Writes no file, and borrows `typed`.  Arguments of `resume` pass unchanged.  Returns 0, or an
 * exit code with the error in `message`. */
int rerun_plan(struct rerun *rerun, const struct args *typed);

/* Like session_open, and prints what was decided.  The session borrows `rerun`. */
int rerun_open(struct rerun *rerun, struct session *session);

#endif
