/* SPDX-License-Identifier: MIT */
#include "quantiles.h"

#include "../../base/sort.h"
#include "../data/layout.h"

#include <math.h>
#include <stdlib.h>

enum {
    SAMPLE_MAX = 8192,
    POSITIVE_UNITS = 16,  /* without zeros, a nearly pure logarithm keeps predictions above 0 */
    DIFFERENT_MIN = 5,    /* a column needs so many values apart from its median ... */
    DIFFERENT_ONE_IN = 20 /* ... or this share of them, for a model to learn their effect */
};

static const double normal_quartiles = 1.349; /* deviations between the quartiles of a Gaussian */

/* Of one column after the other, which all have the same number of rows. */
struct sample {
    uint64_t keys[SAMPLE_MAX], scratch[SAMPLE_MAX]; /* see sort.h */
    size_t count;
    size_t rows;
    size_t order[SAMPLE_MAX]; /* the first rows to draw */
};

/* The rows are drawn at random, since a fixed stride would alias with periodic data. */
static size_t drawn_row(size_t rows, size_t idx)
{
    return rows > SAMPLE_MAX ? (size_t)nn_order(0, 0, rows, idx) : idx;
}

/* free() it.  NULL: out of memory. */
static struct sample *new_sample(size_t rows)
{
    struct sample *sample = malloc(sizeof *sample);

    if (!sample)
        return NULL;
    sample->rows = rows;
    for (size_t i = 0; i < rows && i < SAMPLE_MAX; i++)
        sample->order[i] = drawn_row(rows, i);
    return sample;
}

/* Up to SAMPLE_MAX of the values above `bound`. */
static void draw(struct sample *sample, const float *values, size_t stride, float bound)
{
    const size_t rows = sample->rows;
    size_t count = 0;

    for (size_t i = 0; i < rows && count < SAMPLE_MAX; i++) {
        const float value =
            values[(i < SAMPLE_MAX ? sample->order[i] : drawn_row(rows, i)) * stride];

        if (value > bound)
            sample->keys[count++] = sort_key_of(value);
    }
    sample->count = count;
}

static void sort(struct sample *sample)
{
    nn_sort_keys(sample->keys, sample->scratch, sample->count);
}

static double value_at(const struct sample *sample, size_t idx)
{
    return (double)sort_value_of((uint32_t)sample->keys[idx]);
}

static size_t rank_of(const struct sample *sample, size_t part, size_t parts)
{
    return ((sample->count - 1) * part + parts / 2) / parts;
}

/* Of a sorted sample. */
static double quantile(const struct sample *sample, size_t part, size_t parts)
{
    return value_at(sample, rank_of(sample, part, parts));
}

/* Leaves the sample sorted if `keeps_sample`, and else of no further use. */
static void find_quartiles(struct sample *sample, bool keeps_sample, double out[SORT_RANKS])
{
    const size_t ranks[] = {rank_of(sample, 1, 4), rank_of(sample, 1, 2), rank_of(sample, 3, 4)};
    uint64_t keys[SORT_RANKS];

    if (keeps_sample)
        sort(sample);
    else
        nn_sort_select(sample->keys, sample->scratch, sample->count, ranks, keys);
    for (size_t i = 0; i < SORT_RANKS; i++)
        out[i] =
            keeps_sample ? value_at(sample, ranks[i]) : (double)sort_value_of((uint32_t)keys[i]);
}

/* The values of a column that are not its median. */
struct others {
    double distance; /* their mean distance from it */
    bool are_rare;
};

static struct others find_others(double median, const float *values, size_t rows, size_t stride)
{
    size_t present = 0, different = 0;
    double distance = 0;

    for (size_t row = 0; row < rows; row++) {
        const double value = (double)values[row * stride];

        if (isnan(value))
            continue;
        present++;
        different += value != median;
        distance += fabs(value - median);
    }
    return (struct others){different > 0 ? distance / (double)different : 0,
                           different < DIFFERENT_MIN && different * DIFFERENT_ONE_IN < present};
}

/* If most values are the median, the scale is the mean distance of the others.  0: the column is
 * constant, or nearly so. */
static double scale_of(const double quartiles[SORT_RANKS], const struct nn_dataset *data, size_t at)
{
    const double spread = quartiles[2] - quartiles[0];

    if (spread > 0)
        return spread / normal_quartiles;
    const struct others others =
        find_others(quartiles[1], dataset_floats(data) + at, (size_t)data->count, data->inputs);

    return others.are_rare ? 0 : others.distance;
}

/* false: there are too many. */
static bool add_knot(struct schema_column *column, double knot)
{
    if (column->knot_count > 0 && knot <= column->knots[column->knot_count - 1])
        return true;
    if (column->knot_count > column->bins)
        return false;
    column->knots[column->knot_count++] = knot;
    return true;
}

/* At every value if there are few enough, else at quantiles. */
static void place_knots(struct schema_column *column, const struct sample *sample)
{
    size_t placed = 0;

    while (placed < sample->count && add_knot(column, value_at(sample, placed)))
        placed++;
    if (placed == sample->count)
        return;
    column->knot_count = 0;
    for (size_t i = 0; i <= column->bins; i++)
        add_knot(column, quantile(sample, i, column->bins));
}

static void fit_all(const struct load *load, const struct nn_dataset *data,
                    const struct layout *layout, struct sample *sample)
{
    struct names constant = {.count = 0};
    char shown[NAMES_SHOWN_MAX];
    bool varies = false;

    for (size_t i = 0; i < layout->count; i++) {
        const struct field *field = &layout->fields[i];
        double quartiles[SORT_RANKS];

        if (!field->moments)
            continue;
        draw(sample, dataset_floats(data) + field->at, data->inputs, -INFINITY);
        if (sample->count == 0)
            continue;
        find_quartiles(sample, field->column->bins > 0, quartiles);
        *field->moments = (struct moments){quartiles[1], scale_of(quartiles, data, field->at)};
        if (field->moments->deviation > 0 && field->column->bins > 0)
            place_knots(field->column, sample);
        if (field->moments->deviation == 0 && !field->column->mark_missing &&
            field->column->role == ROLE_NUMBER) {
            nn_names_add(&constant, field->name);
            varies |= field->column->low < field->column->high;
        }
    }
    if (constant.count > 0) {
        (varies ? nn_note_warning
                : nn_note)(load->notes, load->path,
                           "constant or nearly so in training, and therefore without effect: %s%s",
                           nn_names_show(&constant, shown),
                           varies ? "; to use them, set data.columns.encoding to basic" : "");
    }
    nn_names_close(&constant);
}

int nn_quantiles_fit(const struct load *load, const struct nn_dataset *data)
{
    struct scaling *features = &load->fit->features;
    struct sample *sample = new_sample((size_t)data->count);
    struct layout layout = {.fields = NULL};

    features->count = schema_feature_columns(load->fit);
    features->moments = calloc(features->count + 1, sizeof *features->moments);
    const int err =
        sample && features->moments ? nn_layout_open(&layout, load->fit, data->inputs) : NN_ENOMEM;
    if (!err)
        fit_all(load, data, &layout, sample);
    nn_layout_close(&layout);
    free(sample);
    return err;
}

int nn_quantiles_locate(struct moments *out, const float *values, size_t count)
{
    struct sample *sample = new_sample(count);
    double quartiles[SORT_RANKS] = {0};

    *out = (struct moments){0, 0};
    if (!sample)
        return NN_ENOMEM;
    draw(sample, values, 1, -INFINITY);
    if (sample->count > 0)
        find_quartiles(sample, false, quartiles);
    free(sample);
    const double spread = quartiles[2] - quartiles[0];

    out->mean = quartiles[1];
    out->deviation = spread > 0 ? spread / normal_quartiles
                                : find_others(quartiles[1], values, count, 1).distance;
    return NN_OK;
}

double nn_quantiles_log_unit(const float *values, size_t count, size_t stride)
{
    struct sample *sample = new_sample(count);

    if (!sample)
        return 0;
    draw(sample, values, stride, 0);
    sort(sample);
    const double unit = sample->count > 0 ? quantile(sample, 1, 100) : 1;
    bool has_zero = false;
    free(sample);
    for (size_t i = 0; i < count; i++)
        has_zero |= values[i * stride] == 0;
    return has_zero ? unit : unit / POSITIVE_UNITS;
}
