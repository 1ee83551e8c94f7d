/* SPDX-License-Identifier: MIT */
#ifndef COMPUTE_MODEL_H
#define COMPUTE_MODEL_H

/* A loaded model, and the steps that predict.c and sample_file.c share.  The functions return an
 * exit code of the command. */

#include <coordinator/inference/loaded_model.h>
#include <python/native/predict.h>

#include <locale.h>

struct compute_model {
    struct loaded_model loaded;
    locale_t c_locale;
};

/* Calls `run` with the stack, the locale and the floating-point mode of the command. */
int compute_as_command(const struct compute_model *model,
                       int (*run)(void *context, char report[COMPUTE_REPORT_MAX]), void *context,
                       char report[COMPUTE_REPORT_MAX]);

int compute_fail(int code, const char *reason, char report[COMPUTE_REPORT_MAX]);
int compute_report_notes(const struct nn_notes *notes, char report[COMPUTE_REPORT_MAX]);

/* The samples take over `data`, even if the model cannot use it.  Only then is `report` changed. */
int compute_take_samples(struct compute_samples *samples, const struct compute_model *model,
                         struct nn_dataset *data, char report[COMPUTE_REPORT_MAX]);

#endif
