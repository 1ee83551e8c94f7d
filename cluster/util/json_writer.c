/* SPDX-License-Identifier: MIT */
#include <cluster/util/json_writer.h>

#include <cluster/util/text.h>

#include <assert.h>
#include <float.h>
#include <inttypes.h>
#include <math.h>

void json_write_flush(struct json_writer *json)
{
    assert(json->file);
    fwrite(json->text, 1, json->len, json->file);
    json->len = 0;
}

static void put(struct json_writer *json, const char *text)
{
    for (; *text; text++) {
        if (json->len == sizeof json->text - 1)
            json_write_flush(json);
        json->text[json->len++] = *text;
    }
}

static void put_string(struct json_writer *json, const char *text)
{
    put(json, "\"");
    for (size_t i = 0; text[i] != '\0'; i++) {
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
void json_write_encoded(struct json_writer *json, const char *key, const char *value)
{
    if (json->has_members)
        put(json, json->layout == JSON_LAYOUT_SPACED ? ", " : ",");
    json->has_members = true;
    if (key) {
        put(json, json->layout == JSON_LAYOUT_LINES ? "\n  \"" : "\"");
        put(json, key);
        put(json, json->layout == JSON_LAYOUT_COMPACT ? "\":" : "\": ");
    }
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
        json_write_flush(json);
}

void json_write_text(struct json_writer *json, const char *key, const char *text)
{
    json_write_encoded(json, key, "");
    put_string(json, text);
}

void json_write_bool(struct json_writer *json, const char *key, bool value)
{
    json_write_encoded(json, key, value ? "true" : "false");
}

void json_write_uint(struct json_writer *json, const char *key, uint64_t value)
{
    char text[TEXT_NUMBER_MAX];

    snprintf(text, sizeof text, "%" PRIu64, value);
    json_write_encoded(json, key, text);
}

void json_write_hash(struct json_writer *json, const char *key, uint64_t hash)
{
    char text[TEXT_NUMBER_MAX];

    snprintf(text, sizeof text, "\"%016" PRIx64 "\"", hash);
    json_write_encoded(json, key, text);
}

void json_write_real(struct json_writer *json, const char *key, double value, int digits)
{
    char text[TEXT_NUMBER_MAX];

    json_write_encoded(json, key, text_number(value, digits, text));
}

void json_write_fixed(struct json_writer *json, const char *key, double value, int decimals)
{
    char text[DBL_MAX_10_EXP + TEXT_NUMBER_MAX];

    snprintf(text, sizeof text, "%.*f", decimals, value);
    json_write_encoded(json, key, isfinite(value) ? text : "null");
}

void json_write_open(struct json_writer *json, const char *key, enum json_container kind)
{
    json_write_encoded(json, key, kind == JSON_AS_ARRAY ? "[" : "{");
    json->has_members = false;
}

void json_write_close(struct json_writer *json, enum json_container kind)
{
    put(json, kind == JSON_AS_ARRAY ? "]" : "}");
    json->has_members = true;
}
