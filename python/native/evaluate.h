/* SPDX-License-Identifier: MIT */
#ifndef COMPUTE_EVALUATE_H
#define COMPUTE_EVALUATE_H

/*
 * The report of the command `eval`, for labelled samples that have been through predict.h.  Its
 * conventions apply here too.  python/gradwire/_loaded_model.py mirrors these declarations.
 */

#include <python/native/predict.h>

/* Takes the COMPUTE_OUTPUTS of all samples, and changes them.  `receive` gets the JSON. */
COMPUTE_EXPORT int gradwire_compute_evaluate(const struct compute_model *model,
                                             const struct compute_samples *samples, float *outputs,
                                             void (*receive)(const char *json),
                                             char report[COMPUTE_REPORT_MAX]);

#endif
