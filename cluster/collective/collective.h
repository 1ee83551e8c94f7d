/* SPDX-License-Identifier: MIT */
#ifndef CLUSTER_COLLECTIVE_COLLECTIVE_H
#define CLUSTER_COLLECTIVE_COLLECTIVE_H

/*
 * Collective operations on vectors, as a state machine without I/O, clocks or globals.  The
 * caller carries its messages between the ranks: reliably, once each, in any order.
 *
 * All ranks start the same operations in the same order, and several may be pending at once.  Sums
 * follow the fixed tree of tree.h, so their bits depend neither on the number of ranks nor on the
 * schedule, except with ROUTE_RING; a weighted sum has no such exception.  They are computed on the
 * calling thread, in its floating-point mode.  After an error or the loss of a rank, free the group
 * and form a new one.
 */

#include <cluster/collective/encoding.h>
#include <cluster/collective/placement.h>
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
    /* NULL, or replaces the copy of a block's elements into `message`, after its header.  `values`
     * stays the same for as long as the receiver needs it, but only until operation `sequence`
     * (counted from 0) has finished here. */
    void (*lend)(void *context, uint8_t *message, const void *values, uint64_t sequence);
};

struct collective; /* opaque */
struct packer;

int collective_open(struct collective **out, const struct collective_config *config);
void collective_free(struct collective *collective);

/* From now on, packs chunks of float32 as `packer` directs, which is borrowed.  With NULL, as at
 * first, it packs none.  Ranks need not agree, since all accept packed chunks. */
void collective_set_packer(struct collective *collective, struct packer *packer);

/* The bytes by which packing has shortened this rank's messages since the previous call. */
size_t collective_take_saved_len(struct collective *collective);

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

/*
 * A weighted sum adds weight times term in the order of the leaves.  Every rank has a leaf or more.
 * Slice j, cut as by encoding_chunk, belongs to leaf j.  No term or partial sum is encoded twice,
 * so the bits depend on neither the ranks nor the route.  The call's `in`, `residual` and
 * `total_residual` are those of this rank's first leaf; the last covers only the leaf's slice.
 */
struct collective_weighting {
    const float *weights;           /* (leaves); NULL: the sum is not weighted */
    size_t stride, residual_stride; /* floats from one leaf's `in`, or residuals, to the next's */
    float fraction;                 /* with a residual, the term is this part of it, and not `in` */
    const struct vector_range *exact; /* as in struct encoding */
    size_t exact_count;
    double *spread; /* gains the terms' mean sampled squares, less the total's, over own slices */
    uint8_t *encoded_total;       /* receives the total as it travels; may be NULL */
    const size_t *encoded_starts; /* (chunks): the offset of each in that */
};

/* All ranks must agree on everything but the buffers.  Pointers are borrowed while the operation is
 * pending, except `blocks` and `parts`.  Those after `blocks` may be NULL. */
struct collective_call {
    enum collective_kind kind;
    enum route_schedule schedule; /* a ring has only plain and weighted sums */
    /* NULL, or the ranks' hosts and zones, so that data crosses their links once (hierarchy.h).  A
     * star, a tree and the sums of a ring ignore it. */
    const struct layout *layout;
    struct element_op op;
    uint32_t root;
    struct collective_block *blocks; /* collective_blocks() of them */
    size_t chunk_len;                /* 0: the maximum */
    size_t
        granule; /* chunks of a plain all-reduce start at multiples of so many elements; 0: any */

    /* The rest is for an all-reduce of floats.  Without `cuts`, rank r has leaf r. */
    const uint32_t *cuts;        /* (size + 1): it has leaves cuts[r] ... cuts[r + 1] - 1 */
    const struct partial *parts; /* of a plain sum: this rank's subtrees, in place of `in` */
    size_t parts_count;
    double *loss; /* receives the sum of the parts' `loss` */

    struct codec codec, total_codec;  /* of the terms; of the totals, which their owners encode */
    float *residual, *total_residual; /* as for codec_encode; unless weighted, they may be one */
    struct collective_weighting weighting;

    /* Only with a rotated `total_codec`, which needs a granule of ROTATED_BLOCK and no residuals.
     * The total is not decoded: these codec_len() bytes replace the block's `out`.  It is encoded
     * with `seed`, and the term of rank r with seed + 1 + r. */
    uint8_t *rotated_total;
    uint64_t seed;
};

uint32_t collective_blocks(enum collective_kind kind, uint32_t size);

/* Adds an operation.  Returns 0 or a negative code. */
int collective_start(struct collective *collective, const struct collective_call *call);

/* Starts one chunk, or takes one message that came early.  false: neither is left. */
bool collective_advance(struct collective *collective);

/* Whether this rank has sent totals for a later part of an all-reduce than its own terms have
 * reached.  It should then advance even if those totals fill its window.  Otherwise the other ranks
 * run out of terms to send while they have nothing to sum, and their links idle. */
bool collective_is_behind(const struct collective *collective);

/* collective_start, then collective_advance until nothing is left. */
int collective_start_now(struct collective *collective, const struct collective_call *call);

/* Takes a message from another rank.  One for an operation not yet started is kept until then. */
int collective_on_message(struct collective *collective, const uint8_t *bytes, size_t len);

/*
 * For flow control.  Each message has a cost, about the memory that it takes to keep it.  A rank
 * that is told its messages' senders adds the cost to the sender's used length once the message has
 * been added or passed on.  A total or a forwarded term counts as used on arrival, because ranks
 * forward them out of turn.  A rank may stop calling collective_advance while the others have not
 * used what it sent, provided that it calls collective_take_early.  This cannot deadlock: a rank
 * that has not started the group's oldest unfinished chunk has nothing unused.
 */
int collective_on_message_from(struct collective *collective, uint32_t sender, const uint8_t *bytes,
                               size_t len);
uint64_t collective_sent_len(const struct collective *collective);
uint64_t collective_used_len(const struct collective *collective, uint32_t sender);

/*
 * Direct placement: in place of collective_on_message_from, a message may be passed in segments, as
 * its packets arrive.  A total is then written straight to the block's `out`, and so is the sum
 * with the last term that an owner needs.  Other messages are assembled in the memory that keeps
 * them.  Nothing is written after an error, or for an operation that has been dropped.
 *
 * The caller sets `sender` and `len`, and zeroes the rest.  It passes each byte once, in any order,
 * cut at multiples of 8, and then ends the message.  It may forget one after collective_free.
 */
struct collective_incoming {
    uint32_t sender;
    size_t len;
    uint8_t head[COLLECTIVE_HEADER];
    size_t head_len;     /* of the bytes that have arrived */
    struct piece *piece; /* holds the body, unless it is placed */
    struct chunk *chunk; /* the body is placed there */
    struct placement placement;
};

void collective_on_segment(struct collective *collective, struct collective_incoming *message,
                           size_t offset, const uint8_t *bytes, size_t len);
int collective_end_message(struct collective *collective, struct collective_incoming *message);

/* In place of ending it.  An operation that needs the message can no longer finish. */
void collective_drop_message(struct collective *collective, struct collective_incoming *message);

/* The bytes of all messages' bodies that were placed directly. */
uint64_t collective_placed_len(const struct collective *collective);

/* Takes one message that came before its operation started.  false: there is none. */
bool collective_take_early(struct collective *collective);

/* Drops the pending operations, and makes `sequence` the number of the next one.  Messages of all
 * earlier ones are ignored from now on.  The other ranks must do the same, at any time. */
void collective_skip_to(struct collective *collective, uint64_t sequence);

/* Whether an operation has not yet finished on this rank. */
bool collective_is_pending(const struct collective *collective);

/* The number of operations before the oldest pending one. */
uint64_t collective_finished(const struct collective *collective);

/* 0, or the first error. */
int collective_status(const struct collective *collective);

#endif
