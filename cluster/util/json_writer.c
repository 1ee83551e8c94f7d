/* SPDX-License-Identifier: MIT */
#include <cluster/util/json_writer.h>

#include <cluster/util/text.h>

#include <assert.h>
#include <float.h>
#include <inttypes.h>
#include <math.h>

static void flush(struct json_writer *json)
{
    assert(json->file);
    fwrite(json->text, 1, json->len, json->file);
    json->len = 0;
}

static void put(struct json_writer *json, const char *text)
{
    for (; *text; text++) {
        if (json->len == sizeof json->text - 1)
            flush(json);
        json->text[json->len++] = *text;
    }
}

static void put_string(struct json_writer *json, const char *text, size_t len)
{
    put(json, "\"");
    for (size_t i = 0; i < len && text[i] != '\0'; i++) {
        char escaped[8] = {text[i]};

        if ((unsigned char)text[i] < ' ')
            snprintf(escaped, sizeof escaped, "\\u%04x", (unsigned char)text[i]);
        else if (text[i] == '"' || text[i] == '\\')
            put(json, "\\");
        put(json, escaped);
    }
    put(json, "\"");
}

/* Keys are literals of ours, and need no escapes. */
static void put_member(struct json_writer *json, const char *key, const char *value)
{
    if (json->has_members)
        put(json, json->layout == JSON_LAYOUT_SPACED ? ", " : ",");
    json->has_members = true;
    put(json, json->layout == JSON_LAYOUT_LINES ? "\n  \"" : "\"");
    put(json, key);
    put(json, json->layout == JSON_LAYOUT_COMPACT ? "\":" : "\": ");
    put(json, value);
}

void json_write_begin(struct json_writer *json, FILE *file, enum json_layout layout)
{
    json->file = file;
    json->layout = layout;
    json->has_members = false;
    json->len = 0;
    put(json, "{");
}

void json_write_end(struct json_writer *json)
{
    put(json, json->layout == JSON_LAYOUT_LINES ? "\n}\n" : "}\n");
    json->text[json->len] = '\0';
    if (json->file)
        flush(json);
}

void json_write_text(struct json_writer *json, const char *key, const char *text)
{
    put_member(json, key, "");
    put_string(json, text, SIZE_MAX);
}

void json_write_bool(struct json_writer *json, const char *key, bool value)
{
    put_member(json, key, value ? "true" : "false");
}

void json_write_uint(struct json_writer *json, const char *key, uint64_t value)
{
    char text[TEXT_NUMBER_MAX];

    snprintf(text, sizeof text, "%" PRIu64, value);
    put_member(json, key, text);
}

void json_write_hash(struct json_writer *json, const char *key, uint64_t hash)
{
    char text[TEXT_NUMBER_MAX];

    snprintf(text, sizeof text, "\"%016" PRIx64 "\"", hash);
    put_member(json, key, text);
}

void json_write_real(struct json_writer *json, const char *key, double value, int digits)
{
    char text[TEXT_NUMBER_MAX];

    put_member(json, key, text_number(value, digits, text));
}

void json_write_fixed(struct json_writer *json, const char *key, double value, int decimals)
{
    char text[DBL_MAX_10_EXP + TEXT_NUMBER_MAX];

    snprintf(text, sizeof text, "%.*f", decimals, value);
    put_member(json, key, isfinite(value) ? text : "null");
}

void json_text_quote(FILE *file, const char *text, size_t len)
{
    struct json_writer json; /* not cleared: a response may quote many thousands of labels */

    json.file = file;
    json.len = 0;
    put_string(&json, text, len);
    flush(&json);
}
