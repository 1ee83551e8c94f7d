/* SPDX-License-Identifier: MIT */
#ifndef NN_NAMES_H
#define NN_NAMES_H

/* An ordered set of UTF-8 strings with constant-time lookup.  Zeroed, it is empty. */

#include "cell.h"

#include <stdint.h>

#define NAMES_NONE SIZE_MAX

struct names {
    size_t count;
    struct json_t *list;           /* array of the strings */
    struct json_t *exact, *folded; /* objects from string to index */
};

void nn_names_close(struct names *names);

/* The index of the name, which is appended if new.  NAMES_NONE: not UTF-8, or out of memory. */
size_t nn_names_add(struct names *names, const char *name);

/* For a plain list, which may repeat a name and is never searched.  false: as NAMES_NONE above. */
bool nn_names_append(struct names *names, const char *name);

/* NULL beyond the last. */
const char *nn_names_at(const struct names *names, size_t idx);

size_t nn_names_find_exact(const struct names *names, const char *name);

/* Falls back to the only name that differs just in case, spacing, or the spelling of a number or an
 * ISO time.  True and false count as 1 and 0. */
size_t nn_names_find(const struct names *names, const char *name);

/* A name that differs from a later one only in that way, or NULL. */
const char *nn_names_lookalike(const struct names *names);

/* A number with extra zeros, such as 01 or 1.10, that has the value of a different name; or NULL.
 */
const char *nn_names_padded_twin(const struct names *names);

/* Fills the empty set `out`: numbers by value (1 and 1.0 merge), then text by code point.  With
 * keeps_codes, none merge if there is such a twin.  false: out of memory. */
bool nn_names_sort(struct names *out, const struct names *names, bool keeps_codes);

/* "a, b, c, ..." for a message. */
enum { NAMES_SHOWN_MAX = 128 };
const char *nn_names_show(const struct names *names, char out[NAMES_SHOWN_MAX]);

#endif
