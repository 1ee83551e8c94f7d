/* SPDX-License-Identifier: MIT */
#include "ranges.h"

#include "../data/layout.h"
#include "../data/unusable.h"
#include "../text/date.h"

#include <math.h>
#include <stdio.h>
#include <stdlib.h>

enum {
    DISTANT_SPANS = 10,
    YEAR_MIN = 1900,
    YEAR_MAX = 2100,
    FAR_DEVIATIONS = 50, /* for a schema without ranges, such as a federated run's */
    COLUMNS_SHOWN = 5,
    VALUE_TEXT_MAX = 48,
    FINDING_TEXT_MAX = 384
};

static const double margin_spans = 0.5;
static const double log_tolerance = 1e-4; /* a logarithm has rounded the values */

/* Later values of a counter may lie so far outside.  A larger unit lies further away, or else it
 * spreads the values over more than the training range. */
static const double unusable_spans = 1;

/* How many times smaller than is typical the values in a smaller unit are. */
static const double smaller_below_range = 5;

/* The robust encoding keeps only a column's median and quartiles, so these limits are wide. */
static const double standardized_center_max = 0.5;
static const double standardized_scale_min = 0.5, standardized_scale_max = 1.5;

/* The robust encoding reports such columns itself, and gives them no effect. */
static void warn_of_constants(const struct load *load, const struct layout *layout)
{
    struct names constant = {.count = 0};
    char shown[NAMES_SHOWN_MAX];

    for (size_t i = 0; i < layout->count; i++) {
        const struct schema_column *column = layout->fields[i].column;

        if (column->has_range && column->low == column->high)
            nn_names_add(&constant, layout->fields[i].name);
    }
    if (constant.count > 0) {
        nn_note_warning(load->notes, load->path,
                        "constant in training, so that other values will distort predictions: %s "
                        "(see data.columns.drop and data.columns.encoding)",
                        nn_names_show(&constant, shown));
    }
    nn_names_close(&constant);
}

/* Both are (inputs).  NaN counts for neither. */
static void find_extremes(const struct nn_dataset *data, float *restrict low, float *restrict high)
{
    const size_t inputs = data->inputs;

    for (size_t i = 0; i < inputs; i++) {
        low[i] = INFINITY;
        high[i] = -INFINITY;
    }
    for (size_t row = 0; row < data->count; row++) {
        const float *sample = dataset_floats(data) + row * inputs;

        for (size_t i = 0; i < inputs; i++) {
            low[i] = sample[i] < low[i] ? sample[i] : low[i];
            high[i] = sample[i] > high[i] ? sample[i] : high[i];
        }
    }
}

static int set_ranges(const struct layout *layout, const struct nn_dataset *data)
{
    float *lows = calloc(2 * data->inputs, sizeof *lows);

    if (!lows)
        return NN_ENOMEM;
    float *highs = lows + data->inputs;
    find_extremes(data, lows, highs);
    for (size_t i = 0; i < layout->count; i++) {
        struct schema_column *column = layout->fields[i].column;
        const size_t at = layout->fields[i].at;

        if (schema_is_numeric(column) && lows[at] <= highs[at]) {
            column->has_range = true;
            column->low = (double)lows[at];
            column->high = (double)highs[at];
        }
    }
    free(lows);
    return NN_OK;
}

int nn_ranges_fit(const struct load *load, const struct nn_dataset *data)
{
    struct layout layout;

    if (!load_has_ranges(load))
        return NN_OK;
    int err = nn_layout_open(&layout, load->fit, data->inputs);
    if (!err)
        err = set_ranges(&layout, data);
    for (size_t i = 0; !err && load->fit->is_robust && i < layout.count; i++)
        layout.fields[i].column->limits_distant = !load->options->ignores_distant;
    if (!err && !load->fit->is_robust && data->count > 1)
        warn_of_constants(load, &layout);
    nn_layout_close(&layout);
    return err ? load_no_memory(load) : NN_OK;
}

static bool is_outside(const struct schema_column *column, double value, double spans)
{
    const double margin = spans * (column->high - column->low);

    return value < column->low - margin || value > column->high + margin;
}

/* As the file wrote them, since a logarithm would hide a factor.  A federated model and one from
 * before 0.11.0 know only the range of the rows that they learned from. */
static struct extent extent_of(const struct schema_column *column)
{
    return column->has_extent ? column->extent
                              : (struct extent){.low = nn_schema_undo_log(column, column->low),
                                                .high = nn_schema_undo_log(column, column->high)};
}

/* By how many widths of the training table a value lies outside it.  0 for a constant column. */
static double spans_outside(const struct schema_column *column, double value)
{
    if (!column->has_range || !is_outside(column, value, 0))
        return 0;
    const struct extent extent = extent_of(column);
    const double written = nn_schema_undo_log(column, value), span = extent.high - extent.low;

    return span > 0 ? fmax(extent.low - written, written - extent.high) / span : 0;
}

static bool is_far(const struct field *field, double value)
{
    if (field->column->has_range)
        return is_outside(field->column, value, margin_spans) ||
               spans_outside(field->column, value) > unusable_spans;
    return field->moments && field->moments->deviation > 0 &&
           fabs(value - field->moments->mean) > FAR_DEVIATIONS * field->moments->deviation;
}

static bool is_year(double value)
{
    return value >= YEAR_MIN && value <= YEAR_MAX && value <= floor(value);
}

/* By the user.  Its raw values may lie just beyond its range, as lengths of 4 to 8 cm do. */
static bool was_standardized(const struct field *field)
{
    const struct moments *moments = field->moments;

    return moments && field->column->low < 0 && fabs(moments->mean) < standardized_center_max &&
           moments->deviation > standardized_scale_min &&
           moments->deviation < standardized_scale_max;
}

/* For a value that is far outside.  Later dates and years are what a forecast is for.
 * is_spread: the column's values differ by more than they did in training. */
static bool is_unusable(const struct field *field, double value, bool is_spread)
{
    const struct schema_column *column = field->column;

    if (column->role == ROLE_DATE)
        return false;
    if (!column->has_range)
        return true;
    if (is_year(column->low) && is_year(column->high) && is_year(value))
        return false;
    const struct extent extent = extent_of(column);
    const double spans = column->drifts                         ? DISTANT_SPANS
                         : is_spread || was_standardized(field) ? margin_spans
                                                                : unusable_spans;
    return extent.low == extent.high || spans_outside(column, value) > spans;
}

/* Such as a pixel at the edge of an image.  Its range says little about the next value. */
static bool is_mostly_zero(const struct field *field)
{
    const struct moments *moments = field->moments;

    return field->column->low == 0 && (!moments || moments->mean < moments->deviation / 2);
}

/* As the file would write it. */
static const char *show(const struct schema_column *column, double value, char out[VALUE_TEXT_MAX])
{
    enum { DAYS_MAX = 500000 }; /* a saved range may hold anything */

    if (column->is_elapsed) {
        snprintf(out, VALUE_TEXT_MAX, "%.3g days", value);
    } else if (column->has_calendar && fabs(value) < DAYS_MAX) {
        const struct calendar date = nn_date_calendar((int32_t)floor(value));

        snprintf(out, VALUE_TEXT_MAX, "%d-%02d-%02d", date.year, date.month, date.day);
    } else if (column->has_clock) {
        snprintf(out, VALUE_TEXT_MAX, "%.3g h", 24 * value);
    } else {
        snprintf(out, VALUE_TEXT_MAX, "%g", nn_schema_undo_log(column, value));
    }
    return out;
}

/* What is wrong with the values of one column. */
struct findings {
    uint64_t missing, zeros, far;
    uint64_t unusable; /* they are among the far values */
    double spans;      /* by which they lie outside the training range together */
    size_t row;        /* of the first far value */
    double value;
    bool is_spread; /* as for is_unusable */
};

static void count_value(struct findings *found, const struct field *field, size_t row, double value)
{
    if (isnan(value)) {
        found->missing++;
    } else if (is_far(field, value)) {
        if (is_unusable(field, value, found->is_spread)) {
            found->unusable++;
            found->spans += spans_outside(field->column, value);
        }
        if (found->far++ == 0) {
            found->row = row;
            found->value = value;
        }
    } else if (value == 0) {
        found->zeros++;
    }
}

/* Fewer values than usual suffice if they lie that much further outside.  Zeros are the same in any
 * unit, so they do not speak against a different one, unless the column has little else. */
static bool has_other_unit(const struct load *load, const struct field *field,
                           const struct findings *found, uint64_t present)
{
    const uint64_t others = present - found->zeros;
    const bool continues = field->column->drifts && 10 * found->unusable < 9 * others;
    const bool are_many = found->unusable >= UNUSABLE_VALUES_MIN && found->unusable > others / 3;
    const bool are_distant = field->column->has_extent && found->spans >= DISTANT_SPANS &&
                             found->unusable > others / 2 && !is_mostly_zero(field);

    return (are_many || are_distant) && !continues && found->unusable > present / 10 &&
           unusable_is_checked(load);
}

static bool has_no_effect(const struct load *load, const struct field *field)
{
    if (field->column->role == ROLE_CATEGORY)
        return field->column->categories.count < 2;
    return load->schema->is_robust && field->moments && field->moments->deviation == 0;
}

static const char *describe(const struct field *field, const struct findings *found,
                            char out[FINDING_TEXT_MAX])
{
    const struct schema_column *column = field->column;
    char range[3 * VALUE_TEXT_MAX], low[VALUE_TEXT_MAX], high[VALUE_TEXT_MAX];

    if (column->has_range)
        snprintf(range, sizeof range, "%s to %s", show(column, column->low, low),
                 show(column, column->high, high));
    else if (field->moments)
        snprintf(range, sizeof range, "around %s", show(column, field->moments->mean, low));
    snprintf(out, FINDING_TEXT_MAX,
             "column '%.60s' has %" PRIu64 " value%s far outside its training range (%s), such as "
             "%s in row %zu",
             field->name, found->far, plural(found->far), range, show(column, found->value, low),
             found->row + 1);
    return out;
}

static int refuse_unusable(const struct load *load, const struct field *field,
                           const struct findings *found, uint64_t rows)
{
    char text[FINDING_TEXT_MAX];

    if (!has_no_effect(load, field) && has_other_unit(load, field, found, rows - found->missing)) {
        return nn_load_fail(load, "%s; %s" UNUSABLE_REMEDY, describe(field, found, text),
                            was_standardized(field) ? "scale it as in training"
                                                    : "write it in the unit of the training data");
    }
    return NN_OK;
}

/* A few rows are too few to condemn one column, but not all columns together, as when the user has
 * forgotten to scale them. */
static int refuse_unusable_rows(const struct load *load, const struct layout *layout,
                                const struct findings *found, uint64_t rows)
{
    char text[FINDING_TEXT_MAX];
    uint64_t unusable = 0, present = 0;
    size_t example = 0;

    for (size_t i = 0; i < layout->count; i++) {
        if (has_no_effect(load, &layout->fields[i]))
            continue;
        if (unusable == 0)
            example = i;
        unusable += found[i].unusable;
        present += rows - found[i].missing;
    }
    if (!unusable_is_refused(load, unusable, present))
        return NN_OK;
    return nn_load_fail(load, "%s, like most of the table; scale it as in training" UNUSABLE_REMEDY,
                        describe(&layout->fields[example], &found[example], text));
}

static void warn_of_all(const struct load *load, const struct layout *layout,
                        const struct findings *found)
{
    char text[FINDING_TEXT_MAX];
    size_t columns = 0;

    for (size_t i = 0; i < layout->count; i++) {
        const struct field *field = &layout->fields[i];

        if (found[i].far > 0 && ++columns <= COLUMNS_SHOWN) {
            nn_note_warning(load->notes, load->path, "%s; %s", describe(field, &found[i], text),
                            has_no_effect(load, field) ? "the column has no effect"
                                                       : "such predictions are unreliable");
        }
    }
    if (columns > COLUMNS_SHOWN)
        nn_note_warning(load->notes, load->path,
                        "%zu columns in all have values far outside their training range", columns);
}

/* The size of a typical training value, as the file wrote it. */
static double typical_size(const struct field *field)
{
    const struct moments *moments = field->moments;
    const bool is_centered = field->column->low < 0 || moments->mean == 0;

    return nn_schema_undo_log(field->column,
                              fmax(fabs(moments->mean), is_centered ? moments->deviation : 0));
}

static bool has_fractions(const struct field *field, const struct nn_dataset *data)
{
    const float *values = dataset_floats(data) + field->at;

    for (size_t row = 0; row < data->count; row++) {
        const double value = nn_schema_undo_log(field->column, (double)values[row * data->inputs]);

        if (fabs(value - round(value)) > log_tolerance * fabs(value))
            return true;
    }
    return false;
}

/* Training had few values of a smaller size than this, apart from 0.  Whole numbers within its
 * range are no sign of a division. */
static double small_limit(const struct field *field, bool is_divided)
{
    const struct schema_column *column = field->column;
    const struct extent extent = extent_of(column);
    const double nearest = fmax(extent.low, -extent.high);

    if (!column->has_extent)
        return fmin(nearest, typical_size(field) / smaller_below_range);
    return is_divided ? extent.small : fmin(nearest, extent.small);
}

/* A smaller unit moves values towards 0, which is seldom far outside the range.  low and high are
 * the column's extremes in this data. */
static int check_smaller_unit(const struct load *load, const struct field *field,
                              const struct nn_dataset *data, double low, double high)
{
    const struct schema_column *column = field->column;
    const float *values = dataset_floats(data) + field->at;
    uint64_t present = 0, small = 0;
    char first[VALUE_TEXT_MAX], last[VALUE_TEXT_MAX];

    if (column->role != ROLE_NUMBER || !column->has_range || column->offset != 0 ||
        !field->moments || has_no_effect(load, field) || low >= high ||
        nn_schema_undo_log(column, fmax(high, -low)) >= typical_size(field))
        return NN_OK;
    const double limit = (1 - log_tolerance) * small_limit(field, has_fractions(field, data));
    for (size_t row = 0; row < data->count; row++) {
        const double size = fabs(nn_schema_undo_log(column, (double)values[row * data->inputs]));

        present += size > 0;
        small += size > 0 && size < limit;
    }
    if (small < UNUSABLE_VALUES_MIN || 10 * small < 9 * present ||
        small <= column->extent.small_count)
        return NN_OK;
    return nn_unusable_report(load, true,
                              "column '%.60s' has values from %s to %s, where %g was typical in "
                              "training; write it in the unit of the training data",
                              field->name, show(column, low, first), show(column, high, last),
                              typical_size(field));
}

/* Most tables have nothing to find, and this sees that much faster than looking at each value. */
static bool is_ordinary(const struct layout *layout, const struct nn_dataset *data,
                        const float *lows, const float *highs)
{
    size_t ordinary = 0;

    if (!nn_all_finite(dataset_floats(data), data->count * data->inputs))
        return false;
    for (const struct field *field = layout->fields; field < layout->fields + layout->count;
         field++)
        ordinary +=
            !is_far(field, (double)lows[field->at]) && !is_far(field, (double)highs[field->at]);
    return ordinary == layout->count;
}

static int check_columns(const struct load *load, const struct layout *layout,
                         const struct nn_dataset *data, const float *lows, const float *highs)
{
    struct findings *found = calloc(layout->count + 1, sizeof *found);
    int err = NN_OK;

    if (!found)
        return load_no_memory(load);
    for (size_t i = 0; i < layout->count; i++) {
        const struct schema_column *column = layout->fields[i].column;
        const size_t at = layout->fields[i].at;

        found[i].is_spread = nn_schema_undo_log(column, (double)highs[at]) -
                                 nn_schema_undo_log(column, (double)lows[at]) >
                             extent_of(column).high - extent_of(column).low;
    }
    for (size_t row = 0; row < data->count; row++) {
        const float *sample = dataset_floats(data) + row * data->inputs;

        for (size_t i = 0; i < layout->count; i++)
            count_value(&found[i], &layout->fields[i], row, (double)sample[layout->fields[i].at]);
    }
    for (size_t i = 0; !err && i < layout->count; i++)
        err = refuse_unusable(load, &layout->fields[i], &found[i], data->count);
    if (!err)
        err = refuse_unusable_rows(load, layout, found, data->count);
    if (!err)
        warn_of_all(load, layout, found);
    free(found);
    return err;
}

static int check_values(const struct load *load, const struct layout *layout,
                        const struct nn_dataset *data)
{
    const bool shows_units = data->count >= UNUSABLE_VALUES_MIN;
    float *lows = calloc(2 * data->inputs, sizeof *lows);

    if (!lows)
        return load_no_memory(load);
    float *highs = lows + data->inputs;
    find_extremes(data, lows, highs);
    int err = is_ordinary(layout, data, lows, highs)
                  ? NN_OK
                  : check_columns(load, layout, data, lows, highs);
    for (size_t i = 0; !err && shows_units && i < layout->count; i++) {
        const struct field *field = &layout->fields[i];

        err = check_smaller_unit(load, field, data, (double)lows[field->at],
                                 (double)highs[field->at]);
    }
    free(lows);
    return err;
}

int nn_ranges_check(const struct load *load, const struct nn_dataset *data)
{
    struct layout layout;

    if (!load_has_ranges(load) || !(load->notes || unusable_is_checked(load)))
        return NN_OK;
    int err = nn_layout_open(&layout, load->schema, data->inputs);
    if (err == NN_EINVAL)
        err = NN_OK; /* scaling refuses samples of the wrong size */
    else if (err)
        err = load_no_memory(load);
    else
        err = check_values(load, &layout, data);
    nn_layout_close(&layout);
    return err;
}

/* Pixels that were scaled already are negative, or have fractions and stay below 1. */
static bool has_range_of_bytes(const struct nn_dataset *data)
{
    bool has_fraction = false, exceeds_one = false;

    for (size_t i = 0; i < data->count * data->inputs; i++) {
        const float value = dataset_floats(data)[i];

        if (value < 0 || value > UINT8_MAX)
            return false;
        has_fraction |= value > 0 && value < 1;
        exceeds_one |= value > 1;
    }
    return exceeds_one || !has_fraction;
}

int nn_ranges_check_type(const struct load *load, const struct nn_dataset *data, bool is_bytes)
{
    const char *problem =
        is_bytes ? "its values are uint8, but those of the training data were not; save them as "
                   "float32 in the range of the training data"
                 : "its values do not run from 0 to 255, but those of the training data were "
                   "uint8; save them as uint8";
    const double scale = load->options->scale;
    const bool is_scaled_as_bytes = scale * INT8_MAX <= 1; /* to 0..1, or to -1..1 */
    const bool fits = scale > 0 && (is_bytes ? is_scaled_as_bytes || load_has_ranges(load)
                                             : has_range_of_bytes(data));

    return fits ? NN_OK : nn_unusable_report(load, true, "%s", problem);
}

double nn_ranges_limit(const struct schema_column *column, double value)
{
    const double margin = margin_spans * (column->high - column->low);

    if (!column->has_range || !is_outside(column, value, margin_spans))
        return value;
    if (!column->limits_distant && column->role != ROLE_DATE &&
        is_outside(column, value, DISTANT_SPANS))
        return (double)NAN;
    return value < column->low ? column->low - margin : column->high + margin;
}
