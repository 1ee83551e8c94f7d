/* SPDX-License-Identifier: MIT */
#ifndef COORDINATOR_STORE_JSON_READER_H
#define COORDINATOR_STORE_JSON_READER_H

/*
 * Reads back the flat objects of a run directory: no nesting and no escapes.  It does not allocate,
 * since a log may have millions of them, and takes unsigned 64-bit values, which jansson refuses.
 */

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

struct json_reader {
    const char *text; /* borrowed */
    bool failed; /* it is no whole object, or a key that was read is missing or has a bad value */
};

struct json_reader json_read_begin(const char *text);
bool json_read_has(const struct json_reader *json, const char *key);

/* A result is meaningless once `failed` is set.  A text is not empty; hex has cap - 1 digits. */
uint64_t json_read_uint(struct json_reader *json, const char *key, uint64_t max);
uint64_t json_read_hash(struct json_reader *json, const char *key);
double json_read_real(struct json_reader *json, const char *key); /* NAN for null */
void json_read_text(struct json_reader *json, const char *key, char *out, size_t cap);
void json_read_hex(struct json_reader *json, const char *key, char *out, size_t cap);

#endif
