/* SPDX-License-Identifier: MIT */
#include "schema.h"

#include "../io/file.h"
#include "nn/internal/schema_settings.h"
#include "nn/internal/target_rows.h"

#include <math.h>
#include <stdlib.h>

void nn_schema_free(struct nn_schema *schema)
{
    if (!schema)
        return;
    for (size_t i = 0; i < schema->names.count; i++) {
        nn_names_close(&schema->columns[i].categories);
        free(schema->columns[i].knots);
    }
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

size_t nn_schema_robust_width(const struct schema_column *column)
{
    const size_t names = column->categories.count;

    if (schema_width(column) == 0)
        return 0;
    return (names > 0 ? names : 1) + column->bins + (column->has_calendar ? CALENDAR_INPUTS : 0) +
           (column->has_clock ? CLOCK_INPUTS : 0) + column->mark_missing;
}

size_t nn_schema_table_inputs(const struct nn_schema *schema)
{
    size_t inputs = 0;

    for (size_t i = 0; i < schema->names.count; i++)
        inputs += (schema->is_robust ? nn_schema_robust_width : schema_width)(&schema->columns[i]);
    return inputs;
}

struct schema_column *nn_schema_answer(const struct nn_schema *schema, size_t idx)
{
    const char *name = nn_names_at(&schema->answers, idx);
    const size_t column = name ? nn_names_find_exact(&schema->names, name) : NAMES_NONE;

    return column == NAMES_NONE ? NULL : &schema->columns[column];
}

bool nn_schema_set_bins(struct schema_column *column, size_t bins)
{
    column->bins = bins;
    column->knots = bins > 0 ? calloc(bins + 1, sizeof *column->knots) : NULL;
    return bins == 0 || column->knots;
}

double nn_schema_undo_log(const struct schema_column *column, double value)
{
    if (column->log_unit == 0)
        return value + column->offset;
    return value < 0 ? 0 : column->log_unit * expm1(value);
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
           nn_pixels_are_equal(&a->pixels, &b->pixels) && a->is_robust == b->is_robust &&
           nn_schema_standardizes(&a->features) == nn_schema_standardizes(&b->features) &&
           a->targets.count == b->targets.count;
}

struct nn_schema_settings nn_schema_settings(const struct nn_schema *schema)
{
    const bool scales_features = !schema->is_robust && nn_schema_standardizes(&schema->features);

    return (struct nn_schema_settings){
        schema->is_robust, scales_features || schema->targets.count > 0, schema->pixels};
}

void nn_schema_unmark_unseen(struct nn_schema *schema)
{
    for (size_t i = 0; i < schema->names.count; i++)
        schema->columns[i].marks_unseen = false;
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

bool nn_schema_has_log_targets(const struct nn_schema *schema)
{
    for (size_t i = 0; schema && i < schema->answers.count; i++) {
        const struct schema_column *column = nn_schema_answer(schema, i);

        if (column && column->log_unit > 0)
            return true;
    }
    return false;
}

static void restore(const struct nn_schema *schema, float *targets, size_t rows, size_t count,
                    bool are_predictions)
{
    for (size_t i = 0; schema && i < count; i++) {
        const struct schema_column *column = schema->is_robust ? nn_schema_answer(schema, i) : NULL;
        const struct moments *moments =
            i < schema->targets.count ? &schema->targets.moments[i] : NULL;
        const double factor =
            are_predictions && column && column->log_factor > 0 ? column->log_factor : 1;

        for (size_t at = i; at < rows * count; at += count) {
            double value = (double)targets[at];

            if (moments)
                value = value * moments->deviation + moments->mean;
            targets[at] = (float)(column ? factor * nn_schema_undo_log(column, value) : value);
        }
    }
}

void nn_schema_restore_rows(const struct nn_schema *schema, float *targets, size_t rows,
                            size_t count)
{
    restore(schema, targets, rows, count, true);
}

void nn_schema_restore(const struct nn_schema *schema, float *targets, size_t count)
{
    restore(schema, targets, 1, count, true);
}

void nn_schema_restore_truth(const struct nn_schema *schema, float *targets, size_t count)
{
    restore(schema, targets, 1, count, false);
}

void nn_schema_set_log_factor(struct nn_schema *schema, size_t idx, double factor)
{
    struct schema_column *column = nn_schema_answer(schema, idx);

    if (column && column->log_unit > 0)
        column->log_factor = factor;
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
                                   schema->columns[idx].role != ROLE_NUMBER};
        if (schema_width(&schema->columns[idx]) > 0)
            return true;
    }
    return false;
}
