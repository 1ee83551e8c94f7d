/* SPDX-License-Identifier: MIT */
#ifndef COORDINATOR_INFERENCE_SCORE_H
#define COORDINATOR_INFERENCE_SCORE_H

/* The report of `eval` and of Python's Model.evaluate: how well outputs match their answers. */

#include <coordinator/setup/setup.h>

#include <stdio.h>

struct scored {
    const struct setup *setup;
    const struct nn_dataset *data;   /* with labels or targets */
    const float *outputs;            /* (samples, outputs), in the units of the training file */
    const struct nn_result *results; /* of each test leaf */
};

/* Writes JSON to `json`, or if that is NULL, a table to stdout.  Negative: there is no memory, and
 * nothing is written. */
int score_print(const struct scored *scored, FILE *json);

#endif
