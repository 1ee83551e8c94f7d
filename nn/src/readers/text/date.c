/* SPDX-License-Identifier: MIT */
/* A scan collects the numbers, the month's name and the time; their lengths then tell the form. */
#include "date.h"

#include <string.h>

enum {
    TEXT_MAX = 64,
    NUMBERS_MAX = 3,
    DIGITS_MAX = 14,
    CENTURY_PIVOT = 69, /* as in POSIX strptime: 69 is 1969, and 68 is 2068 */
    EPOCH_DAY = 719162, /* 1970-01-01, counted from 0001-01-01 */
    CYCLE_DAYS = 146097 /* in 400 years */
};

struct number {
    int64_t value;
    size_t digits;
    char before; /* the separator after the previous number, or 0 */
};

struct parts {
    struct number numbers[NUMBERS_MAX];
    size_t count;
    int month;      /* by name; else 0 */
    int32_t second; /* -1: no time */
    bool has_zone;
    int32_t zone;
    struct cell zone_name;
};

static bool is_digit(char c)
{
    return c >= '0' && c <= '9';
}

static bool is_letter(char c)
{
    return (c >= 'a' && c <= 'z') || (c >= 'A' && c <= 'Z');
}

/* Stops after DIGITS_MAX + 1 digits, which no form has. */
static struct number take_number(const char **at)
{
    struct number number = {.digits = 0};

    for (; is_digit(**at) && number.digits <= DIGITS_MAX; (*at)++, number.digits++)
        number.value = 10 * number.value + (**at - '0');
    return number;
}

static struct cell word_at(const char *at)
{
    struct cell word = {.at = at};

    while (is_letter(at[word.len]))
        word.len++;
    return word;
}

/* Consumes the next word, and spaces before it, if it is in the list. */
static bool take_word(const char **at, const char *list)
{
    const struct cell word = word_at(*at + strspn(*at, " "));

    if (!nn_cell_is_in(word, list))
        return false;
    *at = word.at + word.len;
    return true;
}

/* "Z", "UTC", "CEST", "+01:00", "GMT-0500". */
static void take_zone(struct parts *parts, const char **at)
{
    const struct cell word = word_at(*at + strspn(*at, " "));
    const bool is_abbreviation =
        word.len >= 3 && word.len < DATE_ZONE_NAME_MAX && word.at[word.len - 1] == 'T';

    if (is_abbreviation || nn_cell_is_in(word, "z\nutc"))
        *at = word.at + word.len;
    parts->has_zone = nn_cell_is_in(word, "z\nutc\ngmt");
    if (is_abbreviation)
        parts->zone_name = word;
    const char *sign = *at + strspn(*at, " ");
    if ((*sign != '+' && *sign != '-') || !is_digit(sign[1]))
        return;
    const char *digits = sign + 1;
    const struct number first = take_number(&digits);
    int64_t hours = first.value, minutes = 0;

    if (first.digits > 2) {
        hours = first.value / 100;
        minutes = first.value % 100;
    } else if (*digits++ == ':') {
        minutes = take_number(&digits).value;
    }
    parts->has_zone = hours < 24 && minutes < 60;
    if (parts->has_zone)
        parts->zone = (int32_t)(3600 * hours + 60 * minutes) * (*sign == '-' ? -1 : 1);
    *at = sign + 1 + strspn(sign + 1, "0123456789:");
}

/* Two digits after a colon; 0 if there is no colon, and -1 if they are malformed. */
static int64_t take_sixtieths(const char **at, int64_t most)
{
    if (**at != ':')
        return 0;
    (*at)++;
    const struct number number = take_number(at);
    return number.digits == 2 && number.value <= most ? number.value : -1;
}

/* The cursor is after the hour.  Returns the second of the day, or -1. */
static int32_t take_time(const char **at, int64_t hour)
{
    const int64_t minute = take_sixtieths(at, 59), second = take_sixtieths(at, 60);

    if ((**at == '.' || **at == ',') && is_digit((*at)[1]))
        *at += 1 + strspn(*at + 1, "0123456789");
    const bool pm = take_word(at, "pm"), twelve_hours = pm || take_word(at, "am");
    if (minute < 0 || second < 0 || hour > (twelve_hours ? 12 : 23))
        return -1;
    if (twelve_hours)
        hour = hour % 12 + (pm ? 12 : 0);
    return (int32_t)(3600 * hour + 60 * minute + (second < 60 ? second : 59));
}

static bool scan_number(struct parts *parts, const char **at, char before)
{
    struct number number = take_number(at);
    const char *after = *at;

    if (number.digits <= 2 && parts->second < 0 && (**at == ':' || take_word(&after, "am\npm"))) {
        parts->second = take_time(at, number.value);
        take_zone(parts, at);
        return parts->second >= 0;
    }
    if (parts->count == NUMBERS_MAX || number.digits > DIGITS_MAX)
        return false;
    take_word(at, "st\nnd\nrd\nth");
    number.before = before;
    parts->numbers[parts->count++] = number;
    return true;
}

static bool scan_word(struct parts *parts, const char **at)
{
    static const char *const months[] = {"jan\njanuary", "feb\nfebruary", "mar\nmarch",
                                         "apr\napril",   "may",           "jun\njune",
                                         "jul\njuly",    "aug\naugust",   "sep\nsept\nseptember",
                                         "oct\noctober", "nov\nnovember", "dec\ndecember"};

    for (int i = 0; parts->month == 0 && i < 12; i++) {
        if (take_word(at, months[i])) {
            parts->month = i + 1;
            return true;
        }
    }
    return take_word(at, "t\nat\nof\nmon\nmonday\ntue\ntues\ntuesday\nwed\nwednesday\nthu\nthur\n"
                         "thurs\nthursday\nfri\nfriday\nsat\nsaturday\nsun\nsunday");
}

static bool scan(struct parts *parts, const char *at)
{
    char before = '\0';

    while (*at) {
        if (!(is_digit(*at) ? scan_number(parts, &at, before) : scan_word(parts, &at)))
            return false;
        before = *at;
        at += strspn(at, " ,./-:");
    }
    return true;
}

static int month_days(int64_t year, int64_t month)
{
    static const int days[] = {31, 28, 31, 30, 31, 30, 31, 31, 30, 31, 30, 31};
    const bool leap = year % 4 == 0 && (year % 100 != 0 || year % 400 == 0);

    return days[month - 1] + (month == 2 && leap);
}

/* The day of January 1. */
static int32_t year_start(int64_t year)
{
    const int64_t past = year - 1;

    return (int32_t)(365 * past + past / 4 - past / 100 + past / 400 - EPOCH_DAY);
}

static bool set_day(struct date *date, int64_t year, int64_t month, int64_t day)
{
    if (year < DATE_YEAR_MIN || year > DATE_YEAR_MAX || month < 1 || month > 12 || day < 1 ||
        day > month_days(year, month))
        return false;
    date->day = year_start(year) + (int32_t)day - 1;
    while (--month > 0)
        date->day += month_days(year, month);
    date->has_day = true;
    return true;
}

/* 0 unless it has two digits or four. */
static int64_t year_of(struct number number)
{
    if (number.digits == 2)
        return number.value + (number.value >= CENTURY_PIVOT ? 1900 : 2000);
    return number.digits == 4 ? number.value : 0;
}

static bool read_named(const struct parts *parts, struct date *date)
{
    const struct number *n = parts->numbers;

    if (parts->count == 1)
        return n[0].digits == 4 && set_day(date, n[0].value, parts->month, 1);
    if (n[0].digits == 4)
        return parts->count == 2 && set_day(date, n[0].value, parts->month, n[1].value);
    return parts->count == 2 && set_day(date, year_of(n[1]), parts->month, n[0].value);
}

/* 20210315, 20210315103000, or the seconds or milliseconds since 1970. */
static bool read_compact(struct number number, struct date *date)
{
    int64_t value = number.value;

    if (number.digits == 10 || number.digits == 13) {
        value /= number.digits == 13 ? 1000 : 1;
        date->day = (int32_t)(value / DATE_DAY_SECONDS);
        date->second = (int32_t)(value % DATE_DAY_SECONDS);
        date->has_day = date->is_unix = true;
        return true;
    }
    if (number.digits == 14) {
        const int64_t hour = value / 10000 % 100, minute = value / 100 % 100, second = value % 100;

        if (hour > 23 || minute > 59 || second > 59)
            return false;
        date->second = (int32_t)(3600 * hour + 60 * minute + second);
        value /= 1000000;
    }
    return set_day(date, value / 10000, value / 100 % 100, value % 100);
}

static bool read_numeric(const struct parts *parts, bool day_first, struct date *date)
{
    const struct number *n = parts->numbers;
    const char separator = n[1].before;

    if (n[0].digits >= 8) /* pandas appends ".0" in a column with gaps */
        return (parts->count == 1 || (parts->count == 2 && separator == '.')) &&
               read_compact(n[0], date);
    if (parts->count == 2 && (separator == '-' || separator == '/')) {
        return n[0].digits == 4 ? n[1].digits <= 2 && set_day(date, n[0].value, n[1].value, 1)
                                : n[1].digits == 4 && set_day(date, n[1].value, n[0].value, 1);
    }
    if (parts->count != 3 || separator != n[2].before || !strchr("-/.", separator))
        return false;
    if (n[0].digits == 4)
        return n[2].digits <= 2 && set_day(date, n[0].value, n[1].value, n[2].value);
    if (separator == '.' && n[0].digits + n[1].digits + n[2].digits < 6) /* a version: 1.2.10 */
        return false;
    struct date year_first = {.day = 0};

    date->needs_order = true;
    date->spelling = separator == '/' ? DATE_SLASHES : separator == '.' ? DATE_POINTS : DATE_DASHES;
    date->spelling |= n[2].digits == 2 ? DATE_SHORT_YEAR : 0;
    if (set_day(&year_first, year_of(n[0]), n[1].value, n[2].value))
        date->year_first_day = year_first.day;
    return set_day(date, year_of(n[2]), n[day_first].value, n[!day_first].value);
}

bool nn_date_parse(struct cell cell, bool day_first, struct date *out)
{
    struct parts parts = {.second = -1};
    char text[TEXT_MAX] = "";

    if (cell.len == 0 || cell.len >= sizeof text || memchr(cell.at, '\0', cell.len))
        return false;
    memcpy(text, cell.at, cell.len);
    if (!scan(&parts, text))
        return false;
    struct date date = {.second = parts.second < 0 ? 0 : parts.second,
                        .has_zone = parts.has_zone,
                        .zone = parts.zone};
    const bool valid = parts.month > 0   ? read_named(&parts, &date)
                       : parts.count > 0 ? read_numeric(&parts, day_first, &date)
                                         : parts.second >= 0;
    if (!parts.has_zone && parts.zone_name.len > 0)
        memcpy(date.zone_name, parts.zone_name.at, parts.zone_name.len);
    if (valid)
        *out = date;
    return valid;
}

/* Rounds down, unlike C's division. */
static int64_t floor_div(int64_t value, int64_t divisor)
{
    return value / divisor - (value % divisor < 0);
}

bool nn_date_parse_ms(struct cell cell, struct date *out)
{
    const size_t sign = cell.len > 0 && cell.at[0] == '-';
    int64_t ms = 0;

    if (cell.len == sign || cell.len > sign + DIGITS_MAX)
        return false;
    for (size_t i = sign; i < cell.len; i++) {
        if (!is_digit(cell.at[i]))
            return false;
        ms = 10 * ms + (cell.at[i] - '0');
    }
    const int64_t seconds = floor_div(sign ? -ms : ms, 1000),
                  day = floor_div(seconds, DATE_DAY_SECONDS);
    if (day < year_start(DATE_YEAR_MIN) || day >= year_start(DATE_YEAR_MAX + 1))
        return false;
    *out = (struct date){.day = (int32_t)day,
                         .second = (int32_t)(seconds - day * DATE_DAY_SECONDS),
                         .has_day = true,
                         .is_unix = true};
    return true;
}

struct date nn_date_in_zone(struct date date, int32_t zone)
{
    const int32_t second = date.second + zone - date.zone;
    const int32_t days = (int32_t)floor_div(second, DATE_DAY_SECONDS);

    date.day += date.has_day ? days : 0;
    date.second = second - days * DATE_DAY_SECONDS;
    date.zone = zone;
    return date;
}

/* The length of "E" in EST and EDT, and of "CE" in CET and CEST. */
static size_t region_len(const char *name)
{
    const size_t len = strlen(name);

    return len < 2 ? 0 : len - 1 - (name[len - 2] == 'S' || name[len - 2] == 'D');
}

bool nn_date_is_same_zone(const char *name, const char *other)
{
    return region_len(name) == region_len(other) && strncmp(name, other, region_len(name)) == 0;
}

struct calendar nn_date_calendar(int32_t day)
{
    const int64_t since = (int64_t)day + EPOCH_DAY; /* 0001-01-01 was a Monday */
    /* The estimate from the mean length of a year is at most one too low. */
    struct calendar calendar = {(int)(since * 400 / CYCLE_DAYS) + 1, 1, 1, (int)(since % 7)};

    calendar.year += day >= year_start(calendar.year + 1);
    calendar.day += day - year_start(calendar.year);
    while (calendar.day > month_days(calendar.year, calendar.month))
        calendar.day -= month_days(calendar.year, calendar.month++);
    return calendar;
}
