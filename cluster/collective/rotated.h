/* SPDX-License-Identifier: MIT */
#ifndef CLUSTER_COLLECTIVE_ROTATED_H
#define CLUSTER_COLLECTIVE_ROTATED_H

/*
 * CODEC_ROT8, CODEC_ROT6 and CODEC_ROT4, the codecs for gradients.  They are unbiased: over all
 * seeds, the mean of a decoded value is the value.  So the sender keeps no residual, and the errors
 * of different senders and steps average out.  The squared error is about 1.1 % of the values'
 * squares with four bits, 0.07 % with six, and 0.004 % with eight.  In a block that has a zero, or
 * values of very different sizes, the error is instead in proportion to each value: 3 to 35 % of
 * its square with four bits.
 *
 * As in codec.h, the output is the same on every CPU, magnitudes below 2^-100 count as zero, and a
 * block with a NaN or an infinity decodes to NaN.  Finite values saturate at 2^110.
 */

#include <cluster/collective/codec.h>

enum { ROTATED_BLOCK = CODEC_INT8_BLOCK };

/* The decoder needs the same as the encoder. */
struct rotation {
    enum codec_kind kind;
    uint64_t seed; /* a different one for each vector, so that their errors are independent */
    size_t first;  /* of the values within that vector; a multiple of ROTATED_BLOCK */
};

/* Writes codec_len() bytes. */
void rotated_encode(struct rotation rotation, const float *values, size_t count, uint8_t *bytes);

/* Reads codec_len() bytes.  Any bytes are valid. */
void rotated_decode(struct rotation rotation, const uint8_t *bytes, float *values, size_t count);

#endif
