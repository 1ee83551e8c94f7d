/* SPDX-License-Identifier: MIT */
#ifndef COORDINATOR_STORE_TILE_FILE_H
#define COORDINATOR_STORE_TILE_FILE_H

/*
 * Matrices of one shape in a file, written by tiles and read by any panels.  A panel addresses them
 * as if they were row-major and stacked.  Functions return 0 or an errno, on any thread.
 *
 * In row-major order a tile is hundreds of short rows.  A local page cache joins those, but a
 * network share makes a request or two of each.  A packed file has each tile in one piece instead.
 */

#include <cluster/proto/tiling.h>

struct tile_file {
    int fd;          /* borrowed */
    uint64_t offset; /* of the first element */
    size_t matrices, rows, row_len;
    size_t tile_rows, tile_row_len; /* the last tile of a row or column may be smaller */
    bool is_packed;
};

uint64_t tile_file_len(const struct tile_file *file);

/* The places for tiles, and the index of the one that this tile fills. */
size_t tile_file_places(const struct tile_file *file);
size_t tile_file_place_of(const struct tile_file *file, const struct panel *tile);

/* If the file is packed, the panel must be a whole tile. */
int tile_file_write(const struct tile_file *file, const struct panel *panel, const void *bytes);

/* ENODATA: the file is too short. */
int tile_file_read(const struct tile_file *file, const struct panel *panel, void *out);

#endif
