/* SPDX-License-Identifier: MIT */
#include <coordinator/inference/json_data.h>

#include <assert.h>
#include <jansson.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

enum {
    INPUT_DEPTH = 3,      /* the request, its list of inputs, and one of those */
    KEY_LEN_MAX = 26,     /* of "data" with each letter escaped */
    EXACT_POWER_MAX = 22, /* of ten, in a double */
    EXPONENT_MAX = 100000
};

/* ---------- the outline ---------- */

/* `at` is the opening quote.  Returns the place after the closing one, or the end. */
static const char *skip_string(const char *at, const char *end)
{
    for (at++; at < end; at++) {
        if (*at == '"')
            return at + 1;
        at += *at == '\\' && at + 1 < end;
    }
    return end;
}

static size_t count_char(const char *at, const char *end, char c)
{
    size_t count = 0;

    for (; (at = memchr(at, c, (size_t)(end - at))); at++)
        count++;
    return count;
}

/* Likewise for a list.  Nearly all of its bytes are only seen by memchr. */
static const char *skip_list(const char *at, const char *end)
{
    const char *closing = NULL;
    size_t depth = 0;

    assert(at);
    do {
        if (!closing || closing < at)
            closing = memchr(at, ']', (size_t)(end - at));
        if (!closing)
            return end;
        const char *quote = memchr(at, '"', (size_t)(closing - at));

        depth += count_char(at, quote ? quote : closing, '[');
        depth -= !quote;
        at = quote ? skip_string(quote, end) : closing + 1;
    } while (depth > 0);
    return at;
}

static bool spells_data(const char *string, size_t len)
{
    if (len > KEY_LEN_MAX || !memchr(string, '\\', len))
        return len == strlen("\"data\"") && memcmp(string, "\"data\"", len) == 0;
    json_t *key = json_loadb(string, len, JSON_DECODE_ANY, NULL);
    const bool is_data = key && strcmp(json_string_value(key), "data") == 0;

    json_decref(key);
    return is_data;
}

/* Returns the list that follows this key if it is to be cut, or else NULL. */
static const char *find_data(const char *key, struct json_cursor rest)
{
    const bool is_data = spells_data(key, (size_t)(rest.at - key));

    return is_data && json_data_take(&rest, ':') && json_data_take(&rest, '[') ? rest.at - 1 : NULL;
}

void json_data_cut(struct json_outline *outline, const char *text, size_t len)
{
    const char *at = text, *end = text + len, *list = NULL;
    int depth = 0;

    outline->len = 0;
    outline->depth = 0;
    while (at < end && outline->len < outline->len_max) {
        char *to = outline->text + outline->len;

        if (at == list) {
            outline->len += (size_t)snprintf(to, JSON_OUTLINE_SPARE, "[%zu]", (size_t)(at - text));
            at = skip_list(at, end);
            continue;
        }
        const char *next = *at == '"' ? skip_string(at, end) : at + 1;

        if (*at == '"' && depth == INPUT_DEPTH)
            list = find_data(at, (struct json_cursor){next, end});
        depth += (*at == '[' || *at == '{') - (*at == ']' || *at == '}');
        outline->depth = depth > outline->depth ? depth : outline->depth;
        memcpy(to, at, (size_t)(next - at));
        outline->len += (size_t)(next - at);
        at = next;
    }
    outline->taken = (size_t)(at - text);
}

size_t json_data_list_len(struct json_cursor cursor)
{
    const bool is_list = cursor.at < cursor.end && *cursor.at == '[';

    return is_list ? (size_t)(skip_list(cursor.at, cursor.end) - cursor.at) : 0;
}

/* ---------- values ---------- */

static void skip_spaces(struct json_cursor *c)
{
    while (c->at < c->end && (*c->at == ' ' || *c->at == '\n' || *c->at == '\t' || *c->at == '\r'))
        c->at++;
}

static bool take_char(struct json_cursor *c, char wanted)
{
    const bool is_next = c->at < c->end && *c->at == wanted;

    c->at += is_next;
    return is_next;
}

bool json_data_take(struct json_cursor *cursor, char c)
{
    skip_spaces(cursor);
    return take_char(cursor, c);
}

static bool take_word(struct json_cursor *c, const char *word)
{
    const size_t len = strlen(word);
    const bool is_next = (size_t)(c->end - c->at) >= len && memcmp(c->at, word, len) == 0;

    c->at += is_next ? len : 0;
    return is_next;
}

/* Appends digits to a number, which sticks at UINT64_MAX.  Returns how many there are. */
static int take_digits(struct json_cursor *c, uint64_t *number)
{
    const char *start = c->at, *at = start;
    uint64_t value = *number;

    for (; at < c->end && *at >= '0' && *at <= '9'; at++)
        value = value < UINT64_MAX / 10 ? 10 * value + (uint64_t)(*at - '0') : UINT64_MAX;
    *number = value;
    c->at = at;
    return (int)(at - start);
}

/* digits x 10^exponent.  false: only strtod can round it correctly. */
static bool scale(uint64_t digits, int exponent, bool is_narrow, double *out)
{
    static const double powers[EXACT_POWER_MAX + 1] = {
        1e0,  1e1,  1e2,  1e3,  1e4,  1e5,  1e6,  1e7,  1e8,  1e9,  1e10, 1e11,
        1e12, 1e13, 1e14, 1e15, 1e16, 1e17, 1e18, 1e19, 1e20, 1e21, 1e22};
    /* Relative; more than the two roundings here, that of strtod and those of the comparison. */
    static const double error = 0x1p-50;

    if (digits == UINT64_MAX || abs(exponent) > EXACT_POWER_MAX)
        return false;
    *out = exponent < 0 ? (double)digits / powers[-exponent] : (double)digits * powers[exponent];
    if (digits <= UINT64_C(1) << 53) /* both operands are exact, so there was only one rounding */
        return true;
    return is_narrow && (float)(*out * (1 - error)) >= (float)(*out * (1 + error));
}

static bool take_number(struct json_cursor *c, bool is_narrow, struct json_scalar *out)
{
    const char *start = c->at;
    const bool is_negative = take_char(c, '-');
    uint64_t digits = 0, power = 0;

    if (!take_char(c, '0') && take_digits(c, &digits) == 0)
        return false;
    const bool has_point = take_char(c, '.');
    const int decimals = has_point ? take_digits(c, &digits) : 0;
    const bool has_power = take_char(c, 'e') || take_char(c, 'E');
    const bool divides = has_power && !take_char(c, '+') && take_char(c, '-');

    if ((has_point && decimals == 0) || (has_power && take_digits(c, &power) == 0))
        return false;
    if (c->at == c->end) /* strtod must find a byte that ends the number */
        return false;
    if (!has_point && !has_power && digits <= (uint64_t)INT64_MAX + is_negative) {
        out->kind = SCALAR_INTEGER;
        out->integer = (int64_t)(is_negative ? 0 - digits : digits);
        out->real = (double)out->integer;
        return true;
    }
    out->kind = SCALAR_REAL;
    if (power < EXPONENT_MAX &&
        scale(digits, (divides ? -(int)power : (int)power) - decimals, is_narrow, &out->real))
        out->real *= 1 - 2 * is_negative; /* a branch would be mispredicted */
    else
        out->real = strtod(start, NULL);
    return true;
}

bool json_data_scalar(struct json_cursor *cursor, bool is_narrow, struct json_scalar *out)
{
    skip_spaces(cursor);
    *out = (struct json_scalar){.kind = SCALAR_BOOLEAN, .text = cursor->at};
    if (cursor->at == cursor->end)
        return false;
    switch (*cursor->at) {
    case '"':
        out->kind = SCALAR_STRING;
        cursor->at = skip_string(cursor->at, cursor->end);
        out->len = (size_t)(cursor->at - out->text);
        return cursor->at < cursor->end;
    case 'n':
        out->kind = SCALAR_NULL;
        return take_word(cursor, "null");
    case 'N': /* as Python writes a missing number */
        out->kind = SCALAR_NULL;
        return take_word(cursor, "NaN");
    case 't':
        out->integer = 1;
        return take_word(cursor, "true");
    case 'f':
        return take_word(cursor, "false");
    default:
        return take_number(cursor, is_narrow, out);
    }
}
