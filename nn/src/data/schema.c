/* SPDX-License-Identifier: MIT */
#include "schema.h"

#include "../io/file.h"

#include <stdlib.h>

void nn_schema_free(struct nn_schema *schema)
{
    if (!schema)
        return;
    for (size_t i = 0; i < schema->names.count; i++)
        nn_names_close(&schema->columns[i].categories);
    nn_names_close(&schema->names);
    nn_names_close(&schema->answers);
    nn_names_close(&schema->classes);
    free(schema->columns);
    free(schema->features.moments);
    free(schema->targets.moments);
    free(schema);
}

static bool declare_scaling(struct scaling *scaling, size_t count)
{
    *scaling = (struct scaling){count, calloc(count + 1, sizeof *scaling->moments)};
    for (size_t i = 0; scaling->moments && i < count; i++)
        scaling->moments[i].deviation = 1;
    return scaling->moments != NULL;
}

static int declare_classes(struct names *classes, const char *list, uint32_t wanted,
                           struct nn_error *error)
{
    char name[CELL_TEXT_MAX], shown[NAMES_SHOWN_MAX];

    for (struct cell item; nn_cell_next(&list, &item);) {
        if (nn_names_find(classes, nn_cell_text(item, name)) != NAMES_NONE)
            return file_fail(error, NN_EINVAL, name, "is listed twice");
        if (nn_names_add(classes, name) == NAMES_NONE)
            return file_no_memory(error, name);
    }
    if (classes->count == 0 || classes->count == wanted)
        return NN_OK;
    return file_fail(error, NN_EINVAL, nn_names_show(classes, shown),
                     "the model has %u classes, not %zu", wanted, classes->count);
}

int nn_schema_declare(struct nn_schema **out, const struct nn_data_options *options,
                      const char *classes, struct nn_error *error)
{
    const struct nn_shape input = options->input;
    struct nn_schema *schema = calloc(1, sizeof *schema);

    if (!schema)
        return file_no_memory(error, NN_SCHEMA_KEY);
    schema->inputs = (size_t)input.channels * (input.height ? input.height : 1) *
                     (input.width ? input.width : 1);
    if (nn_pixels_are_valid(&options->images.pixels))
        schema->pixels = options->images.pixels;
    int err =
        declare_classes(&schema->classes, classes, options->binary ? 2 : options->outputs, error);
    if (!declare_scaling(&schema->features, options->standardize_features ? input.channels : 0) ||
        !declare_scaling(&schema->targets, options->standardize_targets ? options->outputs : 0))
        err = file_no_memory(error, NN_SCHEMA_KEY);
    if (err)
        nn_schema_free(schema);
    else
        *out = schema;
    return err;
}

void nn_schema_set_bytes(struct nn_schema *schema, bool bytes)
{
    schema->bytes = bytes;
}

bool nn_schema_standardizes(const struct scaling *scaling)
{
    for (size_t i = 0; i < scaling->count; i++) {
        if (scaling->moments[i].deviation > 0)
            return true;
    }
    return false;
}

static bool has_columns_of(const struct nn_schema *a, const struct nn_schema *b)
{
    for (size_t i = 0; i < b->names.count; i++) {
        const size_t idx = nn_names_find(&a->names, nn_names_at(&b->names, i));

        if (b->columns[i].role != (idx == NAMES_NONE ? ROLE_IGNORED : a->columns[idx].role))
            return false;
    }
    return true;
}

bool nn_schema_compatible(const struct nn_schema *a, const struct nn_schema *b)
{
    return has_columns_of(a, b) && has_columns_of(b, a) && a->bytes == b->bytes &&
           nn_pixels_are_equal(&a->pixels, &b->pixels) &&
           nn_schema_standardizes(&a->features) == nn_schema_standardizes(&b->features) &&
           a->targets.count == b->targets.count;
}

struct nn_split nn_schema_split(const struct nn_schema *schema)
{
    return schema->split;
}

void nn_schema_set_split(struct nn_schema *schema, struct nn_split split)
{
    schema->split = split;
}

uint32_t nn_schema_classes(const struct nn_schema *schema)
{
    return schema ? (uint32_t)schema->classes.count : 0;
}

const char *nn_schema_class(const struct nn_schema *schema, size_t idx)
{
    return schema ? nn_names_at(&schema->classes, idx) : NULL;
}

const char *nn_schema_target(const struct nn_schema *schema, size_t idx)
{
    return schema && schema->has_header ? nn_names_at(&schema->answers, idx) : NULL;
}

bool nn_schema_scales_targets(const struct nn_schema *schema)
{
    return schema && nn_schema_standardizes(&schema->targets);
}

void nn_schema_restore(const struct nn_schema *schema, float *targets, size_t count)
{
    for (size_t i = 0; schema && i < count && i < schema->targets.count; i++) {
        const struct moments *moments = &schema->targets.moments[i];

        targets[i] = (float)((double)targets[i] * moments->deviation + moments->mean);
    }
}

bool nn_schema_has_bytes(const struct nn_schema *schema)
{
    return schema && schema->bytes;
}

bool nn_schema_next_feature(const struct nn_schema *schema, size_t *at, struct nn_feature *out)
{
    while (schema && *at < schema->names.count) {
        const size_t idx = (*at)++;

        *out = (struct nn_feature){nn_names_at(&schema->names, idx),
                                   schema->columns[idx].role == ROLE_CATEGORY};
        if (schema_width(&schema->columns[idx]) > 0)
            return true;
    }
    return false;
}
