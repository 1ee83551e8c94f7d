/* SPDX-License-Identifier: MIT */
#ifndef COORDINATOR_PREDICT_H
#define COORDINATOR_PREDICT_H

/* `predict`: applies a trained run to unlabelled data and writes one CSV row per sample. */

#include <coordinator/launch/args.h>
#include <coordinator/run/setup.h>

/* args->first is a weights file beside its config.json.  0, or an exit code with a message. */
int predict_run(const struct args *args, char why[SETUP_WHY_MAX]);

#endif
