/* SPDX-License-Identifier: MIT */
#include "extent.h"

#include <float.h>
#include <math.h>
#include <stdlib.h>
#include <string.h>

enum { DRIFT_ONE_IN = 4 };

/* How many times smaller than is usual the values in a smaller unit are.  It takes more if the
 * table has such values too, and a column that falls may go on falling. */
static const double smaller_than_all = 3, smaller_than_most = 8, smaller_than_falling = 10;

struct bounds {
    float low, high;
    float least; /* the smallest size but 0 */
};

struct tally {
    struct bounds all, early;     /* early: in the first half of the rows of each class */
    uint64_t sizes, exponents;    /* the values but 0, and the sum of their biased exponents */
    uint64_t late, moved, fallen; /* values in the second half; outside `early`; below its sizes */
};

static float value_at(const struct frame *frame, const struct feature *feature, size_t row)
{
    const float value = frame->cells[row * frame->width + feature->column];

    return feature->trained->has_sentinel && value == feature->trained->sentinel ? NAN : value;
}

static void add_value(struct tally *tally, float value, bool is_late)
{
    const float size = fabsf(value);
    uint32_t bits;

    memcpy(&bits, &size, sizeof bits);
    tally->all.low = value < tally->all.low ? value : tally->all.low;
    tally->all.high = value > tally->all.high ? value : tally->all.high;
    if (size > 0) {
        tally->all.least = size < tally->all.least ? size : tally->all.least;
        tally->sizes++;
        tally->exponents += bits >> (FLT_MANT_DIG - 1);
    }
    if (is_late && !isnan(value)) {
        tally->late++;
        tally->moved += value < tally->early.low || value > tally->early.high;
        tally->fallen += size > 0 && size < tally->early.least;
    }
}

static bool drifts(const struct tally *tally)
{
    return DRIFT_ONE_IN * tally->moved > tally->late;
}

/* The usual size is about 0.7 times the geometric mean, and the same on every platform. */
static double small_limit(const struct tally *tally)
{
    if (tally->sizes == 0)
        return 0;
    const double least = (double)tally->all.least;
    const double fraction = (double)(tally->exponents % tally->sizes) / (double)tally->sizes;
    const double usual =
        ldexp(1 + fraction, (int)(tally->exponents / tally->sizes) - (FLT_MAX_EXP - 1));

    if (DRIFT_ONE_IN * tally->fallen > tally->late)
        return least / smaller_than_falling;
    return fmax(drifts(tally) ? 0 : fmin(least, usual / smaller_than_all),
                usual / smaller_than_most);
}

static void store(struct schema_column *fitted, const struct tally *tally)
{
    fitted->drifts = drifts(tally);
    fitted->has_extent = fitted->role == ROLE_NUMBER && tally->all.low <= tally->all.high;
    if (fitted->has_extent) {
        fitted->extent = (struct extent){.low = (double)tally->all.low,
                                         .high = (double)tally->all.high,
                                         .small = small_limit(tally)};
    }
}

/* Which rows are in the second half of their class, so that a table that is sorted by its label
 * does not seem to drift.  Rows without a label are one class.  NULL: out of memory. */
static bool *find_late_rows(const struct frame *frame, const struct selection *selection)
{
    const bool has_labels = frame->load->source->answers == NN_LABELS;
    const size_t label = has_labels ? selection->answers[0] : 0;
    const size_t classes = has_labels ? frame->columns[label].values.count : 0;
    int64_t *ahead = calloc(classes + 1, sizeof *ahead); /* rows to come, minus rows passed */
    bool *is_late = ahead ? calloc(frame->rows + 1, sizeof *is_late) : NULL;

    for (int pass = 0; is_late && pass < 2; pass++) {
        for (size_t row = 0; row < frame->rows; row++) {
            const float code = frame->cells[row * frame->width + label];
            int64_t *own = &ahead[classes == 0 || isnan(code) ? classes : (size_t)code];

            is_late[row] = *own <= 0;
            *own += pass == 0 ? 1 : -2;
        }
    }
    free(ahead);
    return is_late;
}

int nn_extent_fit(const struct frame *frame, const struct selection *selection)
{
    const size_t count = selection->feature_count;
    const struct feature *features = selection->features;
    struct schema_column *fitted = frame->load->fit->columns;
    bool *is_late = find_late_rows(frame, selection);
    struct tally *tallies = is_late ? calloc(count + 1, sizeof *tallies) : NULL;

    if (!tallies) {
        free(is_late);
        return load_no_memory(frame->load);
    }
    for (size_t i = 0; i < count; i++)
        tallies[i].all = (struct bounds){INFINITY, -INFINITY, INFINITY};
    for (int half = 0; half < 2; half++) {
        for (size_t i = 0; i < count; i++)
            tallies[i].early = tallies[i].all;
        for (size_t row = 0; row < frame->rows; row++) {
            for (size_t i = 0; is_late[row] == half && i < count; i++)
                add_value(&tallies[i], value_at(frame, &features[i], row), is_late[row]);
        }
    }
    free(is_late);
    for (size_t i = 0; i < count; i++) {
        if (frame->columns[features[i].column].type != COLUMN_SKIPPED)
            store(&fitted[features[i].column], &tallies[i]);
    }
    free(tallies);
    for (size_t row = 0; row < frame->rows; row++) {
        for (size_t i = 0; i < count; i++) {
            struct extent *extent = &fitted[features[i].column].extent;
            const double size = fabs((double)value_at(frame, &features[i], row));

            extent->small_count += size > 0 && size < extent->small;
        }
    }
    return NN_OK;
}
