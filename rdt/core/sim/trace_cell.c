/* SPDX-License-Identifier: MIT */
#include "trace_cell.h"

enum {
    WORD_MAX = 48,
    DIGITS_MAX = 40,
    EXPONENT_MAX = 99,
};

/* Each list of spellings is separated by spaces.  A name comes before its own prefixes. */
static const char *const names[QUANTITY_NONE] = {
    [QUANTITY_TIME] = "timestamp time elapsed",
    [QUANTITY_RATE] = "rate bitrate bandwidth bw capacity throughput",
    [QUANTITY_DELAY] = "delay onewaydelay owd latency rtt",
    [QUANTITY_LOSS] = "lossrate loss packetloss",
};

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

    for (size_t i = 0; i < sizeof units / sizeof *units; i++) {
        if (units[i].quantity == wanted && find_spelling(units[i].spellings, word, MATCH_WHOLE) > 0)
            return multiplier * units[i].factor;
    }
    return 0;
}

/* Short names: "t", "t_ms", "seconds" and "Mbps". */
static struct trace_column column_of_unit(struct text word)
{
    const double rate_unit = find_unit(word, QUANTITY_RATE);
    const bool is_amount = find_spelling("bits bytes kbytes mbytes", word, MATCH_WHOLE) > 0;

    if (rate_unit > 0 && !is_amount)
        return (struct trace_column){.quantity = QUANTITY_RATE, .unit = rate_unit};
    if (equals(word, "t"))
        return (struct trace_column){.quantity = QUANTITY_TIME};
    if ((text_take(&word, "t") || equals(word, "seconds")) && find_unit(word, QUANTITY_TIME) > 0)
        return (struct trace_column){.quantity = QUANTITY_TIME,
                                     .unit = find_unit(word, QUANTITY_TIME)};
    return (struct trace_column){.quantity = QUANTITY_NONE};
}

struct trace_column trace_cell_column(struct text cell)
{
    char buffer[WORD_MAX] = "";
    const struct text word = simplified(cell, buffer);

    if (equals(cell, "ts")) /* a timestamp, which "t_s" would give a unit */
        return (struct trace_column){.quantity = QUANTITY_TIME};
    for (enum quantity quantity = 0; quantity < QUANTITY_NONE; quantity++) {
        const struct text name = {word.at, find_spelling(names[quantity], word, MATCH_PREFIX)};
        struct text unit = text_skip(word, name.len);

        if (name.len == 0)
            continue;
        text_take(&unit, "in");
        const double factor = find_unit(unit, quantity);

        return (struct trace_column){.quantity = quantity,
                                     .unit = factor,
                                     .has_bad_unit = unit.len > 0 && factor <= 0,
                                     .is_round_trip = equals(name, "rtt")};
    }
    return column_of_unit(word);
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

double trace_cell_unit(struct text unit, enum quantity quantity)
{
    char buffer[WORD_MAX] = "";

    return find_unit(simplified(unit, buffer), quantity);
}
