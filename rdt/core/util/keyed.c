/* SPDX-License-Identifier: MIT */
/*
 * BLAKE2b with a key.
 */
#include "keyed.h"

#include <assert.h>
#include <string.h>

#include <sodium.h>

static_assert(KEYED_KEY <= crypto_generichash_blake2b_KEYBYTES_MAX, "a key BLAKE2b takes");
static_assert(KEYED_HASH_MIN == crypto_generichash_blake2b_BYTES_MIN, "its shortest hash");
static_assert(KEYED_HASH_MAX == crypto_generichash_blake2b_BYTES_MAX, "its longest hash");

/* Works without sodium_init, which would set globals: that only chooses a faster code path. */
void keyed_hash(const struct keyed *key, const void *bytes, size_t bytes_len, uint8_t *out,
                size_t len)
{
    int err;

    assert(len >= KEYED_HASH_MIN);
    assert(len <= KEYED_HASH_MAX);
    err = crypto_generichash_blake2b(out, len, bytes, bytes_len, key->key, sizeof key->key);
    assert(err == 0);
}

struct keyed keyed_derive(const struct keyed *key, const char *purpose)
{
    struct keyed out;

    keyed_hash(key, purpose, strlen(purpose), out.key, sizeof out.key);
    return out;
}

bool keyed_equal(const uint8_t *a, const uint8_t *b, size_t len)
{
    return sodium_memcmp(a, b, len) == 0;
}
