/* SPDX-License-Identifier: MIT */
#ifndef TRAIN_REACHABILITY_H
#define TRAIN_REACHABILITY_H

#include <nn/data.h>

/* All is borrowed. */
struct reachability_case {
    const struct nn_model *model;
    const struct nn_schema *schema;
    const struct nn_dataset *train; /* with its final targets; NULL: the samples are elsewhere */
    bool has_targets;               /* otherwise labels */
    const char *arrays;             /* data.train.arrays, for the name of a target */
};

/* -1: the last layers keep the outputs away from the labels or targets, as the loss sees them.
 * Without the memory for that check, it returns 0. */
int reachability_check(const struct reachability_case *run, struct nn_error *error);

#endif
