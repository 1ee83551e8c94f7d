/* SPDX-License-Identifier: MIT */
#ifndef COORDINATOR_INFERENCE_PREDICTION_H
#define COORDINATOR_INFERENCE_PREDICTION_H

/* What a model's outputs mean, for `predict`, `serve` and the Python package. */

#include <coordinator/setup/setup.h>
#include <coordinator/store/csv_writer.h>

/* Up to this, a float holds the index of every class. */
enum { PREDICTION_CLASSES_MAX = 1 << 24 };

enum prediction_task {
    PREDICT_CLASSES,    /* one output per class */
    PREDICT_BINARY,     /* one output for two classes */
    PREDICT_MULTILABEL, /* each output is yes if it is positive */
    PREDICT_REGRESSION
};

enum prediction_task prediction_task(const struct setup *setup);
bool prediction_has_classes(const struct setup *setup);
bool prediction_has_probabilities(const struct setup *setup);
size_t prediction_width(const struct setup *setup); /* scores per sample */

/* Converts one sample's outputs to its scores, which do not overlap them.  If the model has
 * classes, it returns the index of the best. */
size_t prediction_scores(const struct setup *setup, const float *outputs, float *scores);

/* What is predicted for one sample: the index of its class, its 0s and 1s, or its targets. */
size_t prediction_answer_count(const struct setup *setup);
void prediction_answers(const struct setup *setup, const float *outputs, float *answers);

/* One sample's columns of the CSV as numbers: a class is its index, and there is no file name. */
size_t prediction_columns(const struct setup *setup);
void prediction_numbers(const struct setup *setup, const float *outputs, float *row);

/* Predictions as CSV.  `scores` is scratch space, and `file` may be NULL. */
void prediction_write_header(struct csv_writer *csv, const struct setup *setup, bool has_files);
void prediction_write_row(struct csv_writer *csv, const struct setup *setup, const float *outputs,
                          float *scores, const char *file);

#endif
