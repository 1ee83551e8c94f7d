/* SPDX-License-Identifier: MIT */
#ifndef CLUSTER_PROTO_TILING_H
#define CLUSTER_PROTO_TILING_H

/* Cutting a block into smaller ones along the dimensions of C.  The inner dimension stays whole. */

#include <cluster/proto/blocks.h>

/* The size of a tile.  batch is 1 unless m and n are whole. */
struct tiling {
    uint64_t batch, m, n;
};

/* Where a tile's part of A, B or C lies in the whole, in bytes.  It is sent without the gaps. */
struct panel {
    size_t offset, rows, row_len, stride;
};

struct tile {
    struct block block;
    uint64_t first, last;   /* its rows, or the elements of a sum, for messages */
    struct panel panels[3]; /* by enum block_side */
};

/* The memory of a whole block. */
struct block_data {
    const void *operands[2];
    void *c;
    const void *const *terms; /* COMBINE, instead of B: its rows; or NULL */
};

uint64_t tiling_count(const struct block *whole, struct tiling tiling);

/* Consecutive tiles go down a column of C, and so share their part of B. */
struct tile tiling_at(const struct block *whole, struct tiling tiling, uint64_t idx);

/* Cuts each matrix of the batch into at most rows x columns tiles. */
struct tiling tiling_grid(const struct block *whole, uint64_t rows, uint64_t columns);

/* About `parts` equal tiles, or fewer if they would be too small to be worth a thread. */
struct tiling tiling_even(const struct block *whole, uint64_t parts);

const uint8_t *tile_row(const struct tile *tile, const struct block_data *data,
                        enum block_side side, size_t row);

/* Copy bytes `at` to `at + len - 1` of a panel, counted without its gaps: out of any side, or into
 * C. */
void tile_read(const struct tile *tile, const struct block_data *data, enum block_side side,
               size_t at, uint8_t *out, size_t len);
void tile_write(const struct tile *tile, const struct block_data *data, size_t at,
                const uint8_t *bytes, size_t len);

#endif
