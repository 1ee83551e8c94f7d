/* SPDX-License-Identifier: MIT */
#ifndef COORDINATOR_DISPATCH_OPS_CUTTING_H
#define COORDINATOR_DISPATCH_OPS_CUTTING_H

/* What the operations share for choosing their tiles.  Pure arithmetic. */

#include <cluster/proto/tiling.h>

/* These determine the bits of `matmul`. */
enum {
    CUT_EDGE = 512, /* of a slice; tiles start at twice this, where OpenBLAS is near its best */
    CUT_ALIGNMENT = 16
};

enum { CUT_PARTIALS_LEN_MAX = 256 << 20 }; /* of the partial sums of a cached matrix's product */

extern const double tile_cost_min, tile_cost_max;

/* Of work that cannot be interrupted, where the shape leaves a choice: a fraction of a second. */
extern const double slice_cost_max;

/* The nodes that can take work.  Speeds are in block_cost per ns. */
struct capacity {
    uint32_t nodes;
    double speed, slowest, fastest; /* of all together, and of one node */
    double thread_speed;            /* of the fastest thread */
    double link;                    /* of the coordinator, in bytes per ns */
    double packed_away[2];          /* the share of A's and of B's bytes that need not cross it */
    bool is_in_file[2];             /* A or B is read panel by panel */
    double latency_ns, backlog_ns;
    uint64_t memory;  /* of the smallest node */
    uint64_t threads; /* of all together */
    bool has_device;  /* some node would compute the operation on one */
    /* The least that any node uses for an operation, or that the coordinator has for its checks. */
    uint64_t working_memory;
    uint64_t due_len_max; /* of the results that may be on their way */
};

/* The tiles of a block with wide operands, from its shape alone.  They have their usual size at
 * CUT_EDGE, and scale with `edge`. */
typedef struct tiling cut_fn(const struct block *whole, uint64_t edge);

/* How far an operation with few and long tiles is cut further, so that many cores get work. */
struct spread {
    uint64_t cores;
    double tile_flops_min; /* those of float64 count twice */
    uint64_t edge_min;
    uint64_t partials_len_max;
};

/* Bytes of one slice's A and B, and of its tile's C: the least that a node must have. */
uint64_t plan_memory(const struct block *whole, struct tiling tiling);

/* The length of nearly equal parts that are no longer than `limit`. */
uint64_t cut_even_part(uint64_t all, uint64_t limit);

/* The stored types must not affect the tiles, and with them the bits. */
struct tiling cut_as_wide(const struct block *whole, uint64_t edge, cut_fn *cut);

/* The same, but it halves the edge until two tiles fit `memory`. */
struct tiling cut_to_fit(const struct block *whole, uint64_t edge, uint64_t memory, cut_fn *cut);

/* The bytes of a panel on this process's device, if all tiles there may take `budget`. */
uint64_t cut_device_panel_len(uint64_t budget);

/* Larger tiles for a product on this process's device.  They keep the slices and the segments. */
struct tiling cut_for_device(const struct block *whole, struct tiling ordered, uint64_t budget);

/* The terms that this process's device takes in one launch, which are whole chains. */
uint64_t cut_device_terms(const struct block *whole, struct tiling tiling, uint64_t budget);

/* The bytes of the operands on the link, with those of a kept one spread over its likely uses. */
double cut_sent_len(const struct block *whole, const bool kept[2], const struct capacity *capacity);

#endif
