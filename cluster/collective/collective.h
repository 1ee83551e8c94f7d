/* SPDX-License-Identifier: MIT */
#ifndef CLUSTER_COLLECTIVE_COLLECTIVE_H
#define CLUSTER_COLLECTIVE_COLLECTIVE_H

/*
 * Collective operations on float vectors, as a state machine without I/O, clocks or globals.  The
 * caller carries its messages between the ranks: reliably, once each, in any order.
 *
 * All ranks start the same operations in the same order, and several may be pending at once.  Sums
 * follow the fixed tree of tree.h, so their bits depend neither on the number of ranks nor on the
 * schedule, except with ROUTE_RING.  They are computed on the calling thread, in its floating-point
 * mode.  After an error or the loss of a rank, free the group and form a new one.
 */

#include <cluster/collective/route.h>
#include <cluster/collective/tree.h>

enum {
    COLLECTIVE_HEADER = 32,   /* bytes of a message before its floats */
    COLLECTIVE_CHUNK = 16320, /* floats of a message at most; rdt then needs no posted buffer */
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

/* Takes a message from another rank.  One for an operation not yet started is kept until then. */
int collective_on_message(struct collective *collective, const uint8_t *bytes, size_t len);

/* Whether an operation has not yet finished on this rank. */
bool collective_is_pending(const struct collective *collective);

#endif
