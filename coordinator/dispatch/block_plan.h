/* SPDX-License-Identifier: MIT */
#ifndef COORDINATOR_DISPATCH_BLOCK_PLAN_H
#define COORDINATOR_DISPATCH_BLOCK_PLAN_H

/* Choosing how to cut an operation.  Pure arithmetic. */

#include <cluster/proto/tiling.h>

/* The nodes that can take work.  Speeds are in block_cost per ns. */
struct capacity {
    uint32_t nodes;
    double speed, slowest, fastest; /* of all together, and of one node */
    double thread_speed;            /* of the fastest thread */
    double link;                    /* of the coordinator, in bytes per ns */
    double latency_ns, backlog_ns;
    uint64_t memory; /* of the smallest node */
};

struct block_plan {
    struct tiling tiling;
    double ns; /* estimated; infinite if no tile fits the nodes */
};

/* Bytes of a tile's A, B and C. */
uint64_t plan_memory(const struct block *whole, struct tiling tiling);

/* For `matmul`: depends on the shape alone, so that C has the same bits on any nodes. */
struct tiling plan_exact(const struct block *whole);

struct tiling plan_local(const struct block *whole, uint32_t threads);

/* Rows, columns or a grid, whichever moves the least.  A kept operand is nearly free to move. */
struct block_plan plan_nodes(const struct block *whole, const bool kept[2],
                             const struct capacity *capacity);

#endif
