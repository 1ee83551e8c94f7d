/* SPDX-License-Identifier: MIT */
#include "robust.h"

#include "../../base/buffer.h"
#include "../../base/elementary.h"
#include "../../dataset/packed.h"
#include "../data/layout.h"
#include "../data/unusable.h"
#include "../text/date.h"
#include "quantiles.h"
#include "ranges.h"

#include <math.h>
#include <stdlib.h>
#include <string.h>

enum { LINEAR_SCALES = 3, DAYS_MAX = 500000 };

static int open_layout(struct layout *layout, const struct load *load,
                       const struct nn_dataset *data)
{
    const size_t wanted = nn_load_inputs(load);
    const int err = nn_layout_open(layout, load->schema, data->inputs);

    if (err == NN_ENOMEM)
        return load_no_memory(load);
    if (err)
        return nn_load_fail(load, "does not have the columns of the saved preprocessing");
    if (wanted > 0 && wanted != load->schema->inputs)
        return nn_load_fail(load, "a sample has %zu values, but model.input has %zu",
                            load->schema->inputs, wanted);
    return NN_OK;
}

/* ---------- sentinels and logarithms ---------- */

static int take_logs(const struct load *load, const struct field *field, float *values,
                     size_t count, size_t stride)
{
    struct schema_column *column = field->column;
    uint64_t negative = 0;

    if (load->fit)
        column->log_unit = nn_quantiles_log_unit(values, count, stride);
    if (column->log_unit == 0)
        return load_no_memory(load);
    for (size_t row = 0; row < count; row++) {
        const double value = (double)values[row * stride];

        negative += value < 0;
        if (load->mismatch) /* nn_data_read only checks the values */
            continue;
        values[row * stride] = value < 0 ? 0 : (float)elementary_log(1 + value / column->log_unit);
    }
    if (negative > 0 && (load->fit || load->mismatch)) {
        return nn_load_fail(load,
                            "column '%.60s' has %" PRIu64 " negative value%s (allowed: 0 or more "
                            "with data.columns.log)",
                            field->name, negative, plural(negative));
    }
    if (unusable_is_refused(load, negative, count) && column->extent.low >= 0) {
        return nn_load_fail(load,
                            "column '%.60s' has %" PRIu64
                            " negative values, but had none in training" UNUSABLE_REMEDY,
                            field->name, negative);
    }
    if (negative > 0) {
        nn_note_warning(load->notes, load->path,
                        "column '%s' has %" PRIu64 " negative value%s, outside its training range; "
                        "treated as 0",
                        field->name, negative, plural(negative));
    }
    return NN_OK;
}

static int prepare_feature(const struct load *load, struct nn_dataset *data,
                           const struct field *field)
{
    float *values = dataset_floats(data) + field->at;

    if (field->column->offset != 0 && load->source->format != NN_TABLE) {
        return nn_load_fail(load,
                            "arrays are read as float32, which has too few digits for column "
                            "'%.60s'; pass a table",
                            field->name);
    }
    for (size_t row = 0; field->column->has_sentinel && row < data->count; row++) {
        if (values[row * data->inputs] != field->column->sentinel)
            continue;
        if (load->options->refuse_missing)
            return nn_load_fail(load, "%g in row %zu of column '%.60s' is a missing value",
                                (double)field->column->sentinel, row + 1, field->name);
        values[row * data->inputs] = NAN;
    }
    return NN_OK;
}

int nn_robust_take_logs(const struct load *load, struct nn_dataset *data)
{
    const struct nn_schema *schema = load->schema;
    struct layout layout;
    int err = open_layout(&layout, load, data);

    for (size_t i = 0; !err && i < layout.count; i++) {
        const struct field *field = &layout.fields[i];

        if (field->column->log_unit > 0)
            err = take_logs(load, field, dataset_floats(data) + field->at, (size_t)data->count,
                            data->inputs);
    }
    nn_layout_close(&layout);
    for (size_t i = 0; !err && i < data->targets; i++) {
        const struct field target = {.name = nn_names_at(&schema->answers, i),
                                     .column = nn_schema_answer(schema, i)};

        if (target.column && target.column->log_unit > 0)
            err = take_logs(load, &target, dataset_targets(data) + i, (size_t)data->count,
                            data->targets);
    }
    return err;
}

int nn_robust_prepare(const struct load *load, struct nn_dataset *data)
{
    const struct nn_schema *schema = load->schema;
    struct layout layout;

    if (dataset_make_writable(data, NN_F32))
        return file_fail(load->error, NN_ENOMEM, load->path,
                         "not enough memory to copy the samples for data.columns.encoding robust");
    int err = open_layout(&layout, load, data);
    for (size_t i = 0; !err && i < layout.count; i++)
        err = prepare_feature(load, data, &layout.fields[i]);
    nn_layout_close(&layout);
    if (!err)
        err = nn_robust_take_logs(load, data);
    data->element = NN_PACKED;
    data->expanded = schema->inputs;
    return err;
}

/* ---------- inputs ---------- */

/* Linear in the middle and logarithmic in the tails, with a continuous slope. */
static inline double compress(double z)
{
    if (fabs(z) <= LINEAR_SCALES)
        return z;
    return copysign(LINEAR_SCALES + elementary_log(fabs(z) - LINEAR_SCALES + 1), z);
}

static inline float scaled(const struct moments *moments, double value)
{
    return (float)compress(moments->deviation > 0 ? (value - moments->mean) / moments->deviation
                                                  : 0);
}

/* A binary search without branches, since those would be mispredicted. */
static size_t bins_below(const struct schema_column *column, double value)
{
    size_t done = 0;

    for (size_t left = column->knot_count; left > 1; left -= left / 2)
        done += value >= column->knots[done + left / 2] ? left / 2 : 0;
    return done;
}

/* The `done` bins below the value are 1, and the one that holds it is filled in proportion. */
static void put_bins(struct packer *packer, const struct schema_column *column, double value,
                     size_t done)
{
    const double *knots = column->knots;

    nn_packer_ones(packer, done);
    if (done + 1 < column->knot_count && value > knots[done]) {
        nn_packer_value(packer, (float)((value - knots[done]) / (knots[done + 1] - knots[done])));
        done++;
    }
    nn_packer_zeros(packer, column->bins - done);
}

static void put_number(struct packer *packer, const struct field *field, float cell)
{
    const struct moments *moments = field->moments;
    const double limited = nn_ranges_limit(field->column, (double)cell);
    const double value = isfinite(limited) ? limited : moments->mean;

    nn_packer_value(packer, scaled(moments, value));
    put_bins(packer, field->column, value, bins_below(field->column, value));
}

/* A site's fields were read with an earlier schema than the one that encodes them, so no field is
 * trusted to be in range. */
static size_t index_of(float field, size_t count)
{
    return field >= 0 && field < (float)count ? (size_t)field : count;
}

static void put_calendar(struct packer *packer, const float *fields)
{
    if (isnan(fields[0]) || !(fabsf(fields[FIELD_DAY]) < DAYS_MAX)) {
        nn_packer_zeros(packer, CALENDAR_INPUTS);
        return;
    }
    const struct calendar date = nn_date_calendar((int32_t)fields[FIELD_DAY]);

    nn_packer_one_hot(packer, (size_t)date.weekday, 7);
    nn_packer_one_hot(packer, (size_t)date.month - 1, 12);
    nn_packer_value(packer, (float)((date.day - 16) / 15.0));
}

static void put_clock(struct packer *packer, const float *fields)
{
    const size_t second = index_of(fields[FIELD_SECOND], DATE_DAY_SECONDS);
    double sine, cosine;

    if (isnan(fields[0]) || second == DATE_DAY_SECONDS) {
        nn_packer_zeros(packer, CLOCK_INPUTS);
        return;
    }
    elementary_sincos((double)second / DATE_DAY_SECONDS, &sine, &cosine);
    nn_packer_one_hot(packer, second / 3600, 24);
    nn_packer_value(packer, (float)sine);
    nn_packer_value(packer, (float)cosine);
}

/* A category is a text of one word. */
static void put_names(struct packer *packer, const struct schema_column *column,
                      const float *fields, size_t count)
{
    const size_t known = column->categories.count;
    size_t done = 0;

    for (size_t i = 0; i < count; i++) {
        const size_t idx = index_of(fields[i], known);

        if (idx == known || idx < done || (column->has_common && idx == column->common))
            break;
        nn_packer_zeros(packer, idx - done);
        if (column->word_scale > 0 && idx >= column->key_words)
            nn_packer_value(packer, (float)column->word_scale);
        else
            nn_packer_ones(packer, 1);
        done = idx + 1;
    }
    nn_packer_zeros(packer, (known > 0 ? known : 1) - done);
}

static void put_field(struct packer *packer, const struct layout *layout, const struct field *field,
                      const float *fields)
{
    const struct schema_column *column = field->column;

    if (field->moments)
        put_number(packer, field, fields[0]);
    else
        put_names(packer, column, fields, column->role == ROLE_TEXT ? layout->words : 1);
    if (column->has_calendar)
        put_calendar(packer, fields);
    if (column->has_clock)
        put_clock(packer, fields);
    if (column->mark_missing)
        nn_packer_value(packer, isnan(fields[0]) ? 1.0f : 0.0f);
}

/* The values of a field that only need scaling, as nearly all of a wide table do.  Looking them up
 * in the large columns of the schema would take longer than that. */
struct plain_range {
    double low, high;
    struct moments moments;
};

static struct plain_range plain_range_of(const struct field *field)
{
    const struct schema_column *column = field->column;
    const bool has_one_input =
        column->bins == 0 && !column->has_calendar && !column->has_clock && !column->mark_missing;

    if (field->moments && column->has_range && has_one_input)
        return (struct plain_range){column->low, column->high, *field->moments};
    return (struct plain_range){.low = HUGE_VAL, .high = -HUGE_VAL};
}

static inline void put_any(struct packer *packer, const struct layout *layout,
                           const struct field *field, const struct plain_range *range,
                           const float *fields)
{
    const double value = (double)fields[0];

    if (value >= range->low && value <= range->high)
        nn_packer_value(packer, scaled(&range->moments, value));
    else
        put_field(packer, layout, field, fields);
}

struct packing {
    const struct layout *layout;
    struct plain_range *ranges; /* (fields) */
    uint32_t *sample;           /* (inputs of the model): the words of one */
    struct buffer words;        /* of the samples so far, without padding */
    size_t *counts;             /* (samples): their words */
    struct nn_dataset packed;   /* only its size: `inputs` is the largest count */
};

/* Returns the number of words. */
static size_t put_sample(const struct packing *packing, const float *sample)
{
    const struct layout *layout = packing->layout;
    struct packer packer = {.words = packing->sample};

    for (size_t i = 0; i < layout->count; i++) {
        const struct field *field = &layout->fields[i];

        put_any(&packer, layout, field, &packing->ranges[i], sample + field->at);
    }
    nn_packer_end(&packer, 0);
    return packer.count;
}

static int put_samples(const struct load *load, const struct nn_dataset *data,
                       struct packing *packing)
{
    int err = NN_OK;

    for (size_t i = 0; i < packing->layout->count; i++)
        packing->ranges[i] = plain_range_of(&packing->layout->fields[i]);
    for (size_t row = 0; !err && row < data->count; row++) {
        const size_t count = put_sample(packing, dataset_floats(data) + row * data->inputs);

        packing->counts[row] = count;
        nn_buffer_add(&packing->words, packing->sample, count * sizeof *packing->sample);
        if (count > packing->packed.inputs)
            packing->packed.inputs = count;
        err = packing->words.failed ? load_no_memory(load)
                                    : nn_load_check_size(load, &packing->packed);
    }
    return err;
}

/* Pads the samples to one size, in place and so from the end, and gives them to the dataset. */
static int pad_samples(const struct load *load, struct nn_dataset *data, struct packing *packing)
{
    const size_t stride = packing->packed.inputs;
    const size_t len = (size_t)data->count * stride * sizeof(uint32_t);
    size_t unmoved = packing->words.len / sizeof(uint32_t);
    uint32_t *words = realloc(packing->words.bytes, len + 1);

    if (!words)
        return load_no_memory(load);
    packing->words = (struct buffer){.bytes = NULL};
    file_unload(&data->contents);
    for (size_t row = (size_t)data->count; row-- > 0;) {
        struct packer packer = {.words = words + row * stride, .count = packing->counts[row]};

        unmoved -= packer.count;
        memmove(packer.words, words + unmoved, packer.count * sizeof *words);
        nn_packer_end(&packer, stride);
    }
    data->values = (uint8_t *)words;
    data->contents = (struct file_bytes){.at = data->values, .len = len};
    data->inputs = stride;
    return NN_OK;
}

static int pack(const struct load *load, struct nn_dataset *data, const struct layout *layout)
{
    struct packing packing = {
        .layout = layout,
        .ranges = calloc(layout->count + 1, sizeof *packing.ranges),
        .sample = calloc(nn_schema_table_inputs(load->schema) + 1, sizeof *packing.sample),
        .counts = calloc((size_t)data->count + 1, sizeof *packing.counts),
        .packed = {.count = data->count, .inputs = 1, .element = NN_PACKED}};
    int err = packing.ranges && packing.sample && packing.counts ? put_samples(load, data, &packing)
                                                                 : load_no_memory(load);

    if (!err)
        err = pad_samples(load, data, &packing);
    nn_buffer_close(&packing.words);
    free(packing.counts);
    free(packing.sample);
    free(packing.ranges);
    return err;
}

/* The samples stay fields until their rows are read. */
static int keep_layout(const struct load *load, struct nn_dataset *data)
{
    struct layout layout;
    int err = open_layout(&layout, load, data);

    if (!err) {
        data->unencoded = nn_layout_copy(&layout);
        err = data->unencoded ? NN_OK : load_no_memory(load);
    }
    nn_layout_close(&layout);
    return err;
}

int nn_robust_encode(const struct load *load, struct nn_dataset *data)
{
    struct layout layout;

    if (load->contents && load->contents->is_read_by_rows &&
        data->expanded == nn_schema_table_inputs(load->schema))
        return keep_layout(load, data);
    /* Only packing tells whether the samples exceed the limit, unless their worst case is below. */
    const uint64_t words_max = nn_schema_table_inputs(load->schema) + 1;
    const bool may_exceed = data->count > FILE_EXPANDED_MAX / sizeof(uint32_t) / words_max;
    int err = open_layout(&layout, load, data);

    if (!err && (!load->options->is_trial || may_exceed))
        err = pack(load, data, &layout);
    nn_layout_close(&layout);
    return err;
}

/* ---------- encoding by rows ---------- */

enum { WINDOW_FIELDS = 64, LANES = 4 };

typedef float float_lanes __attribute__((vector_size(LANES * sizeof(float))));
typedef int32_t int_lanes __attribute__((vector_size(LANES * sizeof(int32_t))));

/* Fields that lie side by side in a sample, with their statistics arranged so that vectors run
 * along them.  A value is *ordinary* if it is a number that needs neither a limit nor compression.
 * Lanes after the last field, and those of other roles, have a range that holds no value. */
struct window {
    const struct field *fields;       /* (count) */
    size_t count, lanes;              /* the second is rounded up to whole vectors */
    size_t starts[WINDOW_FIELDS + 1]; /* of each field's inputs in a sample, and their end */
    float low[WINDOW_FIELDS], high[WINDOW_FIELDS];
    double mean[WINDOW_FIELDS], deviation[WINDOW_FIELDS];
    size_t knot_rows;
    float knots[NN_BINS_MAX][WINDOW_FIELDS]; /* without the first of each field; then infinity */
};

/* A float is at least `bound` exactly if it is at least the result. */
static float float_at_least(double bound)
{
    const float nearest = (float)bound;

    return (double)nearest < bound ? nextafterf(nearest, INFINITY) : nearest;
}

static bool is_scaled_number(const struct field *field)
{
    const struct schema_column *column = field->column;

    return column->role == ROLE_NUMBER && column->has_range && field->moments &&
           field->moments->deviation > 0 && !column->has_calendar && !column->has_clock;
}

/* `field` is NULL unless it is a scaled number. */
static void set_lane(struct window *window, size_t lane, const struct field *field)
{
    const size_t knot_count = field ? field->column->knot_count : 0;

    window->low[lane] = field ? float_at_least(field->column->low) : INFINITY;
    window->high[lane] = field ? -float_at_least(-field->column->high) : -INFINITY;
    window->mean[lane] = field ? field->moments->mean : 0;
    window->deviation[lane] = field ? field->moments->deviation : 1;
    for (size_t i = 1; i <= window->knot_rows; i++) {
        window->knots[i - 1][lane] =
            i < knot_count ? float_at_least(field->column->knots[i]) : INFINITY;
    }
}

/* Takes the fields from `first` on, whose inputs begin at `start`. */
static void set_window(struct window *window, const struct layout *layout, size_t first,
                       size_t start)
{
    const struct field *fields = layout->fields + first;
    size_t count = 0;

    window->knot_rows = 0;
    window->starts[0] = start;
    while (count < WINDOW_FIELDS && first + count < layout->count &&
           fields[count].at == fields[0].at + count) {
        const struct schema_column *column = fields[count].column;

        if (column->bins > window->knot_rows)
            window->knot_rows = column->bins;
        window->starts[count + 1] = window->starts[count] + nn_schema_robust_width(column);
        count++;
    }
    window->fields = fields;
    window->count = count;
    window->lanes = (count + LANES - 1) / LANES * LANES;
    for (size_t i = 0; i < window->lanes; i++)
        set_lane(window, i, i < count && is_scaled_number(&fields[i]) ? &fields[i] : NULL);
}

/* The fields of one sample in a window. */
struct window_row {
    float values[WINDOW_FIELDS];  /* NaN unless it is ordinary */
    float inputs[WINDOW_FIELDS];  /* what `scaled` gives for the ordinary values */
    int32_t below[WINDOW_FIELDS]; /* what bins_below gives for them */
};

/* Returns whether all values are ordinary.  The compiler vectorizes this. */
static bool scale_ordinary(const struct window *window, const float *fields,
                           struct window_row *restrict row)
{
    uint32_t ordinary_count = 0;

    for (size_t i = 0; i < window->count; i++) {
        const float value = fields[i];
        const float z = (float)(((double)value - window->mean[i]) / window->deviation[i]);
        /* The limit is excluded, because rounding may have brought a larger z down to it. */
        const bool is_ordinary =
            (value >= window->low[i]) & (value <= window->high[i]) & (fabsf(z) < LINEAR_SCALES);

        row->values[i] = is_ordinary ? value : NAN;
        row->inputs[i] = z + 0.0f; /* a sample has no -0 */
        ordinary_count += is_ordinary;
    }
    return ordinary_count == window->count;
}

static void count_bins_below(const struct window *window, struct window_row *row)
{
    for (size_t i = 0; i < window->lanes; i += LANES) {
        float_lanes values, knots;
        int_lanes below = {0};

        memcpy(&values, row->values + i, sizeof values);
        for (size_t k = 0; k < window->knot_rows; k++) {
            memcpy(&knots, &window->knots[k][i], sizeof knots);
            below -= values >= knots; /* true is -1 */
        }
        memcpy(row->below + i, &below, sizeof below);
    }
}

/* Writes the window's part of `count` samples into `out`, which is zeroed.  Inlining everything
 * keeps the packers in registers. */
__attribute__((flatten)) static void encode_window(const struct nn_dataset *data,
                                                   const struct window *window,
                                                   const float *samples, size_t count, float *out)
{
    const bool has_bins = window->knot_rows > 0;
    const bool has_one_input_each =
        window->starts[window->count] - window->starts[0] == window->count;
    struct window_row row = {.values = {0}};

    for (size_t idx = 0; idx < count; idx++) {
        const float *fields = samples + idx * data->inputs + window->fields[0].at;
        float *sample = out + idx * data->expanded, *end = sample + data->expanded;

        if (scale_ordinary(window, fields, &row) && has_one_input_each) {
            memcpy(sample + window->starts[0], row.inputs, window->count * sizeof *sample);
            continue;
        }
        if (has_bins)
            count_bins_below(window, &row);
        for (size_t i = 0; i < window->count; i++) {
            float *to = sample + window->starts[i];

            if (isnan(row.values[i])) {
                put_field(&(struct packer){.values = to, .end = end}, data->unencoded,
                          &window->fields[i], fields + i);
                continue;
            }
            *to = row.inputs[i];
            if (has_bins) {
                put_bins(&(struct packer){.values = to + 1, .end = end}, window->fields[i].column,
                         (double)row.values[i], (size_t)row.below[i]);
            }
        }
    }
}

void nn_robust_encode_rows(const struct nn_dataset *data, uint64_t first, size_t count, float *out)
{
    const float *samples = dataset_floats(data) + first * data->inputs;
    struct window window;
    size_t done = 0; /* inputs of each sample */

    memset(out, 0, count * data->expanded * sizeof *out);
    for (size_t i = 0; i < data->unencoded->count; i += window.count) {
        set_window(&window, data->unencoded, i, done);
        done = window.starts[window.count];
        assert(done <= data->expanded);
        encode_window(data, &window, samples, count, out);
    }
    assert(done == data->expanded);
}
