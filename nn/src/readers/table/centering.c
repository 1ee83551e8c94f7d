/* SPDX-License-Identifier: MIT */
#include "centering.h"

#include <float.h>
#include <math.h>

/* The width of a column's range, in steps from one float to the next. */
enum { STEPS_ENOUGH = 1024, STEPS_HOPELESS = 8 };

/* Below this share of their size, differences come from the rounding errors of doubles. */
static const double noise = 1024 * DBL_EPSILON;

struct range {
    double low, high;
};

static bool is_narrow(struct range range, double steps)
{
    return range.high - range.low < steps * (double)FLT_EPSILON * fabs(range.low);
}

static void widen(struct range *range, double value)
{
    range->low = value < range->low ? value : range->low;
    range->high = value > range->high ? value : range->high;
}

/* Most columns are decided by their first rows. */
bool nn_centering_is_narrow(const struct frame *frame, size_t idx)
{
    struct range range = {HUGE_VAL, -HUGE_VAL};

    for (size_t row = 0; row < frame->rows; row++) {
        widen(&range, (double)frame->cells[row * frame->width + idx]);
        if (range.low <= range.high && !is_narrow(range, STEPS_ENOUGH))
            return false;
    }
    return range.low <= range.high;
}

/* Sets *out only if a float would round one of the numbers, after the offset is subtracted. */
static int measure_rounded(const struct frame *frame, size_t idx, double offset, struct range *out)
{
    struct frame_walk walk = nn_frame_walk(frame);
    struct range range = {HUGE_VAL, -HUGE_VAL};
    bool is_rounded = false;

    while (nn_frame_step(&walk)) {
        const float cell = frame->cells[walk.row * frame->width + idx];

        if (isnan(cell))
            continue;
        const double value = nn_frame_number(frame, &walk.record, idx);
        widen(&range, value);
        is_rounded |= value - offset != (double)cell;
    }
    if (is_rounded)
        *out = range;
    return nn_frame_end(&walk);
}

static bool may_have_offset(const struct load *load, const struct schema_column *column)
{
    return load->schema->is_robust && column && column->role != ROLE_ANSWER &&
           !column->has_sentinel && column->log_unit == 0;
}

int nn_centering_fit(struct schema_column *fitted, struct frame *frame, size_t idx)
{
    const struct load *load = frame->load;
    const struct frame_column *column = &frame->columns[idx];
    struct range range = {0, 0};

    if (load->options->csv.is_unchecked || column->type != COLUMN_NUMBER || !column->is_rounded ||
        !nn_centering_is_narrow(frame, idx))
        return NN_OK;
    const int err = measure_rounded(frame, idx, 0, &range);
    if (err || range.high - range.low <= noise * fabs(range.low))
        return err;
    if (may_have_offset(load, fitted)) {
        fitted->offset = range.low;
        return nn_centering_apply(fitted, frame, idx);
    }
    if (!is_narrow(range, STEPS_HOPELESS))
        return NN_OK;
    return nn_load_fail(load,
                        "the numbers in column '%.60s' (%.15g to %.15g) differ too little for "
                        "float32; subtract %.15g from them%s",
                        nn_frame_name(frame, idx), range.low, range.high, range.low,
                        column->is_answer || load->fit->is_robust
                            ? ""
                            : ", or set data.columns.encoding to robust");
}

int nn_centering_apply(const struct schema_column *trained, struct frame *frame, size_t idx)
{
    struct frame_walk walk = nn_frame_walk(frame);

    if (trained->offset == 0)
        return NN_OK;
    while (nn_frame_step(&walk)) {
        float *cell = &frame->cells[walk.row * frame->width + idx];

        if (!isnan(*cell))
            *cell = (float)(nn_frame_number(frame, &walk.record, idx) - trained->offset);
    }
    return nn_frame_end(&walk);
}

int nn_centering_check(const struct schema_column *trained, const struct frame *frame, size_t idx)
{
    const struct load *load = frame->load;
    const struct frame_column *column = &frame->columns[idx];
    const double offset = trained ? trained->offset : 0;
    const bool is_centered_if_pooled = may_have_offset(load, trained);
    struct range range = {0, 0};

    if (load->options->csv.is_unchecked || column->type != COLUMN_NUMBER ||
        (!column->is_rounded && offset == 0) || !nn_centering_is_narrow(frame, idx))
        return NN_OK;
    const int err = measure_rounded(frame, idx, offset, &range);
    const struct range shifted = {range.low - offset, range.high - offset};

    if (err || range.high - range.low <= noise * fabs(range.low) ||
        !(is_centered_if_pooled || is_narrow(shifted, STEPS_HOPELESS)))
        return err;
    return nn_load_fail(
        load,
        "the numbers in column '%.60s' (%.15g to %.15g) differ too little for "
        "float32; %s, unless those of other sites lie far away (then set data.csv.check to false)",
        nn_frame_name(frame, idx), range.low, range.high,
        is_centered_if_pooled ? "the run's template needs two numbers like these"
                              : "all sites must subtract the same number from them");
}
