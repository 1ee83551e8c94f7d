/* SPDX-License-Identifier: MIT */
/* Hashes of bytes in memory, by xxHash. */
#include "hash.h"

#include <assert.h>
#include <stdio.h>
#include <string.h>

#define XXH_STATIC_LINKING_ONLY /* for XXH3_generateSecret_fromSeed */
#include <xxhash.h>

uint64_t nn_hash64(const void *bytes, size_t len)
{
    assert(bytes != NULL || len == 0);

    return XXH3_64bits(bytes, len);
}

uint64_t hash64_seeded(uint64_t seed, const void *bytes, size_t len)
{
    return XXH3_64bits_withSeed(bytes, len, seed);
}

void hash_default_secret(void *secret)
{
    static_assert(HASH_SECRET_LEN == XXH3_SECRET_DEFAULT_SIZE, "it writes so many");
    XXH3_generateSecret_fromSeed(secret, 0);
}

static struct nn_digest digest_of(XXH128_hash_t hash)
{
    XXH128_canonical_t canonical;
    XXH128_canonicalFromHash(&canonical, hash);
    struct nn_digest digest;
    static_assert(sizeof digest.bytes == sizeof canonical.digest, "a 128-bit digest");
    memcpy(digest.bytes, canonical.digest, sizeof digest.bytes);
    return digest;
}

struct nn_digest nn_hash128(const void *bytes, size_t len)
{
    assert(bytes != NULL || len == 0);

    return digest_of(XXH3_128bits(bytes, len));
}

/* A stream is xxHash's state under a name that needs none of its headers. */
struct hash_stream *hash_stream_open(void)
{
    XXH3_state_t *state = XXH3_createState();

    if (state)
        XXH3_128bits_reset(state);
    return (struct hash_stream *)state;
}

void hash_stream_add(struct hash_stream *stream, const void *bytes, size_t len)
{
    XXH3_128bits_update((XXH3_state_t *)stream, bytes, len);
}

struct nn_digest hash_stream_close(struct hash_stream *stream)
{
    XXH3_state_t *state = (XXH3_state_t *)stream;
    const struct nn_digest digest = digest_of(XXH3_128bits_digest(state));

    XXH3_freeState(state);
    return digest;
}

void nn_weights_hash(const float *weights, size_t count, char out[17])
{
    static_assert(__BYTE_ORDER__ == __ORDER_LITTLE_ENDIAN__, "floats are hashed as they lie");
    static_assert(sizeof(float) == 4, "IEEE single precision");

    uint64_t hash = nn_hash64(weights, count * sizeof(float));
    snprintf(out, 17, "%016llx", (unsigned long long)hash);
}
