/* SPDX-License-Identifier: MIT */
#include "checked_rows.h"

#include "hash.h"
#include "nn/data.h"
#include "nn/mapping.h"

#include <stdio.h>
#include <stdlib.h>
#include <string.h>

struct checked_rows {
    char path[NN_PATH_MAX];
    struct nn_digest digest;
    uint64_t hashes[]; /* (count) */
};

static void (*on_changed_file)(const char *path);

void nn_set_changed_file_handler(void (*handler)(const char *path))
{
    on_changed_file = handler;
}

static size_t piece_len(size_t left)
{
    return left < CHECKED_PIECE_LEN ? left : CHECKED_PIECE_LEN;
}

/* Adds the row to the digest, and returns its hash. */
static uint64_t add_row(struct hash_stream *digest, const uint8_t *row, size_t row_len)
{
    uint8_t copy[CHECKED_PIECE_LEN];
    uint64_t hash = 0;

    for (size_t at = 0; at < row_len; at += CHECKED_PIECE_LEN) {
        const size_t len = piece_len(row_len - at);

        memcpy(copy, row + at, len);
        hash_stream_add(digest, copy, len);
        hash = checked_rows_hash(hash, copy, len);
    }
    return hash;
}

struct checked_rows *checked_rows_open(const char *path, const uint8_t *bytes, size_t count,
                                       size_t row_len)
{
    const bool fits = count <= SIZE_MAX / 2 / sizeof(uint64_t);
    struct checked_rows *rows = fits ? malloc(sizeof *rows + count * sizeof *rows->hashes) : NULL;
    struct hash_stream *digest = rows ? hash_stream_open() : NULL;

    if (!digest) {
        free(rows);
        return NULL;
    }
    snprintf(rows->path, sizeof rows->path, "%s", path);
    for (size_t i = 0; i < count; i++)
        rows->hashes[i] = add_row(digest, bytes + i * row_len, row_len);
    rows->digest = hash_stream_close(digest);
    return rows;
}

void checked_rows_close(struct checked_rows *rows)
{
    free(rows);
}

struct nn_digest checked_rows_digest(const struct checked_rows *rows)
{
    return rows->digest;
}

uint64_t checked_rows_hash(uint64_t hash, const uint8_t *part, size_t len)
{
    for (size_t at = 0; at < len; at += CHECKED_PIECE_LEN)
        hash = hash64_seeded(hash, part + at, piece_len(len - at));
    return hash;
}

bool checked_rows_verify(const struct checked_rows *rows, uint64_t idx, uint64_t hash)
{
    const bool is_intact = rows->hashes[idx] == hash;

    if (!is_intact && on_changed_file)
        on_changed_file(rows->path);
    return is_intact;
}
