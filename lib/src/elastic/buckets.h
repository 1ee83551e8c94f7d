/* SPDX-License-Identifier: MIT */
#ifndef LIB_ELASTIC_BUCKETS_H
#define LIB_ELASTIC_BUCKETS_H

/*
 * The ranges into which a member's vectors are cut.  Everything that works on a vector takes one
 * bucket at a time, so scratch memory does not grow with the model.
 *
 * Tensors are added to a bucket while they fit.  One that is larger than a bucket is cut between
 * rows, and shares no bucket with another, so that a codec's blocks start where tensors do.  Floats
 * between tensors belong to the bucket of the tensor before them.  Without tensors, all buckets but
 * the last are equal.
 */

#include <cluster/collective/codec.h>
#include <gradwire/elastic.h>

enum { BUCKET_FLOATS = 1 << 20 };

/* The limit for the buckets of rounds.  Those travel in turn, so even a small model needs several.
 */
size_t buckets_limit_in_rounds(size_t floats, size_t bucket_floats);

struct bucket {
    size_t first, count;
    size_t tensor;               /* the first that does not end before it */
    size_t offsets[CODEC_LIMIT]; /* in a vector that is encoded bucket by bucket */
};

/* Does not change once it is open. */
struct buckets {
    size_t floats, count;
    size_t largest;                  /* floats */
    size_t usual_len;                /* bytes of a full bucket; the unit of all limits on memory */
    size_t full_len;                 /* the same, but for fine buckets that of the usual ones */
    struct bucket *list;             /* (count + 1): the last is empty, and marks the end */
    struct gradwire_tensor *tensors; /* NULL: the caller has listed none */
    size_t tensors_count;
    bool has_narrow_tensors;
    /* These three are 0 except for fine buckets. */
    size_t parameters;      /* floats; a bucket starts there */
    size_t parameter_count; /* buckets before that.  A rotated codec leaves the others exact */
    bool is_reversed;       /* those travel from the last to the first, and the others follow */
    uint64_t hash;
};

/* The tensors are valid, and are copied.  false: no memory. */
bool buckets_open(struct buckets *buckets, size_t floats, const struct gradwire_tensor *tensors,
                  size_t tensors_count, size_t bucket_floats);

/*
 * Opens the *fine* buckets of the same vector, for gradients that are compressed or sent during the
 * backward pass.  They are small, so that the first can leave early and little is left at the end.
 * No block of a rotated codec spans two tensors, and no bucket has both parameters and other
 * floats.
 */
bool buckets_open_fine(struct buckets *buckets, const struct buckets *usual, size_t parameters,
                       bool is_reversed);
void buckets_close(struct buckets *buckets);

/* The index of the bucket that travels after so many others. */
size_t buckets_in_turn(const struct buckets *buckets, size_t turn);

/* Of a whole vector. */
size_t buckets_len(const struct buckets *buckets, enum codec_kind codec);

/* Some floats of a bucket.  They start at a multiple of CODEC_INT8_BLOCK from its first. */
struct tile {
    const struct bucket *bucket;
    size_t first, count; /* in the vector */
};

struct tile buckets_whole(const struct buckets *buckets, size_t idx);

/* Here and below, `values` points to the first float of the tile or bucket, and `vector` to a whole
 * one. */
void tile_encode(struct tile tile, enum codec_kind codec, const float *values, uint8_t *vector);
void tile_decode(struct tile tile, enum codec_kind codec, const uint8_t *vector, float *values);

/* The rows of a matrix that lie in a bucket. */
struct matrix_part {
    const struct gradwire_tensor *tensor;
    size_t offset, rows; /* the first is in floats, from the start of the bucket */
};

/* Finds the next that is subject to the merge rule; the first if `tensor` is NULL.  false: there is
 * none. */
bool buckets_next_matrix(const struct buckets *buckets, size_t idx, struct matrix_part *part);

/* Sets the floats that belong to no tensor to 0. */
void buckets_clear_gaps(const struct buckets *buckets, size_t idx, float *values);

/* To the precision in which the caller holds each tensor. */
void buckets_round(const struct buckets *buckets, struct tile tile, float *values);

bool floats_are_finite(const float *values, size_t count);

/* Of their bits; not cryptographic. */
uint64_t floats_hash(const float *values, size_t count);

#endif
