/* SPDX-License-Identifier: MIT */
#ifndef COORDINATOR_DISPATCH_TILE_LOAD_H
#define COORDINATOR_DISPATCH_TILE_LOAD_H

/* Running totals of one operation's tiles on one node, so that no estimate has to visit them.  The
 * node's queue updates them.  They outlive the operation while a cancelled tile is unanswered. */

#include <coordinator/dispatch/operation.h>

#include <sys/queue.h>

struct tile_load {
    LIST_ENTRY(tile_load) link;
    uint64_t operation; /* its serial number */
    struct block block; /* of the whole operation */
    double operation_cost;
    bool is_quick;

    /* Of the largest tile so far. */
    uint64_t slices, slice_cost, slice_panels_len;

    uint32_t count;
    uint32_t running;        /* those that are not cancelled */
    uint32_t unreserved;     /* those of them with a slice that is not yet reserved */
    uint32_t due;            /* tiles whose last slice is sent */
    uint32_t pending_slices; /* reserved, and not done */
    uint64_t cost_left;      /* of the unfinished slices of those that are running */
};

LIST_HEAD(tile_loads, tile_load);

/* The mean block_cost of the tile's slices, and the bytes of the first one's panels. */
uint64_t tile_slice_cost(const struct tile *tile, struct tiling tiling);
uint64_t tile_slice_panels_len(const struct tile *tile, struct tiling tiling);

/* The cost of the largest slice among the operations that one of this cost overtakes, or 0 if there
 * is none.  A thread that runs out of the shorter one's tiles starts such a slice, so it should be
 * sent that much of them at a time. */
double tile_loads_overtaken_cost(const struct tile_loads *loads, double operation_cost);

/* Counts a new tile.  NULL: there is no memory. */
struct tile_load *tile_load_add(struct tile_loads *loads, const struct operation *operation,
                                const struct tile *tile);

/* For a tile that no longer counts as running.  The last one frees the load. */
void tile_load_remove(struct tile_load *load);

#endif
