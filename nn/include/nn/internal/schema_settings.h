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

/* Makes a schema that a resumed run has fitted again read unseen categories as `begun` does. */
void nn_schema_keep_meaning(struct nn_schema *schema, const struct nn_schema *begun);

#endif
