/* SPDX-License-Identifier: MIT */
#include "trace_cell.h"

enum {
    WORD_MAX = 48,
    DIGITS_MAX = 40,
    EXPONENT_MAX = 99,
};

/* Each list of spellings is separated by spaces.  A name comes before its own prefixes. */
static const struct {
    enum quantity quantity;
    enum fit fit;
    const char *spellings;
} names[] = {
    {QUANTITY_TIME, FIT_EXACTLY, "timestamp time elapsed datetime"},
    {QUANTITY_TIME, FIT_WELL, "starttime start intervalstart"},
    {QUANTITY_TIME, FIT_PARTLY, "endtime end date"},
    {QUANTITY_RATE, FIT_EXACTLY, "rate bitrate bandwidth bw capacity throughput goodput"},
    {QUANTITY_RATE, FIT_PARTLY, "download upload"},
    {QUANTITY_DELAY, FIT_WELL, "rttmin minrtt"},
    {QUANTITY_DELAY, FIT_PARTLY, "rttavg rttmean pinglatency ping"},
    {QUANTITY_DELAY, FIT_EXACTLY, "delay onewaydelay owd latency rtt"},
    {QUANTITY_LOSS, FIT_EXACTLY, "lossrate loss packetloss"},
};

/* Before or after a name, these make it a different quantity. */
static const char statistics[] = "var max std dev mdev jitter count";

static const struct {
    enum quantity quantity;
    double factor;
    const char *spellings;
} units[] = {
    {QUANTITY_TIME, 1, "ns nanoseconds"},
    {QUANTITY_TIME, 1e3, "us usec microseconds \xc2\xb5s \xce\xbcs"},
    {QUANTITY_TIME, 1e6, "ms msec millis milliseconds"},
    {QUANTITY_TIME, 1e9, "s sec secs seconds"},
    {QUANTITY_TIME, 60e9, "min minutes"},
    {QUANTITY_RATE, 1, "bit bits bps bs bitps bitss bitssec bitpers bitspers bitspersecond"},
    {QUANTITY_RATE, 8, "Bps Bs bytes bytess bytessec bytespers bytespersecond"},
    {QUANTITY_LOSS, 0.01, "% percent percentage pct"},
    {QUANTITY_LOSS, 1, "fraction frac ratio probability prob"},
};

/* Drops punctuation and folds the case, except for the B that means bytes in MBps and MB/s. */
static struct text simplified(struct text text, char word[WORD_MAX])
{
    size_t len = 0;

    for (; text.len > 0 && len < WORD_MAX; text = text_skip(text, 1)) {
        struct text rest = text;
        const char c = text.at[0];
        const bool is_bytes =
            text_take(&rest, "Bps") || text_take(&rest, "B/") || text_take(&rest, "B_");

        if (c >= 'A' && c <= 'Z' && !is_bytes)
            word[len++] = (char)(c - 'A' + 'a');
        else if (!strchr(" \t_-/()[]", c))
            word[len++] = c;
    }
    return (struct text){word, len};
}

enum match { MATCH_WHOLE, MATCH_PREFIX };

/* The length of the first spelling that matches the word, or 0. */
static size_t find_spelling(const char *spellings, struct text word, enum match match)
{
    struct text list = {spellings, strlen(spellings)};

    for (; list.len > 0; list = text_after(list, ' ')) {
        const size_t len = text_before(list, ' ').len;
        const bool fits = match == MATCH_WHOLE ? len == word.len : len <= word.len;

        if (fits && memcmp(list.at, word.at, len) == 0)
            return len;
    }
    return 0;
}

static double take_multiplier(struct text *word)
{
    if (text_take(word, "k"))
        return 1e3;
    if (text_take(word, "m"))
        return 1e6;
    return text_take(word, "g") ? 1e9 : 1;
}

static double find_unit(struct text word, enum quantity quantity)
{
    const double multiplier = quantity == QUANTITY_RATE ? take_multiplier(&word) : 1;
    const enum quantity wanted = quantity == QUANTITY_DELAY ? QUANTITY_TIME : quantity;

    if (quantity == QUANTITY_DELAY && equals(word, "min")) /* a minimum, not minutes */
        return 0;
    for (size_t i = 0; i < sizeof units / sizeof *units; i++) {
        if (units[i].quantity == wanted && find_spelling(units[i].spellings, word, MATCH_WHOLE) > 0)
            return multiplier * units[i].factor;
    }
    return 0;
}

static const struct trace_column unknown_column = {.quantity = QUANTITY_NONE};

static bool is_amount(struct text unit)
{
    return find_spelling("bit bits bytes kbytes mbytes gbytes", unit, MATCH_WHOLE) > 0;
}

/* Short names: "t", "t_ms", "seconds" and "Mbps". */
static struct trace_column column_of_unit(struct text word)
{
    const double rate_unit = find_unit(word, QUANTITY_RATE);

    if (rate_unit > 0 && !is_amount(word))
        return (struct trace_column){
            .quantity = QUANTITY_RATE, .unit = rate_unit, .fit = FIT_EXACTLY};
    if (equals(word, "seconds"))
        return (struct trace_column){.quantity = QUANTITY_TIME, .unit = 1e9, .fit = FIT_WEAK};
    if (!text_take(&word, "t"))
        return unknown_column;
    const double time_unit = find_unit(word, QUANTITY_TIME);

    if (word.len > 0 && time_unit <= 0)
        return unknown_column;
    return (struct trace_column){.quantity = QUANTITY_TIME, .unit = time_unit, .fit = FIT_EXACTLY};
}

/* A name, a unit, or both. */
static struct trace_column column_of_word(struct text word)
{
    for (size_t i = 0; i < sizeof names / sizeof *names; i++) {
        const size_t name_len = find_spelling(names[i].spellings, word, MATCH_PREFIX);
        const bool is_exact = names[i].fit == FIT_EXACTLY;
        struct text unit = text_skip(word, name_len);

        if (name_len == 0)
            continue;
        text_take(&unit, "in");
        const double factor = find_unit(unit, names[i].quantity);
        const bool has_bad_unit = unit.len > 0 && factor <= 0 && !equals(unit, "utc");

        if (find_spelling(statistics, unit, MATCH_PREFIX) > 0 ||
            (!is_exact && (has_bad_unit || is_amount(unit))))
            return unknown_column;
        return (struct trace_column){.quantity = names[i].quantity,
                                     .unit = factor,
                                     .fit = has_bad_unit ? FIT_BAD_UNIT : names[i].fit,
                                     .is_round_trip =
                                         find_spelling("rtt minrtt ping", word, MATCH_PREFIX) > 0};
    }
    return column_of_unit(word);
}

static bool is_word_boundary(char before, char after)
{
    return strchr(" _-.([", before) ||
           (before >= 'a' && before <= 'z' && after >= 'A' && after <= 'Z');
}

/* Most names need a unit to count as part of a longer one: "error_rate" is no rate. */
static struct trace_column column_of_part(struct text part)
{
    static const char distinct_names[] = "bitrate bandwidth throughput goodput latency rtt";
    char buffer[WORD_MAX] = "";
    const struct text word = simplified(part, buffer);
    struct trace_column column = column_of_word(word);
    const bool is_distinct =
        column.unit > 0 || find_spelling(distinct_names, word, MATCH_WHOLE) > 0;

    if (column.quantity == QUANTITY_TIME || !is_distinct)
        return unknown_column;
    column.fit = FIT_PARTLY;
    return column;
}

/* "Speed (Mbps)", "DL_bitrate" and "mbps_down". */
static struct trace_column column_of_long_name(struct text cell)
{
    for (size_t i = 1; i < cell.len && i < WORD_MAX; i++) {
        const struct text end = text_skip(cell, i);
        /* The B of rxkBps starts no word, and its multiplier must not be lost. */
        const bool splits_unit = end.at[0] == 'B' && strchr("kmg", cell.at[i - 1]);

        if (!is_word_boundary(cell.at[i - 1], end.at[0]) || splits_unit)
            continue;
        const struct trace_column column = column_of_part(end);

        if (column.fit != FIT_NONE)
            return column;
    }
    const struct trace_column first = column_of_part(text_before(text_before(cell, '_'), ' '));

    return first.unit > 0 ? first : unknown_column;
}

struct trace_column trace_cell_column(struct text cell)
{
    char buffer[WORD_MAX] = "";
    const struct text word = simplified(cell, buffer);
    const struct trace_column whole = column_of_word(word);

    if (equals(cell, "ts")) /* a timestamp, which "t_s" would give a unit */
        return (struct trace_column){.quantity = QUANTITY_TIME, .fit = FIT_EXACTLY};
    if (whole.fit > FIT_BAD_UNIT || find_spelling(statistics, word, MATCH_PREFIX) > 0)
        return whole;
    const struct trace_column part = column_of_long_name(cell);

    return part.fit != FIT_NONE ? part : whole;
}

/* Appends digits to *value, and returns their number. */
static int take_digits(struct text *text, double *value)
{
    int count = 0;

    for (; count < DIGITS_MAX && text->len > 0 && is_digit(text->at[0]); count++) {
        *value = *value * 10 + (text->at[0] - '0');
        *text = text_skip(*text, 1);
    }
    return count;
}

/* 0, with the text unchanged, unless it starts with a valid exponent. */
static int take_exponent(struct text *text)
{
    struct text rest = *text;
    double exponent = 0;

    if (!text_take(&rest, "e") && !text_take(&rest, "E"))
        return 0;
    const bool is_negative = !text_take(&rest, "+") && text_take(&rest, "-");

    if (take_digits(&rest, &exponent) == 0 || exponent > EXPONENT_MAX)
        return 0;
    *text = rest;
    return (int)(is_negative ? -exponent : exponent);
}

static double times_power_of_ten(double value, int exponent)
{
    double power = 1;

    for (int i = 0; i < exponent || i < -exponent; i++)
        power *= 10;
    return exponent < 0 ? value / power : value * power;
}

bool trace_cell_number(struct text cell, struct trace_number *out)
{
    struct trace_number number = {0};
    int decimals = 0;

    text_take(&cell, "+");
    const int digits = take_digits(&cell, &number.value);
    const bool may_lead_group = digits <= 3 && number.value > 0;

    if (text_take(&cell, ".") || text_take(&cell, ",")) {
        number.decimal_mark = cell.at[-1];
        decimals = take_digits(&cell, &number.value);
        number.may_be_grouped = may_lead_group && decimals == 3;
    }
    if (digits + decimals == 0)
        return false;
    number.value = times_power_of_ten(number.value, take_exponent(&cell) - decimals);
    number.unit = text_trimmed(cell);
    *out = number;
    return true;
}

bool trace_cell_is_missing(struct text cell)
{
    char buffer[WORD_MAX] = "";

    return find_spelling("nan na null none", simplified(cell, buffer), MATCH_WHOLE) > 0;
}

double trace_cell_unit(struct text unit, enum quantity quantity)
{
    char buffer[WORD_MAX] = "";

    return find_unit(simplified(unit, buffer), quantity);
}
