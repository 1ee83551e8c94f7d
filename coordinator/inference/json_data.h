/* SPDX-License-Identifier: MIT */
#ifndef COORDINATOR_INFERENCE_JSON_DATA_H
#define COORDINATOR_INFERENCE_JSON_DATA_H

/*
 * Reads the "data" lists of a request in JSON straight from its text.
 *
 * DESIGN: a tree for each number takes many times the time and memory of its text.  Those lists are
 * therefore cut out, and jansson parses only the rest, the *outline*.
 */

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

/* An outline is at most twice as long as its text, and this much more. */
enum { JSON_OUTLINE_SPARE = 32 };

struct json_outline {
    char *text; /* the caller's memory */
    size_t len;
    size_t len_max; /* it ends once it has this many bytes */
    size_t taken;   /* bytes of the original text */
    int depth;      /* of the deepest list or object */
};

/* Copies a text of under 10^7 bytes.  In each object within a member of the outermost one, a list
 * with the key "data" becomes a list of one number: the offset of the original. */
void json_data_cut(struct json_outline *outline, const char *text, size_t len);

struct json_cursor {
    const char *at, *end;
};

/* The bytes of the list that starts here, which need not be valid; 0: none does. */
size_t json_data_list_len(struct json_cursor cursor);

/* Skips spaces, and then `c` if it comes next. */
bool json_data_take(struct json_cursor *cursor, char c);

enum json_scalar_kind { SCALAR_INTEGER, SCALAR_REAL, SCALAR_BOOLEAN, SCALAR_NULL, SCALAR_STRING };

struct json_scalar {
    enum json_scalar_kind kind;
    int64_t integer;  /* also of a boolean */
    double real;      /* also of an integer */
    const char *text; /* of a string, with its quotes; it is not validated */
    size_t len;
};

/* With `is_narrow`, a real number need only round to the right float, which is faster.  false: no
 * scalar comes next, or the text ends with it. */
bool json_data_scalar(struct json_cursor *cursor, bool is_narrow, struct json_scalar *out);

#endif
