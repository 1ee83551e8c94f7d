/* SPDX-License-Identifier: MIT */
#ifndef NN_DATE_H
#define NN_DATE_H

/* Reads dates and times of day in the spellings that docs/guide/data.md lists.  A time zone is
 * accepted and ignored, since the local time is what people's behaviour follows. */

#include "cell.h"

#include <stdint.h>

enum { DATE_DAY_SECONDS = 86400, DATE_YEAR_MIN = 1500, DATE_YEAR_MAX = 2500 };

struct date {
    int32_t day;    /* since 1970-01-01; 0 for a time alone */
    int32_t second; /* of the day */
    bool has_day;
    bool needs_order; /* it is written like 03/04/2021 */
};

struct calendar {
    int year, month, day; /* from 1 */
    int weekday;          /* Monday is 0 */
};

/* false: it is not a date or time, or does not exist. */
bool nn_date_parse(struct cell cell, bool day_first, struct date *out);

/* day: since 1970-01-01, in the year 1 or later. */
struct calendar nn_date_calendar(int32_t day);

#endif
