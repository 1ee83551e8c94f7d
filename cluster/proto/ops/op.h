/* SPDX-License-Identifier: MIT */
#ifndef CLUSTER_PROTO_OPS_OP_H
#define CLUSTER_PROTO_OPS_OP_H

/*
 * What both ends of a connection must know about an operation: its shapes, lengths and cost.
 *
 * DESIGN: each layer has one table of the operations, in a folder `ops` with a file for each.  Code
 * outside those folders asks the table and never compares `block.op`, so a new operation is one
 * new entry in each layer.  blocks/ops has the arithmetic, and coordinator/dispatch/ops has the
 * planning and merging.  A single table would link the coordinator into every node.
 */

#include <cluster/proto/blocks.h>

enum { BLOCK_OPS = BLOCK_SEARCH + 1 };

struct shape_op {
    /* It pairs each row of A with each column of B, so its tiles share large panels.  Only such
     * operands can be stacked, transposed, symmetric or stored in a narrow type. */
    bool has_factors;
    bool has_slices;  /* a tile's inner dimension can be cut into parts whose results add up */
    bool has_bounds;  /* a tile starts from what earlier ones have found: see matches.h */
    bool is_screened; /* a device screens its pairs, instead of multiplying them */
    bool is_vector;   /* C is one row, so messages name a tile by its columns */

    /* The conditions beyond those that block_ok tests for all.  NULL: there are none. */
    bool (*is_valid)(const struct block *block);

    /* By enum block_side: the bytes of an operand that every tile needs whole.  NULL: it is a
     * matrix, and is cut into panels. */
    size_t (*whole_len[2])(const struct block *block);

    /* The length of the result that begins with these bytes, or 0 if none does.  NULL: the result
     * is the matrix C. */
    size_t (*result_len)(const void *start, size_t len);

    /* The operations for one row of C.  NULL: 2 n k. */
    double (*row_flops)(const struct block *block);

    /* The block_cost of one of them.  NULL: 1 in f32, and 2 in f64. */
    double (*flop_cost)(const struct block *block);
};

extern const struct shape_op shape_op_product, shape_op_sum, shape_op_inference, shape_op_search;

static inline const struct shape_op *shape_op_of(const struct block *block)
{
    static const struct shape_op *const all[BLOCK_OPS] = {
        [BLOCK_MULTIPLY] = &shape_op_product,
        [BLOCK_COMBINE] = &shape_op_sum,
        [BLOCK_INFER] = &shape_op_inference,
        [BLOCK_SEARCH] = &shape_op_search,
    };

    return all[block->op];
}

#endif
