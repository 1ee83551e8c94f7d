/* SPDX-License-Identifier: MIT */
#include "trace_clock.h"

enum { MINUTE_S = 60, HOUR_S = 3600, DAY_S = 86400 };

/* Takes a number that has no more digits than `max`, and is not larger. */
static bool take_field(struct text *text, int max, int64_t *out)
{
    const size_t len = text->len;

    *out = 0;
    for (int room = max; room > 0 && text->len > 0 && is_digit(text->at[0]); room /= 10) {
        *out = *out * 10 + (text->at[0] - '0');
        *text = text_skip(*text, 1);
    }
    return text->len < len && *out <= max;
}

/* Counts years from March, which puts the leap day last.  Every five months then have 153 days. */
static int64_t days_before(int64_t year, int64_t month)
{
    const int64_t years = month > 2 ? year : year - 1;
    const int64_t months = month > 2 ? month - 3 : month + 9;

    return 365 * years + years / 4 - years / 100 + years / 400 + (153 * months + 2) / 5;
}

/* Changes nothing unless the text starts with a valid date. */
static bool take_date(struct text *text, int64_t *out_s)
{
    struct text rest = *text;
    int64_t year, month, day;

    if (!take_field(&rest, 9999, &year) || !text_take(&rest, "-") ||
        !take_field(&rest, 12, &month) || !text_take(&rest, "-") || !take_field(&rest, 31, &day))
        return false;
    const int64_t month_days = days_before(year, month + 1) - days_before(year, month);

    if (year < 1000 || month == 0 || day == 0 || day > month_days)
        return false;
    if (!text_take(&rest, "T") && !text_take(&rest, " "))
        return false;
    *out_s = (days_before(year, month) + day) * DAY_S;
    *text = rest;
    return true;
}

static bool take_time(struct text *text, int64_t *out_s)
{
    int64_t hour, minute, second;

    if (!take_field(text, 23, &hour) || !text_take(text, ":") || !take_field(text, 59, &minute) ||
        !text_take(text, ":") || !take_field(text, 60, &second))
        return false;
    *out_s = hour * HOUR_S + minute * MINUTE_S + second;
    return true;
}

static double take_fraction_ns(struct text *text)
{
    double fraction_ns = 0;
    double digit_ns = 1e8;

    if (!text_take(text, ".") && !text_take(text, ","))
        return 0;
    for (; text->len > 0 && is_digit(text->at[0]); *text = text_skip(*text, 1)) {
        fraction_ns += digit_ns * (text->at[0] - '0');
        digit_ns /= 10;
    }
    return fraction_ns;
}

static bool read_zone(struct text text, int64_t *out_s)
{
    int64_t hours, minutes = 0;

    *out_s = 0;
    if (text.len == 0 || equals(text, "Z") || equals(text, "UTC"))
        return true;
    const bool is_west = text_take(&text, "-");

    if ((!is_west && !text_take(&text, "+")) || !take_field(&text, 23, &hours))
        return false;
    text_take(&text, ":");
    if (text.len > 0 && !take_field(&text, 59, &minutes))
        return false;
    *out_s = (is_west ? -1 : 1) * (hours * HOUR_S + minutes * MINUTE_S);
    return text.len == 0;
}

bool trace_clock_read(struct trace_clock *clock, struct text cell, double *out_ns)
{
    int64_t date_s = clock->latest_s / DAY_S * DAY_S;
    int64_t time_s, zone_s;
    const bool has_date = take_date(&cell, &date_s);

    if (!take_time(&cell, &time_s))
        return false;
    const double fraction_ns = take_fraction_ns(&cell);

    if (!read_zone(text_trimmed(cell), &zone_s))
        return false;
    if (!has_date && date_s + time_s < clock->latest_s - DAY_S / 2)
        date_s += DAY_S;
    clock->latest_s = date_s + time_s;
    const int64_t utc_s = clock->latest_s - zone_s;

    if (!clock->has_begun)
        clock->first_s = utc_s;
    clock->has_begun = true;
    *out_ns = (double)(utc_s - clock->first_s) * 1e9 + fraction_ns;
    return true;
}
