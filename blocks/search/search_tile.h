/* SPDX-License-Identifier: MIT */
#ifndef BLOCKS_SEARCH_SEARCH_TILE_H
#define BLOCKS_SEARCH_SEARCH_TILE_H

/* The exact search of one tile.  Its result depends on no CPU, device or BLAS kernel. */

#include <blocks/scratch.h>
#include <blocks/search/exact_score.h>
#include <cluster/proto/matches.h>

struct matrix_device;

/* Names the rows of one side, so that a device can keep them.  Equal names mean equal rows. */
struct search_panel {
    uint64_t owner; /* as in device_panels.h; 0: no other tile has them */
    uint64_t part;
};

/* The caller fills in the first group, and frees the list even after a failure. */
struct search_task {
    /* (matches_bounds_count), or NULL.  A row's matches below its bound are left out. */
    const float *bounds;
    /* Optional.  Takes and may change a list that has reached MATCHES_MAX, which is then emptied.
     * false ends the search as if there were no such function, with MATCHES_TOO_MANY. */
    bool (*flush)(void *context, struct match_list *list);
    void *context;
    const _Atomic bool *is_cancelled; /* optional; it is read for each row */
    struct matrix_device *device;     /* optional */
    struct search_panel panels[2];

    struct match_list *list;
    size_t capacity;
    bool has_usual_rows; /* it has seen that B has neither a bad value nor a zero row */
};

/* The memory that a thread needs for the tile: scratch, widened operands and matches. */
size_t search_thread_len(const struct block *block);

/* `operands` are A and B in the type of the arithmetic, without gaps.  The thread must keep
 * denormals, which tile_compute sees to.  false: there is no memory, or it was cancelled. */
bool search_tile(struct scratch *scratch, const struct block *block, const void *const operands[2],
                 struct search_task *task);

#endif
