/* SPDX-License-Identifier: MIT */
#include "scaling.h"

#include "histograms.h"
#include "nn/internal/site_data.h"
#include "quantiles.h"
#include "robust.h"

#include <float.h>
#include <math.h>
#include <stdlib.h>
#include <string.h>

enum { SCALES_APART = 100, PROBE_ROWS = 1024 };

/* Floats that need not be aligned: (rows, groups, span).  A group shares its statistics. */
struct block {
    uint8_t *values;
    size_t rows, groups, span;
    const struct nn_dataset *samples; /* instead of the values; or NULL */
};

static struct block block_of_samples(const struct nn_dataset *data, size_t groups)
{
    return (struct block){.samples = data,
                          .rows = (size_t)data->count,
                          .groups = groups,
                          .span = data->inputs / groups};
}

static struct block block_of_targets(const struct nn_dataset *data)
{
    return (struct block){
        .values = data->answers, .rows = (size_t)data->count, .groups = data->targets, .span = 1};
}

/* Sums of distances to the first value, which stay accurate for a column with a large offset. */
struct sums {
    double origin, count, sum, squares;
    float low, high;
};

static void accumulate(struct sums *sums, const uint8_t *values, size_t count)
{
    float value;

    for (size_t i = 0; i < count; i++) {
        memcpy(&value, values + i * sizeof value, sizeof value);
        if (isnan(value))
            continue;
        if (sums->count == 0) {
            sums->origin = (double)value;
            sums->low = sums->high = value;
        }
        sums->low = value < sums->low ? value : sums->low;
        sums->high = value > sums->high ? value : sums->high;
        const double distance = (double)value - sums->origin;
        sums->count++;
        sums->sum += distance;
        sums->squares += distance * distance;
    }
}

/* (groups); free() it.  NULL: out of memory, or a mapped sample has changed. */
static struct sums *sum_groups(struct block block)
{
    const size_t group_len = block.span * sizeof(float);
    struct sums *sums = calloc(block.groups, sizeof *sums);
    float *sample = block.samples ? calloc(block.samples->inputs, sizeof *sample) : NULL;
    bool ok = sums && (sample || block.values);

    for (size_t row = 0; ok && row < block.rows; row++) {
        const uint8_t *values =
            sample ? (const uint8_t *)sample : block.values + row * block.groups * group_len;

        ok = !sample || dataset_read_floats(block.samples, row, sample);
        for (size_t i = 0; i < block.groups; i++)
            accumulate(&sums[i], values + i * group_len, block.span);
    }
    free(sample);
    if (ok)
        return sums;
    free(sums);
    return NULL;
}

static int measure(struct scaling *out, struct block block)
{
    struct sums *sums = sum_groups(block);

    out->moments = calloc(block.groups, sizeof *out->moments);
    if (!sums || !out->moments) {
        free(sums);
        return NN_ENOMEM;
    }
    out->count = block.groups;
    for (size_t i = 0; i < block.groups; i++) {
        const double count = fmax(sums[i].count, 1), shift = sums[i].sum / count;

        out->moments[i] = (struct moments){sums[i].origin + shift,
                                           sqrt(fmax(sums[i].squares / count - shift * shift, 0))};
    }
    free(sums);
    return NN_OK;
}

/* Sets the deviation of the inputs that encode categories to 0. */
static void exclude_categories(const struct nn_schema *schema, struct scaling *scaling)
{
    for (size_t i = 0, at = 0; i < schema->names.count; i++) {
        for (size_t k = 0; k < schema_width(&schema->columns[i]) && at < scaling->count;
             k++, at++) {
            if (schema->columns[i].role == ROLE_CATEGORY)
                scaling->moments[at].deviation = 0;
        }
    }
}

static void warn_of_scales(const struct load *load, const struct scaling *scaling)
{
    double smallest = HUGE_VAL, largest = 0;

    for (size_t i = 0; i < scaling->count; i++) {
        const struct moments *moments = &scaling->moments[i];

        if (moments->deviation > 0) {
            smallest = fmin(smallest, hypot(moments->mean, moments->deviation));
            largest = fmax(largest, hypot(moments->mean, moments->deviation));
        }
    }
    if (largest > SCALES_APART * smallest && largest > 1) {
        nn_note_warning(load->notes, load->path,
                        "the columns have very different scales (%.3g to %.3g), which can prevent "
                        "learning; set data.standardize to true",
                        smallest, largest);
    }
}

/* A constant column is only centered. */
static void set_deviations(struct scaling *scaling, bool standardize)
{
    for (size_t i = 0; i < scaling->count; i++) {
        double *deviation = &scaling->moments[i].deviation;

        *deviation = !standardize ? 0 : *deviation > 0 ? *deviation : 1;
    }
}

/* Arrays that are used as they are need no statistics, only the warning. */
static int probe_array(const struct load *load, const struct nn_dataset *data)
{
    struct block block = block_of_samples(data, data->inputs);
    struct scaling scaling = {.count = 0};

    if (data->element != NN_F32 || data->rank != 1)
        return NN_OK;
    block.rows = block.rows < PROBE_ROWS ? block.rows : PROBE_ROWS;
    const int err = measure(&scaling, block);
    warn_of_scales(load, &scaling);
    free(scaling.moments);
    return err;
}

static int fit_features(const struct load *load, const struct nn_dataset *data)
{
    const struct nn_data_options *options = load->options;
    const bool is_table = load->source->format == NN_TABLE;
    const size_t groups =
        is_table || nn_load_inputs(load) == 0 ? data->inputs : options->input.channels;
    struct scaling *features = &load->fit->features;

    if (!is_table && !options->standardize_features)
        return probe_array(load, data);
    if (measure(features, block_of_samples(data, groups)))
        return NN_ENOMEM;
    if (options->standardize_features)
        set_deviations(features, true);
    exclude_categories(load->schema, features);
    if (!options->standardize_features) {
        if (options->input.height <= 1) /* the pixels of an image share one scale */
            warn_of_scales(load, features);
        set_deviations(features, false);
    }
    return NN_OK;
}

int nn_scaling_fit(const struct load *load, struct nn_dataset *data)
{
    int err = load->fit->is_robust ? nn_quantiles_fit(load, data) : fit_features(load, data);

    if (!err && load->options->standardize_targets && data->targets > 0) {
        err = measure(&load->fit->targets, block_of_targets(data));
        set_deviations(&load->fit->targets, true);
    }
    return err ? load_no_memory(load) : NN_OK;
}

/* After those of the features and targets come those of the samples' span. */
size_t nn_schema_sum_count(const struct nn_schema *schema)
{
    const size_t count = schema->features.count + schema->targets.count;

    return SUMS_EACH * (count > 0 ? count + 1 : 0);
}

/* Adds a block's sums to `out`, and widens `range` to its values.  Sites have no common origin but
 * 0. */
static int export_sums(struct block block, double *out, double range[2])
{
    struct sums *sums = sum_groups(block);

    if (!sums)
        return NN_ENOMEM;
    for (const struct sums *at = sums; at < sums + block.groups; at++) {
        *out++ += at->count;
        *out++ += at->sum + at->count * at->origin;
        *out++ += at->squares + at->origin * (2 * at->sum + at->count * at->origin);
        range[0] = at->count > 0 ? fmin((double)at->low, range[0]) : range[0];
        range[1] = at->count > 0 ? fmax((double)at->high, range[1]) : range[1];
    }
    free(sums);
    return NN_OK;
}

int nn_data_sums(struct nn_data *data, const struct nn_schema *schema, double *sums)
{
    const struct nn_dataset *parts[] = {data->samples, data->held_out, NULL};
    const size_t groups = schema->is_robust ? 0 : schema->features.count;
    double *target_sums = sums + SUMS_EACH * schema->features.count;
    double *span_sums = target_sums + SUMS_EACH * schema->targets.count;
    double range[] = {HUGE_VAL, -HUGE_VAL}, unused[] = {0, 0};

    memset(sums, 0, nn_schema_sum_count(schema) * sizeof *sums);
    for (const struct nn_dataset **part = parts; *part; part++) {
        if ((*part)->targets > 0 && (*part)->targets == schema->targets.count &&
            export_sums(block_of_targets(*part), target_sums, unused))
            return NN_ENOMEM;
        if (groups > 0 && export_sums(block_of_samples(*part, groups), sums, range))
            return NN_ENOMEM;
    }
    if (schema->is_robust)
        return nn_histograms_locate(data, schema, sums);
    if (groups > 0) {
        span_sums[0] = (double)nn_site_count(data);
        span_sums[1] = span_sums[0] * fmax(range[1] - range[0], 0);
    }
    return NN_OK;
}

static void import_sums(struct scaling *scaling, const double *sums, bool is_robust)
{
    for (size_t i = 0; i < scaling->count; i++, sums += SUMS_EACH) {
        const double count = fmax(sums[0], 1), mean = sums[1] / count;
        const double variance = sums[2] / count - mean * mean;
        const bool varies = variance > 8 * DBL_EPSILON * mean * mean; /* beyond rounding errors */
        struct moments *moments = &scaling->moments[i];

        moments->mean = fmin(fmax(mean, -(double)FLT_MAX), (double)FLT_MAX);
        if (is_robust)
            moments->deviation = varies ? sqrt(variance) : 0;
        else if (moments->deviation > 0)
            moments->deviation = varies ? sqrt(variance) : 1;
    }
}

void nn_schema_fit_sums(struct nn_schema *schema, const double *sums)
{
    import_sums(&schema->features, sums, schema->is_robust);
    import_sums(&schema->targets, sums + SUMS_EACH * schema->features.count, false);
    for (size_t i = 0; i < schema->names.count; i++) { /* these were the template's */
        schema->columns[i].has_range = false;
        schema->columns[i].has_extent = false;
        schema->columns[i].knot_count = 0;
    }
}

static void find_sizes(const double *sums, size_t count, double *min, double *max)
{
    *min = HUGE_VAL;
    *max = 0;
    for (size_t i = 0; i < count; i++, sums += SUMS_EACH) {
        const double size = sqrt(fmax(sums[2], 0) / fmax(sums[0], 1));

        *min = size > 0 ? fmin(*min, size) : *min;
        *max = fmax(*max, size);
    }
}

struct nn_value_sizes nn_schema_value_sizes(const struct nn_schema *schema, const double *sums)
{
    const double *target_sums = sums + SUMS_EACH * schema->features.count;
    const double *span_sums = target_sums + SUMS_EACH * schema->targets.count;
    struct nn_value_sizes sizes = {.span = span_sums[1] / fmax(span_sums[0], 1),
                                   .has_bytes = schema->bytes};

    find_sizes(sums, schema->features.count, &sizes.input_min, &sizes.input_max);
    find_sizes(target_sums, schema->targets.count, &sizes.target_min, &sizes.target_max);
    return sizes;
}

void nn_schema_stop_standardizing(struct nn_schema *schema)
{
    set_deviations(&schema->features, false);
    if (schema->names.count == 0) /* only a table has missing values, which take the means */
        schema->features.count = 0;
    schema->targets.count = 0;
}

const char *nn_schema_vocabulary_column(const struct nn_schema *schema)
{
    for (size_t i = 0; i < schema->names.count; i++) {
        if (schema->columns[i].role == ROLE_TEXT || schema->columns[i].is_open)
            return nn_names_at(&schema->names, i);
    }
    return NULL;
}

static float transformed(float value, const struct moments *moments)
{
    if (moments->deviation > 0)
        return isnan(value) ? 0 : (float)(((double)value - moments->mean) / moments->deviation);
    return isnan(value) ? (float)moments->mean : value;
}

static int transform(const struct load *load, const struct scaling *scaling, float *values,
                     size_t rows, size_t width)
{
    const size_t span = width / scaling->count;

    if (!nn_schema_standardizes(scaling) && nn_all_finite(values, rows * width))
        return NN_OK;
    for (size_t row = 0; row < rows; row++, values += width) {
        for (size_t i = 0; i < scaling->count; i++) {
            for (size_t k = i * span; k < (i + 1) * span; k++)
                values[k] = transformed(values[k], &scaling->moments[i]);
        }
        if (!nn_all_finite(values, width))
            return nn_load_fail_standardized(load, row);
    }
    return NN_OK;
}

static int standardize_view(struct view *view, size_t inputs, const struct scaling *scaling)
{
    const size_t span = inputs / scaling->count; /* inputs that share their statistics */

    assert(!view->means);
    view->means = calloc(inputs, 2 * sizeof *view->means);
    if (!view->means)
        return NN_ENOMEM;
    view->deviations = view->means + inputs;
    for (size_t i = 0; i < inputs; i++) {
        const size_t group = view_place(view, i) / span;
        const bool is_scaled = group < scaling->count && scaling->moments[group].deviation > 0;

        view->means[i] = is_scaled ? scaling->moments[group].mean : 0;
        view->deviations[i] = is_scaled ? scaling->moments[group].deviation : 1;
    }
    return NN_OK;
}

/* A mapped array has no missing values, and is standardized whenever it is read. */
static int scale_features(const struct load *load, struct nn_dataset *data)
{
    const struct scaling *features = &load->schema->features;

    if (data->contents.mapped) {
        if (standardize_view(&data->view, data->inputs, features))
            return load_no_memory(load);
        data->view.widens = data->element == NN_U8;
        data->element = NN_F32;
        return NN_OK;
    }
    if (dataset_make_writable(data, NN_F32))
        return nn_load_fail_copy(load, "as float32 for data.standardize");
    return transform(load, features, dataset_floats(data), (size_t)data->count, data->inputs);
}

int nn_scaling_apply(const struct load *load, struct nn_dataset *data)
{
    const struct nn_schema *schema = load->schema;
    const bool scales_targets = schema->targets.count > 0 && data->targets > 0;
    int err = NN_OK;

    if (schema->inputs > 0 && schema->inputs != nn_dataset_inputs(data))
        return nn_load_fail(load, "a sample has %zu values, but the training data had %zu",
                            nn_dataset_inputs(data), schema->inputs);
    if (schema->is_robust != (data->element == NN_PACKED))
        return nn_load_fail(load, "was read with a different data.columns.encoding");
    if (scales_targets && schema->targets.count != data->targets)
        return nn_load_fail(load, "a sample has %u targets, but the training data had %zu",
                            data->targets, schema->targets.count);
    if (schema->is_robust) {
        err = nn_robust_encode(load, data);
    } else if (load->source->format == NN_TABLE ? schema->features.count > 0
                                                : nn_schema_standardizes(&schema->features)) {
        err = scale_features(load, data);
    }
    if (!err && scales_targets)
        err = transform(load, &schema->targets, dataset_targets(data), (size_t)data->count,
                        data->targets);
    return err;
}
