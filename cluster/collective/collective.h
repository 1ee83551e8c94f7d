/* SPDX-License-Identifier: MIT */
#ifndef CLUSTER_COLLECTIVE_COLLECTIVE_H
#define CLUSTER_COLLECTIVE_COLLECTIVE_H

/*
 * Collective operations on vectors, as a state machine without I/O, clocks or globals.  The
 * caller carries its messages between the ranks: reliably, once each, in any order.
 *
 * All ranks start the same operations in the same order, and several may be pending at once.  Sums
 * follow the fixed tree of tree.h, so their bits depend neither on the number of ranks nor on the
 * schedule, except with ROUTE_RING.  They are computed on the calling thread, in its floating-point
 * mode.  After an error or the loss of a rank, free the group and form a new one.
 */

#include <cluster/collective/codec.h>
#include <cluster/collective/route.h>
#include <cluster/collective/tree.h>

enum {
    COLLECTIVE_HEADER = 32,   /* bytes of a message before its floats */
    COLLECTIVE_CHUNK = 16320, /* floats of a message at most; rdt then needs no posted buffer */
    COLLECTIVE_CHUNK_LEN = COLLECTIVE_CHUNK * sizeof(float),
    COLLECTIVE_ENOMEM = -1,
    COLLECTIVE_EPROTOCOL = -2 /* a message does not fit the operations started here */
};

struct collective_config {
    struct route_group group;
    /* Returns memory for a message of `len` bytes to a rank, or NULL if there is none.  It is
     * filled before the collective_* call in progress returns. */
    uint8_t *(*message)(void *context, uint32_t rank, size_t len);
    void *context;
};

struct collective; /* opaque */

int collective_open(struct collective **out, const struct collective_config *config);
void collective_free(struct collective *collective);

/* ---------- any element type, one leaf per rank, sent at the caller's pace ---------- */

/* With the blocks that each takes.  Buffers that a rank does not use are NULL. */
enum collective_kind {
    COLLECTIVE_ALL_REDUCE,     /* one */
    COLLECTIVE_REDUCE_SCATTER, /* block r is reduced into `out` of rank r */
    COLLECTIVE_ALL_GATHER,     /* block r comes from `in` of rank r */
    COLLECTIVE_BROADCAST,      /* one */
    COLLECTIVE_REDUCE,         /* one */
    COLLECTIVE_EXCHANGE        /* block r goes to rank r; block size + r comes from it */
};

/* Borrowed while the operation is pending.  A block's `out` may be its `in`; nothing else overlaps.
 */
struct collective_block {
    const void *in;
    void *out;
    size_t count;
};

/* All ranks must agree on everything but the pointers. */
struct collective_call {
    enum collective_kind kind;
    enum route_schedule schedule; /* a ring has no reduction but the sum, and no codec */
    struct element_op op;
    uint32_t root;
    struct collective_block *blocks; /* collective_blocks() of them */
    size_t chunk_len;                /* 0: the maximum */
    struct codec codec;              /* encodes each rank's term of an all-reduce of floats */
    float *residual;                 /* as for codec_encode */
};

uint32_t collective_blocks(enum collective_kind kind, uint32_t size);

/* Adds an operation.  Returns 0 or a negative code. */
int collective_start(struct collective *collective, const struct collective_call *call);

/* Starts one chunk, or takes one message that came early.  false: neither is left. */
bool collective_advance(struct collective *collective);

/* ---------- floats, any leaves per rank, sent at once with the group's schedule ---------- */

/* The terms of a sum.  The floats, `out`, `loss` and `cuts` are borrowed while it is pending. */
struct collective_sum {
    const uint32_t
        *cuts; /* (size + 1): rank r holds leaves cuts[r] ... cuts[r + 1] - 1; NULL: leaf r */
    const struct partial *parts; /* this rank's subtrees, as tree_parts gives them */
    size_t parts_count;
    size_t count; /* floats */
    float *out;   /* may be the floats of one of the parts */
    double *loss; /* receives the sum of the parts' `loss`; may be NULL */
};

/* Rank r's slice of a vector is the floats collective_slice(r) ... collective_slice(r + 1) - 1. */
size_t collective_slice(size_t count, uint32_t size, uint32_t rank);

/* Each starts an operation and returns 0 or a negative code.  Reduce-scatter writes only this
 * rank's slice of `out`; all-gather reads this rank's slice of `floats` and fills in the others. */
int collective_all_reduce(struct collective *collective, const struct collective_sum *sum);
int collective_reduce_scatter(struct collective *collective, const struct collective_sum *sum);
int collective_all_gather(struct collective *collective, float *floats, size_t count);
int collective_broadcast(struct collective *collective, float *floats, size_t count, uint32_t root);
int collective_barrier(struct collective *collective);

/* ---------- progress ---------- */

/* Takes a message from another rank.  One for an operation not yet started is kept until then. */
int collective_on_message(struct collective *collective, const uint8_t *bytes, size_t len);

/* Whether an operation has not yet finished on this rank. */
bool collective_is_pending(const struct collective *collective);

/* The number of operations before the oldest pending one. */
uint64_t collective_finished(const struct collective *collective);

/* 0, or the first error. */
int collective_status(const struct collective *collective);

#endif
