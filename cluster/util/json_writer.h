/* SPDX-License-Identifier: MIT */
#ifndef CLUSTER_JSON_WRITER_H
#define CLUSTER_JSON_WRITER_H

/*
 * Writes one JSON object, member by member, without allocating.  Unlike jansson, it takes unsigned
 * 64-bit values, a precision for each number, and paths that are not UTF-8, whose bytes it keeps.
 */

#include <stdbool.h>
#include <stdint.h>
#include <stdio.h>

enum json_layout {
    JSON_LAYOUT_COMPACT, /* {"a":1,"b":2} */
    JSON_LAYOUT_SPACED,  /* {"a": 1, "b": 2} */
    JSON_LAYOUT_LINES    /* one member on each line */
};

struct json_writer {
    FILE *file;
    enum json_layout layout;
    bool has_members;
    size_t len;
    char text[4096];
};

/* An object that fits `text` reaches the file in one call, so that lines on stderr stay whole.
 * Without a file it must fit, and is in `text` after json_write_end, which adds a newline. */
void json_write_begin(struct json_writer *json, FILE *file, enum json_layout layout);
void json_write_end(struct json_writer *json);

void json_write_text(struct json_writer *json, const char *key, const char *text);
void json_write_bool(struct json_writer *json, const char *key, bool value);
void json_write_uint(struct json_writer *json, const char *key, uint64_t value);
void json_write_hash(struct json_writer *json, const char *key, uint64_t hash); /* 16 hex digits */

/* Both write null for a value that is not finite.  17 digits preserve every bit. */
void json_write_real(struct json_writer *json, const char *key, double value, int digits);
void json_write_fixed(struct json_writer *json, const char *key, double value, int decimals);

/* Writes a text alone, up to its NUL or `len` bytes, as a JSON string. */
void json_text_quote(FILE *file, const char *text, size_t len);

#endif
