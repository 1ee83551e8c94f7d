/* SPDX-License-Identifier: MIT */
#ifndef CLUSTER_JSON_WRITER_H
#define CLUSTER_JSON_WRITER_H

/*
 * Writes one JSON object, member by member, without allocating.  Unlike jansson, it takes unsigned
 * 64-bit values, a precision for each number, and paths that are not UTF-8, whose bytes it keeps.
 * Keys are not escaped.  The key of an array's element is NULL.
 */

#include <stdbool.h>
#include <stdint.h>
#include <stdio.h>

enum json_layout {
    JSON_LAYOUT_COMPACT, /* {"a":1,"b":2} */
    JSON_LAYOUT_SPACED,  /* {"a": 1, "b": 2} */
    JSON_LAYOUT_LINES    /* one member on each line; no nesting */
};

enum json_container { JSON_AS_OBJECT, JSON_AS_ARRAY };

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

/* A value that is JSON already. */
void json_write_encoded(struct json_writer *json, const char *key, const char *value);

/* Around the members of a nested object or array. */
void json_write_open(struct json_writer *json, const char *key, enum json_container kind);
void json_write_close(struct json_writer *json, enum json_container kind);

/* After json_write_close of the outermost object, this is json_write_end without the newline. */
void json_write_flush(struct json_writer *json);

#endif
