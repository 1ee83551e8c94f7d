/* SPDX-License-Identifier: MIT */
#include <coordinator/store/json_reader.h>

#include <errno.h>
#include <math.h>
#include <stdlib.h>
#include <string.h>

/* A cut object has no closing brace, and two joined ones have text after the first. */
struct json_reader json_read_begin(const char *text)
{
    const char *end = strchr(text, '}');

    return (struct json_reader){text,
                                text[0] != '{' || !end || end[1 + strspn(end + 1, "\r\n")] != '\0'};
}

/* The text from the key's value on; "" if it is missing. */
static const char *find(const struct json_reader *json, const char *key)
{
    const size_t len = strlen(key);

    for (const char *at = json->text; (at = strstr(at, key)); at += len)
        if (at > json->text && at[-1] == '"' && at[len] == '"' && at[len + 1] == ':')
            return at + len + 2 + (at[len + 2] == ' ');
    return "";
}

bool json_read_has(const struct json_reader *json, const char *key)
{
    return find(json, key)[0] != '\0';
}

/* Also requires that the member ends at `end`. */
static bool accept_value(struct json_reader *json, bool is_valid, const char *end)
{
    is_valid = is_valid && (*end == ',' || *end == '}' || *end == '\n');
    json->failed |= !is_valid;
    return is_valid;
}

uint64_t json_read_uint(struct json_reader *json, const char *key, uint64_t max)
{
    const char *at = find(json, key);
    char *end;

    errno = 0;
    const uint64_t value = strtoull(at, &end, 10);
    return accept_value(json, *at >= '0' && *at <= '9' && errno == 0 && value <= max, end) ? value
                                                                                           : 0;
}

uint64_t json_read_hash(struct json_reader *json, const char *key)
{
    char text[17];

    json_read_hex(json, key, text, sizeof text);
    return strtoull(text, NULL, 16);
}

double json_read_real(struct json_reader *json, const char *key)
{
    const char *at = find(json, key);
    char *end;

    if (strncmp(at, "null", 4) == 0)
        return accept_value(json, true, at + 4) ? (double)NAN : 0;
    const double value = strtod(at, &end);
    return accept_value(json, end > at && isfinite(value), end) ? value : 0;
}

void json_read_text(struct json_reader *json, const char *key, char *out, size_t cap)
{
    const char *at = find(json, key);
    const size_t len = *at == '"' ? strcspn(at + 1, "\"\\\n") : 0;
    const bool is_text = len > 0 && len < cap && at[len + 1] == '"';

    out[0] = '\0';
    if (accept_value(json, is_text, is_text ? at + len + 2 : at))
        strncat(out, at + 1, len);
}

void json_read_hex(struct json_reader *json, const char *key, char *out, size_t cap)
{
    json_read_text(json, key, out, cap);
    json->failed |= strspn(out, "0123456789abcdef") != cap - 1;
}
