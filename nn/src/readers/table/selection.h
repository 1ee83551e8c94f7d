/* SPDX-License-Identifier: MIT */
#ifndef NN_SELECTION_H
#define NN_SELECTION_H

/* Which columns of a table are the features and the answers, and in which order. */

#include "frame.h"

struct feature {
    size_t column;
    const struct names *categories;      /* in the schema; NULL: not a category */
    const struct schema_column *trained; /* NULL without a schema */
};

struct selection {
    struct feature *features;
    size_t *answers; /* the label's column, or one for each output */
    size_t feature_count, answer_count;
};

/* Finds the answers.  Close the selection even after a failure. */
int nn_selection_open(struct selection *selection, struct frame *frame);
void nn_selection_close(struct selection *selection);

/* For training data: applies the options that name columns, parses the frame and records its
 * columns in the schema. */
int nn_selection_fit(struct selection *selection, struct frame *frame);

/* For other data: finds the schema's features, by name where both files have a header, and parses
 * the frame. */
int nn_selection_match(struct selection *selection, struct frame *frame);

#endif
