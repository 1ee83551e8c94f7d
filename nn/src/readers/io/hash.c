/* SPDX-License-Identifier: MIT */
/* The one door of nn to xxHash. */
#include "hash.h"

#include "file.h"

#include <assert.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include <xxhash.h>

enum { FILE_CHUNK = 1 << 20 };

uint64_t nn_hash64(const void *bytes, size_t len)
{
    assert(bytes != NULL || len == 0);

    return XXH3_64bits(bytes, len);
}

uint64_t hash64_seeded(uint64_t seed, const void *bytes, size_t len)
{
    return XXH3_64bits_withSeed(bytes, len, seed);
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

static int hash_open(XXH3_state_t *state, struct file_in *file, uint64_t *hash,
                     struct nn_error *error)
{
    void *chunk = malloc(FILE_CHUNK);
    uint64_t left = file->len;
    int err =
        chunk ? NN_OK : file_fail(error, NN_ENOMEM, file->path, "not enough memory to read it");

    while (!err && left > 0) {
        size_t len = left < FILE_CHUNK ? (size_t)left : FILE_CHUNK;

        err = file_read(file, chunk, len, "file", error);
        if (!err)
            XXH3_64bits_update(state, chunk, len);
        left -= len;
    }
    if (!err)
        *hash = XXH3_64bits_digest(state);
    free(chunk);
    return err;
}

int nn_hash_file(const char *path, uint64_t *hash, uint64_t *len, struct nn_error *error)
{
    XXH3_state_t *state = XXH3_createState();
    struct file_in file;
    int err = state ? NN_OK : file_fail(error, NN_ENOMEM, path, "not enough memory to read it");

    if (!err)
        err = file_open(&file, path, error);
    if (err)
        goto out;
    XXH3_64bits_reset(state);
    err = hash_open(state, &file, hash, error);
    if (!err)
        *len = file.len;
    file_close(&file);
out:
    XXH3_freeState(state);
    return err;
}
