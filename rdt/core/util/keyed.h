/* SPDX-License-Identifier: MIT */
#ifndef RDT_CORE_KEYED_H
#define RDT_CORE_KEYED_H

/*
 * Hashes that only the holder of a key can make: BLAKE2b with a key (RFC 7693).  Cookies, the
 * tokens of RESET, and everything that must not be guessed from what was seen before.
 */

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

enum {
    KEYED_KEY = 32,
    KEYED_HASH_MIN = 16,
    KEYED_HASH_MAX = 64,
};

struct keyed {
    uint8_t key[KEYED_KEY];
};

/* `len` bytes (KEYED_HASH_MIN ... KEYED_HASH_MAX) from `bytes` under the key. */
void keyed_hash(const struct keyed *key, const void *bytes, size_t bytes_len, uint8_t *out,
                size_t len);

/* Another key, for one purpose: whoever sees what it makes learns nothing of this one. */
struct keyed keyed_derive(const struct keyed *key, const char *purpose);

/* Equal?  The time it takes does not say where they differ. */
bool keyed_equal(const uint8_t *a, const uint8_t *b, size_t len);

#endif
