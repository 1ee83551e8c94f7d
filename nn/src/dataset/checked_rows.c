/* SPDX-License-Identifier: MIT */
#include "checked_rows.h"

#include "../base/hash.h"
#include "nn/data.h"
#include "nn/mapping.h"

#include <stdio.h>
#include <stdlib.h>

struct checked_rows {
    char path[NN_PATH_MAX];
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

struct checked_rows *checked_rows_open(const char *path, size_t count)
{
    const bool fits = count <= SIZE_MAX / 2 / sizeof(uint64_t);
    struct checked_rows *rows =
        fits ? calloc(1, sizeof *rows + count * sizeof *rows->hashes) : NULL;

    if (rows)
        snprintf(rows->path, sizeof rows->path, "%s", path);
    return rows;
}

void checked_rows_close(struct checked_rows *rows)
{
    free(rows);
}

void checked_rows_set(struct checked_rows *rows, uint64_t idx, uint64_t hash)
{
    rows->hashes[idx] = hash;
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
