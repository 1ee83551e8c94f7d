/* SPDX-License-Identifier: MIT */
#ifndef COORDINATOR_INFERENCE_SCORE_TARGETS_H
#define COORDINATOR_INFERENCE_SCORE_TARGETS_H

/* The report on a model that learnt numbers: how near each output is to its targets. */

#include <coordinator/setup/setup.h>

#include <stdio.h>

/* As score_print.  outputs: (samples, outputs); loss: their mean. */
int score_targets_print(const struct setup *setup, const struct nn_dataset *data,
                        const float *outputs, double loss, FILE *json);

#endif
