/* SPDX-License-Identifier: MIT */
#include "histograms.h"

#include "../../base/elementary.h"
#include "nn/internal/site_data.h"
#include "quantiles.h"
#include "ranges.h"
#include "robust.h"
#include "scaling.h"

#include <float.h>
#include <math.h>
#include <stdlib.h>
#include <string.h>

/* Each side of a column's center has narrow buckets of equal width, and then growing ones. */
enum { NARROW_SCALES = 4, NARROW_PER_SCALE = 16, NARROW = NARROW_SCALES * NARROW_PER_SCALE };
enum { SIDE = NARROW + 32 };

/* The buckets ascend.  The first has the zeros of a column that is counted by its logarithm. */
enum { BUCKET_ZERO, BUCKET_ABOVE_CENTER = 1 + SIDE, BUCKET_MISSING = 1 + 2 * SIDE, BUCKETS };
enum { BUCKET_OTHER = BUCKET_MISSING - 1 }; /* for the categories that have none of their own */

enum { STAND_IN_VALUES = 1 << 24, STAND_IN_ROWS_MIN = 8192 };

/* For a target that is not standardized, and so has no moments. */
static const struct moments any_logarithm = {0, 4};

/* A feature that is no text, or a target in data.columns.log. */
struct counted {
    bool is_logarithmic;
    const struct moments *moments; /* NULL: the values are categories, with a bucket each */
    float *values;                 /* `stride` apart */
    size_t stride;
};

/* idx counts the features, and then the targets.  false: that one is not counted. */
static bool find_counted(struct counted *out, const struct nn_dataset *data,
                         const struct nn_schema *schema, const struct layout *layout, size_t idx)
{
    if (idx < layout->count) {
        const struct field *field = &layout->fields[idx];

        *out = (struct counted){field->column->log_unit > 0, field->moments,
                                dataset_floats(data) + field->at, data->inputs};
        return field->moments || field->column->role == ROLE_CATEGORY;
    }
    const size_t target = idx - layout->count;
    const struct schema_column *column = nn_schema_answer(schema, target);

    if (target >= data->targets || !column || column->log_unit == 0)
        return false;
    *out = (struct counted){
        true, target < schema->targets.count ? &schema->targets.moments[target] : &any_logarithm,
        dataset_targets(data) + target, data->targets};
    return true;
}

/* NaN: it is missing, or has no logarithm. */
static double position_of(const struct counted *column, size_t row)
{
    const double value = (double)column->values[row * column->stride];

    if (!column->is_logarithmic)
        return value;
    return value > 0 ? elementary_log(value) : (double)NAN;
}

int nn_histograms_locate(const struct nn_data *data, const struct nn_schema *schema, double *sums)
{
    const struct nn_dataset *parts[] = {data->samples, data->held_out, NULL};
    float *positions = calloc((size_t)nn_site_count(data), sizeof *positions);
    struct layout layout = {.fields = NULL};
    int err = positions ? nn_layout_open(&layout, schema, data->samples->inputs) : NN_ENOMEM;

    for (size_t i = 0; !err && i < layout.count + schema->targets.count; i++) {
        struct counted column;
        struct moments place;
        double count = 0;
        size_t rows = 0;

        if (!find_counted(&column, data->samples, schema, &layout, i) || !column.moments)
            continue;
        for (const struct nn_dataset **part = parts; *part; part++) {
            find_counted(&column, *part, schema, &layout, i);
            for (size_t row = 0; row < (*part)->count; row++, rows++) {
                positions[rows] = (float)position_of(&column, row);
                count += !isnan(positions[rows]);
            }
        }
        err = nn_quantiles_locate(&place, positions, rows);
        sums[SUMS_EACH * i] = count;
        sums[SUMS_EACH * i + 1] = count * place.mean;
        sums[SUMS_EACH * i + 2] =
            count * (place.mean * place.mean + place.deviation * place.deviation);
    }
    nn_layout_close(&layout);
    free(positions);
    return err;
}

/* ---------- counting ---------- */

size_t nn_schema_bucket_count(const struct nn_schema *schema)
{
    return schema->is_robust ? BUCKETS * (schema->features.count + schema->answers.count) : 0;
}

/* The distance from the center, in scales, at which this bucket of a side begins.  After the narrow
 * ones come 4, 6, 8, 12, 16 and so on. */
static double edge_of(size_t idx)
{
    if (idx < NARROW)
        return (double)idx / NARROW_PER_SCALE;
    return ldexp(NARROW_SCALES * (idx % 2 == 0 ? 1 : 1.5), (int)(idx - NARROW) / 2);
}

static size_t bucket_of(const struct counted *column, size_t row)
{
    const struct moments *moments = column->moments;
    const double position = position_of(column, row);

    if (isnan(position))
        return isnan(column->values[row * column->stride]) ? BUCKET_MISSING : BUCKET_ZERO;
    if (!moments)
        return position >= 0 && position < BUCKET_OTHER ? (size_t)position : BUCKET_OTHER;
    const double z = moments->deviation > 0 ? (position - moments->mean) / moments->deviation : 0;
    size_t idx = (size_t)fmin(fabs(z) * NARROW_PER_SCALE, NARROW);

    while (idx + 1 < SIDE && fabs(z) >= edge_of(idx + 1))
        idx++;
    return z >= 0 ? BUCKET_ABOVE_CENTER + idx : BUCKET_ABOVE_CENTER - 1 - idx;
}

int nn_data_histograms(const struct nn_data *data, const struct nn_schema *schema, double *counts)
{
    const struct nn_dataset *samples = data->samples, *parts[] = {samples, data->held_out, NULL};
    struct layout layout;

    if (!schema->is_robust || samples->element != NN_PACKED)
        return NN_EINVAL;
    const int err = nn_layout_open(&layout, schema, samples->inputs);

    memset(counts, 0, nn_schema_bucket_count(schema) * sizeof *counts);
    for (size_t i = 0; !err && i < layout.count + schema->answers.count; i++) {
        for (const struct nn_dataset **part = parts; *part; part++) {
            struct counted column;
            const bool is_counted = find_counted(&column, *part, schema, &layout, i);

            for (size_t row = 0; is_counted && row < (*part)->count; row++)
                counts[BUCKETS * i + bucket_of(&column, row)]++;
        }
    }
    nn_layout_close(&layout);
    return err;
}

/* ---------- the stand-in table ---------- */

/* The number with the fewest digits, so that a column of a few whole numbers comes back exactly. */
static double roundest_between(double low, double high)
{
    const double middle = (low + high) / 2;

    for (int digit = FLT_MAX_10_EXP + 1; low < high && digit >= FLT_MIN_10_EXP; digit--) {
        for (int parts = 1; parts <= 2; parts++) { /* 2.25 is rounder than 2.27 */
            const double step = pow(10, digit) / parts, rounded = round(middle / step) * step;

            if (rounded >= low && rounded <= high)
                return rounded;
        }
    }
    return middle;
}

static double value_at(const struct counted *column, double z)
{
    const double position = column->moments->mean + z * column->moments->deviation;
    const double value = column->is_logarithmic ? exp(position) : position;

    return fmin(fmax(value, -(double)FLT_MAX), (double)FLT_MAX);
}

static float value_of(const struct counted *column, size_t bucket)
{
    const double slack = 1e-6; /* a value on an edge may have been rounded to either side */

    if (bucket == BUCKET_ZERO || bucket == BUCKET_MISSING)
        return bucket == BUCKET_ZERO ? 0 : NAN;
    if (!column->moments)
        return (float)bucket;
    const bool is_above = bucket >= BUCKET_ABOVE_CENTER;
    const size_t idx = is_above ? bucket - BUCKET_ABOVE_CENTER : BUCKET_ABOVE_CENTER - 1 - bucket;
    const double low = is_above ? edge_of(idx) : -edge_of(idx + 1);
    const double high = is_above ? edge_of(idx + 1) : -edge_of(idx);

    return (float)roundest_between(value_at(column, low - slack), value_at(column, high + slack));
}

/* With fewer rows than samples, it takes evenly spaced ranks, from the first to the last. */
static void fill_column(const struct counted *column, size_t rows, const double *counts,
                        uint64_t samples)
{
    const double ranks_per_row = rows > 1 ? (double)(samples - 1) / (double)(rows - 1) : 1;
    double ranks_done = 0;
    size_t row = 0;

    for (size_t bucket = 0; bucket < BUCKETS; bucket++) {
        if (counts[bucket] <= 0)
            continue;
        const float value = value_of(column, bucket);

        ranks_done += counts[bucket];
        while (row < rows && (double)row * ranks_per_row < ranks_done)
            column->values[row++ * column->stride] = value;
    }
}

/* As nn_vocabulary_of_categories, which needs the cells of a file. */
static void find_common(struct schema_column *column, const double *counts, uint64_t samples)
{
    column->has_common = false;
    for (size_t i = 0; i < column->categories.count && i < BUCKET_OTHER; i++) {
        if (2 * counts[i] > (double)samples) {
            column->has_common = true;
            column->common = i;
        }
    }
}

/* The features that are not counted are missing, and the other targets are 0.  It also gives
 * the schema its common categories. */
static int fill_stand_in(struct nn_dataset *data, struct nn_schema *schema, const double *counts,
                         uint64_t samples)
{
    struct layout layout;

    data->element = NN_F32;
    data->inputs = nn_layout_width(schema, 1);
    data->targets = (uint32_t)schema->answers.count;
    const size_t rows_max = STAND_IN_ROWS_MIN + STAND_IN_VALUES / data->inputs;

    data->count = samples < rows_max ? samples : rows_max;
    if (dataset_take_memory(data))
        return NN_ENOMEM;
    for (size_t i = 0; i < data->count * data->inputs; i++)
        dataset_floats(data)[i] = NAN;
    const int err = nn_layout_open(&layout, schema, data->inputs);

    for (size_t i = 0; !err && i < layout.count + data->targets; i++) {
        struct counted column;

        if (find_counted(&column, data, schema, &layout, i))
            fill_column(&column, (size_t)data->count, counts + BUCKETS * i, samples);
        if (i < layout.count && layout.fields[i].column->role == ROLE_CATEGORY)
            find_common(layout.fields[i].column, counts + BUCKETS * i, samples);
    }
    nn_layout_close(&layout);
    return err;
}

static int fit_stand_in(struct nn_schema *schema, struct nn_dataset *data, struct nn_notes *notes)
{
    const struct nn_source source = {.format = NN_TABLE, .path = "the sites' tables"};
    struct nn_data_options options = {.standardize_targets = schema->targets.count > 0};
    struct load load = nn_load_plain(&source, &options, NULL);

    load.schema = load.fit = schema;
    load.notes = notes;
    for (size_t i = 0; i < schema->names.count; i++) /* as the template was fitted */
        options.ignores_distant |=
            schema_width(&schema->columns[i]) > 0 && !schema->columns[i].limits_distant;
    int err = nn_robust_prepare(&load, data);

    if (!err)
        err = nn_ranges_fit(&load, data);
    return err ? err : nn_scaling_fit(&load, data);
}

int nn_schema_fit_histograms(struct nn_schema *schema, const double *counts, uint64_t samples,
                             struct nn_notes *notes)
{
    struct moments *features = schema->features.moments, *targets = schema->targets.moments;
    struct nn_dataset *data = dataset_new();
    int err = data ? fill_stand_in(data, schema, counts, samples) : NN_ENOMEM;

    if (!err)
        err = fit_stand_in(schema, data, notes);
    /* The fit has made new moments, but those of a target without a logarithm were exact. */
    for (size_t i = 0; !err && i < schema->targets.count; i++) {
        const struct schema_column *column = nn_schema_answer(schema, i);

        if (column->log_unit == 0)
            schema->targets.moments[i] = targets[i];
    }
    if (schema->features.moments != features)
        free(features);
    if (schema->targets.moments != targets)
        free(targets);
    nn_dataset_free(data);
    return err;
}
