/* SPDX-License-Identifier: MIT */
#include "layout.h"

#include <stdlib.h>
#include <string.h>

static size_t fields_of(const struct nn_schema *schema, size_t idx, size_t words)
{
    const struct schema_column *column = &schema->columns[idx];

    if (!schema->is_robust || schema_width(column) == 0)
        return schema_width(column);
    return column->role == ROLE_TEXT ? words : column->role == ROLE_DATE ? DATE_FIELDS : 1;
}

size_t nn_layout_width(const struct nn_schema *schema, size_t words)
{
    size_t width = 0;

    for (size_t i = 0; i < schema->names.count; i++)
        width += fields_of(schema, i, words);
    return width;
}

int nn_layout_open(struct layout *layout, const struct nn_schema *schema, size_t width)
{
    const size_t fixed = nn_layout_width(schema, 0), texts = nn_layout_width(schema, 1) - fixed;
    const size_t count = schema_feature_columns(schema);
    const bool is_fitted = schema->features.count == (schema->is_robust ? count : width);

    *layout = (struct layout){.fields = calloc(count + 1, sizeof *layout->fields),
                              .words = texts > 0 && width > fixed ? (width - fixed) / texts : 1};
    if (!layout->fields)
        return NN_ENOMEM;
    if (nn_layout_width(schema, layout->words) != width || layout->words == 0)
        return NN_EINVAL;
    for (size_t i = 0, at = 0; i < schema->names.count; i++) {
        struct field field = {nn_names_at(&schema->names, i), &schema->columns[i], NULL, at};

        if (schema_width(field.column) == 0)
            continue;
        if (is_fitted && schema_is_numeric(field.column))
            field.moments = &schema->features.moments[schema->is_robust ? layout->count : at];
        layout->fields[layout->count++] = field;
        at += fields_of(schema, i, layout->words);
    }
    return NN_OK;
}

void nn_layout_close(struct layout *layout)
{
    free(layout->fields);
}

struct layout *nn_layout_copy(const struct layout *layout)
{
    const size_t fields_len = layout->count * sizeof *layout->fields;
    struct layout *copy = malloc(sizeof *copy + fields_len);

    if (copy) {
        *copy = *layout;
        copy->fields = memcpy(copy + 1, layout->fields, fields_len);
    }
    return copy;
}
