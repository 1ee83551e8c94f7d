/* SPDX-License-Identifier: MIT */
#ifndef NN_INTERNAL_SCHEMA_SETTINGS_H
#define NN_INTERNAL_SCHEMA_SETTINGS_H

/* The settings that a schema was fitted with.  This header is not installed. */
#include "../data.h"

struct nn_schema_settings {
    bool is_robust;
    bool standardizes; /* as data.standardize */
    struct nn_pixels pixels;
};

struct nn_schema_settings nn_schema_settings(const struct nn_schema *schema);

/* As up to 0.10.0, an unseen category then leaves the input of mark_missing at 0. */
void nn_schema_unmark_unseen(struct nn_schema *schema);

#endif
