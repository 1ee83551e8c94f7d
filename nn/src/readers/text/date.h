/* SPDX-License-Identifier: MIT */
#ifndef NN_DATE_H
#define NN_DATE_H

/* Reads dates and times of day in the spellings that docs/reference/input-formats.md lists.
 * The day and the time are those that are written, since the local time is what people's behaviour
 * follows. */

#include "cell.h"

#include <stdint.h>

enum { DATE_DAY_SECONDS = 86400, DATE_YEAR_MIN = 1500, DATE_YEAR_MAX = 2500 };

enum { DATE_ZONE_NAME_MAX = 6, DATE_HOUR_SECONDS = 3600 };

/* How a date like 03/04/2021 is written.  Saved models hold these bits. */
enum { DATE_SLASHES = 1, DATE_POINTS = 2, DATE_DASHES = 4, DATE_SHORT_YEAR = 8 };

struct date {
    int32_t day;    /* since 1970-01-01; 0 for a time alone */
    int32_t second; /* of the day */
    bool has_day;
    bool needs_order; /* it is written like 03/04/2021 */
    bool has_zone;    /* it states an offset, or UTC; abbreviations such as CST are ambiguous */
    bool is_unix;     /* it counts from 1970, in UTC or on a local clock */
    int32_t zone;     /* seconds ahead of UTC */
    char zone_name[DATE_ZONE_NAME_MAX]; /* such an abbreviation, or "" */
    unsigned spelling;                  /* 0 unless it needs an order */
    int32_t year_first_day;             /* the day that it would be as yy-mm-dd; 0: there is none */
};

struct calendar {
    int year, month, day; /* from 1 */
    int weekday;          /* Monday is 0 */
};

/* false: it is not a date or time, or does not exist. */
bool nn_date_parse(struct cell cell, bool day_first, struct date *out);

/* The same for an integer of milliseconds since 1970, which may be negative. */
bool nn_date_parse_ms(struct cell cell, struct date *out);

/* The same instant on the clock of a different zone. */
struct date nn_date_in_zone(struct date date, int32_t zone);

/* Do two abbreviations name the same zone, in winter or summer?  EST and EDT do. */
bool nn_date_is_same_zone(const char *name, const char *other);

/* day: since 1970-01-01, in the year 1 or later. */
struct calendar nn_date_calendar(int32_t day);

#endif
