/* SPDX-License-Identifier: MIT */
/* The hash of a whole file, which is read in chunks. */
#include "file.h"

#include <stdlib.h>

#include <xxhash.h>

enum { FILE_CHUNK = 1 << 20 };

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
