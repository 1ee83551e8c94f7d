/* SPDX-License-Identifier: MIT */
#ifndef COORDINATOR_EVAL_H
#define COORDINATOR_EVAL_H

/* How good a trained model is on the test samples of a run: the command `eval`. */

#include <coordinator/launch/args.h>
#include <coordinator/run/setup.h>

/* Prints it to stdout, as a table or one JSON object; the same for any number of threads.  0, or an
 * exit code with one line in `why`. */
int eval_run(const struct args *args, uint32_t threads, char why[SETUP_WHY_MAX]);

#endif
