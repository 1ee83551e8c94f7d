/* SPDX-License-Identifier: MIT */
#include "schema.h"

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
