/* SPDX-License-Identifier: MIT */
#include "nn/internal/number_list.h"

#include "short_number.h"

#include <stdlib.h>

static bool is_digit(char c)
{
    return c >= '0' && c <= '9';
}

static const char *find_comma(const char *at, const char *end)
{
    for (; end - at >= BYTES_AT_ONCE; at += BYTES_AT_ONCE) {
        const uint64_t commas = bytes_equal(bytes_load(at), ',');

        if (commas)
            return at + bytes_first(commas);
    }
    while (at < end && *at != ',')
        at++;
    return at;
}

/* With an exponent, or with many digits.  strtod alone would also accept 1.e5 and 0x1p3. */
static bool read_rare_number(const char *at, size_t len, double *out)
{
    const char *mark = at + 1 + strspn(at + 1, "0123456789");
    const bool is_float = *mark == '.' ? is_digit(mark[1]) : *mark == 'e' || *mark == 'E';
    char *end;

    *out = strtod(at, &end);
    return is_float && end == at + len;
}

/* The grammar is that of RFC 8259, section 6.  A character that is not of a number follows it. */
static bool read_number(const char *at, size_t len, double *out)
{
    const char *digits = at + (*at == '-');

    if (!is_digit(digits[0]) || ((digits[0] == '0') & is_digit(digits[1])) ||
        !is_digit(at[len - 1]))
        return false;
    const enum number_form form = short_number(at, len, '.', out);

    if (form == NUMBER_WHOLE && *out == 0)
        *out = 0; /* Python reads -0 as an integer, which has no sign. */
    return form != NUMBER_NONE || read_rare_number(at, len, out);
}

size_t nn_number_list_read(const char *text, size_t len, double *out, size_t capacity)
{
    if (len == 0 || text[len - 1] != ']')
        return 0;
    const char *at = text, *const end = text + len - 1;

    for (size_t count = 0; count < capacity;) {
        while (*at == ' ')
            at++;
        const char *stop = find_comma(at, end);

        if (!read_number(at, (size_t)(stop - at), &out[count++]))
            return 0;
        if (stop == end)
            return count;
        at = stop + 1;
    }
    return 0;
}
