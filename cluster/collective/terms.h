/* SPDX-License-Identifier: MIT */
#ifndef CLUSTER_COLLECTIVE_TERMS_H
#define CLUSTER_COLLECTIVE_TERMS_H

/* The arithmetic on one chunk of a compressed or weighted sum.  `bytes` has COLLECTIVE_CHUNK_LEN.
 */

#include <cluster/collective/operation.h>

/* Encodes the term of this rank's idx-th leaf, and returns its length. */
size_t terms_encode(const struct operation *op, const struct chunk *chunk, uint32_t idx,
                    uint8_t *bytes);

/* Writes the weighted sum of the first leaves to the chunk's output, and describes it in `out`. The
 * terms are encoded, one for each leaf in order, except that the first may be such a sum itself.
 * Its `loss` is the leaves' part of the terms' mean sampled squares.  false: one is missing or
 * malformed. */
bool terms_add_weighted(const struct operation *op, const struct chunk *chunk,
                        const struct partial *terms, size_t count, struct partial *out);

/* Adds the chunk's spread to the caller's, if its slice belongs to one of this rank's leaves. */
void terms_count_spread(const struct operation *op, const struct chunk *chunk, double spread);

/* Encodes the total, which is in the chunk's output, and returns its length. */
size_t terms_encode_total(const struct operation *op, const struct chunk *chunk, uint8_t *bytes);

/* Of a sum that is not weighted.  false: the bytes are malformed. */
bool terms_decode(const struct operation *op, const struct chunk *chunk, uint32_t leaf,
                  const uint8_t *bytes, float *values);

#endif
