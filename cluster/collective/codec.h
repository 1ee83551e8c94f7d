/* SPDX-License-Identifier: MIT */
#ifndef CLUSTER_CODEC_H
#define CLUSTER_CODEC_H

/*
 * Compression of float vectors.  No state, allocation or randomness: the output depends only on
 * the arguments, on every CPU and whether or not the thread flushes subnormals to zero.
 *
 * CODEC_F32 copies bits.  All other codecs round to nearest even, and:
 *  - treat magnitudes below 2^-100 as +0;
 *  - saturate finite values (CODEC_F16 at 65504) instead of overflowing;
 *  - keep divergence visible: a block with a NaN or an infinity decodes to a block with one.
 *    CODEC_INT8 and CODEC_INT4 turn that whole block into NaN.
 *
 * Encoded bytes need no alignment and carry no header: the receiver must know the codec and count.
 * The buffers of one call must not overlap.
 */

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

/* Constant and name of each codec that training and the collectives offer.  A new one also needs a
 * format and its kernels in codec.c. */
#define CODECS(X)                                                                                  \
    X(CODEC_F32, f32)                                                                              \
    X(CODEC_BF16, bf16)                                                                            \
    X(CODEC_F16, f16)                                                                              \
    X(CODEC_INT8, int8) /* per block: a bf16 scale, then one signed byte per value */              \
    X(CODEC_TOPK, topk) /* per block: the largest values as (u16 index, bf16), by rising index */

#define CODEC_CONSTANT(kind, name) kind,
enum codec_kind {
    CODECS(CODEC_CONSTANT)
    /* The number of CODECS.  It is no codec: checkpoints and messages use it for "auto". */
    CODEC_KINDS,
    /* Only for weight deltas of elastic groups.  As CODEC_INT8, with two values in each byte. */
    CODEC_INT4,
    /* Only for gradients of elastic groups.  They need a seed, so rotated.h has their kernels. */
    CODEC_ROT8,
    CODEC_ROT4,
    CODEC_ROT6,
};

enum {
    CODEC_LIMIT = CODEC_ROT6 + 1, /* the length of an array that any codec may index */
    CODEC_INT8_BLOCK = 128,       /* also of CODEC_INT4 */
    CODEC_TOPK_BLOCK = 65536,
    CODEC_PPM = 1000000,
};

struct codec {
    enum codec_kind kind;
    uint32_t keep_ppm; /* if sparse: share of each block sent, rounded up; 1 to CODEC_PPM */
};

const char *codec_name(enum codec_kind kind);

/* Accepts the names of CODECS. */
bool codec_parse(const char *name, enum codec_kind *kind);

/* Accepts the name of every dense codec, CODEC_INT4 included. */
bool codec_parse_dense(const char *name, enum codec_kind *kind);

bool codec_parse_rotated(const char *name, enum codec_kind *kind);

/* Whether `kind` is a codec that sends every value, and needs no seed.  Safe on any number. */
bool codec_is_dense(uint32_t kind);

/* Whether it is one of rotated.h.  Safe on any number. */
bool codec_is_rotated(uint32_t kind);

/* Of each value that is sent, without the scales. */
uint32_t codec_bits(enum codec_kind kind);

/* Whether it sends only some of the values.  The sender then has to keep a residual. */
bool codec_is_sparse(enum codec_kind kind);

/* Check a codec that came from outside; the functions below assert this.  The next two also take
 * a rotated one. */
bool codec_is_valid(struct codec codec);

/*
 * Floats per block.  Any count can be encoded.  Chunks cut at multiples of the block give the same
 * bytes as the whole vector, and the chunk that starts at float i starts at byte codec_len(i).
 */
size_t codec_block(struct codec codec);

/* The exact encoded size of `count` floats; at most 4 * count. */
size_t codec_len(struct codec codec, size_t count);

/*
 * Writes codec_len() bytes.  With a `residual` (count floats, initially zero; may be NULL), encodes
 * values + residual and stores the error of that encoding in it, or 0 where the error is not
 * finite.  CODEC_F32 sends the whole residual and clears it.  CODEC_TOPK uses 128 KiB of stack.
 */
void codec_encode(struct codec codec, const float *values, float *residual, size_t count,
                  void *bytes);

/* Whether codec_decode() would accept these bytes.  Safe on any input. */
bool codec_check(struct codec codec, const void *bytes, size_t len, size_t count);

/* Writes all `count` values.  Returns false and writes nothing if the bytes are malformed. */
bool codec_decode(struct codec codec, const void *bytes, size_t len, float *values, size_t count);

#endif
