/* SPDX-License-Identifier: MIT */
#ifndef COORDINATOR_SEARCH_TILE_GRID_H
#define COORDINATOR_SEARCH_TILE_GRID_H

/* The tiles of a search by their position.  A band is the rows of A that a row of tiles covers. */

#include <cluster/proto/tiling.h>

struct tile_grid {
    uint64_t tile_rows, tile_columns, bands, across;
};

/* A tiling that is all 0 gives one tile. */
static inline struct tile_grid tile_grid_of(const struct block *block, struct tiling tiling)
{
    const uint64_t rows = tiling.m > 0 ? tiling.m : block->m;
    const uint64_t columns = tiling.n > 0 ? tiling.n : block->n;

    return (struct tile_grid){rows, columns, (block->m + rows - 1) / rows,
                              (block->n + columns - 1) / columns};
}

/* The index of a pair's tile in an array of the shape (bands, across). */
static inline size_t tile_grid_place(const struct tile_grid *grid, uint64_t row, uint64_t column)
{
    return row / grid->tile_rows * grid->across + column / grid->tile_columns;
}

#endif
