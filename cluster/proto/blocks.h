/* SPDX-License-Identifier: MIT */
#ifndef CLUSTER_PROTO_BLOCKS_H
#define CLUSTER_PROTO_BLOCKS_H

/*
 * A block is a computation C = op(A, B): a whole request, or the part of one that goes to a node.
 * Messages: docs/protocol.md, "Blocks".
 */

#include <cluster/proto/body.h>

enum {
    BLOCK_TERMS_MAX = 256,
    BLOCK_SEARCH_K_MAX = 1 << 22, /* values in a row; a search does not cut rows into slices */
    BLOCK_SLOTS = 1 << 18,        /* panels that a node holds */
    BLOCK_DEPTH_MAX = 512,        /* unanswered tiles at a node */
    BLOCK_SLICES_MAX = 4096,      /* of all those tiles, that it has not yet computed */
    BLOCK_ENCODED_LEN = 66,
    BLOCK_BODY_MAX = 128 /* of either encoding below */
};

enum block_op {
    BLOCK_MULTIPLY, /* A (batch, m, k) times B (batch, k, n) */
    BLOCK_COMBINE,  /* the k rows of B (k, n), weighted by the k doubles of A and added; m is 1 */
    BLOCK_INFER,    /* the model B applied to the samples A (m, k), in f32 */
    BLOCK_SEARCH    /* the matches between the rows of A (m, k) and of B (n, k): see matches.h */
};

enum block_side { BLOCK_A, BLOCK_B, BLOCK_C };

/* The type in which an operand is stored and sent.  The machine that computes widens it. */
enum block_type {
    BLOCK_WIDE, /* that of the arithmetic */
    BLOCK_I8,
    BLOCK_U8,
    BLOCK_I16,
    BLOCK_U16,
    BLOCK_F16,
    BLOCK_I32, /* this and the rest are narrow only in f64 */
    BLOCK_U32,
    BLOCK_F32
};

enum search_metric { SEARCH_COSINE, SEARCH_DOT, SEARCH_EUCLIDEAN };

struct search_options {
    enum search_metric metric;
    uint32_t top;     /* the number of matches for each row; 0: all that reach the threshold */
    double threshold; /* the lowest score of a match.  The score of a distance d is -d. */
    bool is_checked;  /* the dispatcher sets it: a node tests its products by Freivalds' method */
};

struct block {
    enum block_op op;
    bool f64;
    bool transposed[2]; /* MULTIPLY: A or B is stored transposed.  SEARCH: false and true. */
    bool broadcast[2];  /* MULTIPLY: one A or B serves the whole batch */
    bool exact;         /* one thread computes it, so that the bits do not depend on threads */
    /* A and B are the same stored matrix, and exactly one of them is transposed.  Only the upper
     * triangle is computed, and a search does not match a row with itself. */
    bool symmetric;
    bool mirrored; /* a tile above such a block's diagonal, which also serves the one below it */
    bool has_integers; /* MULTIPLY: the whole of A and B holds only integers, whatever the type */
    bool is_band;    /* MULTIPLY of one matrix: its slices are added in double, and rounded once */
    bool is_ordered; /* MULTIPLY: it has the arithmetic of nn/internal/ordered.h, as on a device */
    bool has_device; /* the process that planned the job computes it on a device; it is not sent */
    bool suits_device; /* a machine with a device computes its tiles there; it is not sent either */
    enum block_type stored[2];        /* MULTIPLY and SEARCH */
    uint64_t batch, m, n, k;          /* C is (batch, m, n) */
    uint64_t model_len, sample_flops; /* INFER */
    struct search_options search;
};

/* Are the fields consistent, and small enough for BLAS and for size_t? */
bool block_ok(const struct block *block);

/* Whether it pairs each row of A with each column of B, so that its tiles share large panels. */
bool block_has_factors(const struct block *block);

/* Whether a node gives all of it to one thread. */
static inline bool block_is_undivided(const struct block *block)
{
    return block->exact || block->is_ordered;
}

/* For elements of NumPy's kind 'b', 'u', 'i' or 'f' with `item` bytes.  Those that are at least as
 * wide as the arithmetic give BLOCK_WIDE, and are converted before they are sent. */
enum block_type block_type_for(char kind, size_t item, bool f64);

/* The bytes of an element: in the arithmetic, and as one side is stored. */
size_t block_item(const struct block *block);
size_t block_stored_item(const struct block *block, enum block_side side);

/* The stored bytes of one side.  A search's result has no fixed length, and counts as 0. */
size_t block_len(const struct block *block, enum block_side side);

/* The length of the block's result that begins with these bytes, or 0 if none does. */
size_t block_result_len(const struct block *block, const void *start, size_t len);

/* The bytes of the wide copies of its narrow operands, and of the narrow ones of wide integers. */
size_t block_widened_len(const struct block *block);

double block_flops(const struct block *block);

/* The work in f32 operations, including an allowance for memory traffic. */
double block_cost(const struct block *block);

size_t block_encode(const struct block *block, uint8_t out[BLOCK_BODY_MAX]);
bool block_decode(struct block *out, const uint8_t *body, size_t len);

struct block_welcome {
    uint64_t needed;            /* bytes that a node must have; 0: blocks are cut to fit */
    char kernel[BODY_NAME_MAX]; /* of OpenBLAS */
    bool awaits_devices;        /* a node starts its device before it joins, even under `auto` */
};

size_t block_welcome_encode(const struct block_welcome *welcome, uint8_t out[BLOCK_BODY_MAX]);
bool block_welcome_decode(struct block_welcome *out, const uint8_t *body, size_t len);

#endif
