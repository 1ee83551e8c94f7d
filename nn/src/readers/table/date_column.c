/* SPDX-License-Identifier: MIT */
#include "date_column.h"

#include "../text/date.h"

#include <string.h>

enum { MONTHS = 12 };

struct span {
    uint64_t count;
    int32_t low, high;
};

/* What the column holds if it is read in one order. */
struct reading {
    uint64_t dates;         /* cells that are valid */
    struct span ordered;    /* the days of those that depend on the order */
    struct span year_first; /* their days as yy-mm-dd */
    uint32_t days;          /* a bit for each day of the month among them */
    bool can_swap;          /* the day and month of one of them differ */
    bool has_inner_day;     /* one of them is neither the first nor the last of its month */
    unsigned spelling;
    bool has_day, has_time, has_points, has_several_names;
    struct span zones, month_zones[MONTHS];
    char zone_name[DATE_ZONE_NAME_MAX];
};

static void widen(struct span *span, int32_t value)
{
    if (span->count == 0 || value < span->low)
        span->low = value;
    if (span->count++ == 0 || value > span->high)
        span->high = value;
}

static int32_t length_of(struct span span)
{
    return span.high - span.low;
}

static void add_zone(struct reading *reading, const struct date *date)
{
    if (date->has_zone)
        widen(&reading->zones, date->zone);
    if (date->has_zone && date->has_day)
        widen(&reading->month_zones[nn_date_calendar(date->day).month - 1], date->zone);
    if (!date->zone_name[0])
        return;
    if (!reading->zone_name[0])
        memcpy(reading->zone_name, date->zone_name, sizeof reading->zone_name);
    reading->has_several_names |= !nn_date_is_same_zone(reading->zone_name, date->zone_name);
}

static void add_cell(struct reading *reading, struct cell cell, bool day_first, bool counts_ms)
{
    struct date date;

    if (!(counts_ms && nn_date_parse_ms(cell, &date)) && !nn_date_parse(cell, day_first, &date))
        return;
    reading->dates++;
    reading->has_day |= date.has_day;
    reading->has_time |= date.second > 0 || !date.has_day;
    add_zone(reading, &date);
    if (!date.needs_order)
        return;
    widen(&reading->ordered, date.day);
    if (date.year_first_day != 0)
        widen(&reading->year_first, date.year_first_day);
    reading->spelling |= date.spelling;
    const int day = nn_date_calendar(date.day).day;
    reading->days |= UINT32_C(1) << day;
    reading->can_swap = reading->can_swap || day != nn_date_calendar(date.day).month;
    if (!reading->has_inner_day && day != 1)
        reading->has_inner_day = nn_date_calendar(date.day + 1).day != 1;
    reading->has_points |= cell.len > 2 && (cell.at[1] == '.' || cell.at[2] == '.');
}

/* readings: month first, then day first. */
static int choose_order(const struct frame *frame, size_t idx, const struct reading readings[2],
                        bool *day_first)
{
    const struct load *load = frame->load;
    const enum nn_date_order order = load->options->robust.date_order;
    const struct reading *month = &readings[0], *day = &readings[1];
    const uint32_t only_first = UINT32_C(1) << 1;

    *day_first = order == NN_DATES_AUTO ? day->dates > month->dates : order == NN_DATES_DAY_FIRST;
    if (order != NN_DATES_AUTO || month->dates != day->dates || day->ordered.count == 0)
        return NN_OK;
    /* No day is above 12.  Monthly dates are on the first, and points follow the day. */
    const bool is_monthly = day->days == only_first || month->days == only_first;
    if (!is_monthly && !day->has_points && day->can_swap && !load->options->csv.is_unchecked) {
        return nn_load_fail(load,
                            "the dates in column '%.60s' may have the day or the month first; "
                            "choose with --set data.columns.date_order=day_first or "
                            "--set data.columns.date_order=month_first",
                            nn_frame_name(frame, idx));
    }
    *day_first = is_monthly
                     ? day->days == only_first
                     : day->has_points || length_of(day->ordered) < length_of(month->ordered);
    nn_note_warning(load->notes, load->path,
                    "no day in column '%s' is above 12, and its dates were read with the %s first "
                    "(see data.columns.date_order)",
                    nn_frame_name(frame, idx), *day_first ? "day" : "month");
    return NN_OK;
}

static void fit_zones(struct schema_column *fitted, const struct reading *reading)
{
    fitted->has_zone = reading->zones.count > 0;
    fitted->zone_low = reading->zones.low;
    fitted->zone_high = reading->zones.high;
    if (!reading->has_several_names)
        memcpy(fitted->zone_name, reading->zone_name, sizeof fitted->zone_name);
    for (unsigned i = 0; i < MONTHS && length_of(reading->zones) == DATE_HOUR_SECONDS; i++) {
        const struct span month = reading->month_zones[i];

        if (month.count > 0 && month.high == fitted->zone_low)
            fitted->low_months |= 1u << i;
        if (month.count > 0 && month.low == fitted->zone_high)
            fitted->high_months |= 1u << i;
    }
}

/* Days that are taken for years scatter the dates over decades.  Monthly dates such as 01/03/21
 * or 31/03/21 would seem to lie close together too. */
static int check_year_last(const struct frame *frame, size_t idx, const struct reading *reading)
{
    const struct load *load = frame->load;
    const struct span other = reading->year_first;

    if (other.count != reading->ordered.count || !reading->has_inner_day ||
        2 * length_of(other) >= length_of(reading->ordered))
        return NN_OK;
    if (load->options->robust.date_order == NN_DATES_AUTO && !load->options->csv.is_unchecked) {
        return nn_load_fail(load,
                            "the dates in column '%.60s' may have the year first or last; if it is "
                            "first, write it as in 2021-03-15, and otherwise set "
                            "data.columns.date_order to day_first or month_first",
                            nn_frame_name(frame, idx));
    }
    nn_note_warning(load->notes, load->path,
                    "the dates in column '%s' were read with the year last; if it comes first, "
                    "write it with four digits, as in 2021-03-15",
                    nn_frame_name(frame, idx));
    return NN_OK;
}

int nn_date_column_fit(struct schema_column *fitted, const struct frame *frame, size_t idx)
{
    struct reading readings[2] = {{.dates = 0}, {.dates = 0}};
    const bool counts_ms = nn_date_column_counts_ms(frame, idx);
    struct frame_walk walk = nn_frame_walk(frame);

    while (nn_frame_step(&walk)) {
        add_cell(&readings[0], nn_frame_cell(frame, &walk.record, idx), false, counts_ms);
        add_cell(&readings[1], nn_frame_cell(frame, &walk.record, idx), true, counts_ms);
    }
    const int err = nn_frame_end(&walk);
    if (err)
        return err;
    if (choose_order(frame, idx, readings, &fitted->day_first))
        return NN_EFORMAT;
    fitted->lacks_order = frame->load->options->robust.date_order == NN_DATES_AUTO &&
                          readings[0].ordered.count + readings[1].ordered.count == 0;
    fitted->has_calendar = readings[fitted->day_first].has_day;
    fitted->has_clock = readings[fitted->day_first].has_time;
    fitted->spelling = readings[fitted->day_first].spelling;
    fit_zones(fitted, &readings[fitted->day_first]);
    return check_year_last(frame, idx, &readings[fitted->day_first]);
}

bool nn_date_column_counts_ms(const struct frame *frame, size_t idx)
{
    enum { DIGITS_MIN = 11, DIGITS_MAX = 13 }; /* fewer may be seconds, and 14 is 20210315143000 */
    struct frame_walk walk = nn_frame_walk(frame);
    struct date date;
    bool found = false;

    while (!found && frame->origin.format == ORIGIN_JSON && nn_frame_step(&walk)) {
        const struct cell cell = nn_frame_cell(frame, &walk.record, idx);

        found = nn_date_parse_ms(cell, &date) && cell.len >= DIGITS_MIN &&
                (cell.len <= DIGITS_MAX || date.day < 0);
    }
    nn_record_close(&walk.record);
    return found;
}
