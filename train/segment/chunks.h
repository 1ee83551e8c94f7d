/* SPDX-License-Identifier: MIT */
#ifndef TRAIN_SEGMENT_CHUNKS_H
#define TRAIN_SEGMENT_CHUNKS_H

/*
 * Sends and receives the chunks of a vector.  Mail to the sender's own rank is encoded like any
 * other, so the bits do not depend on where the workers are.  A failure ends the segment.
 */

#include <train/buckets.h>
#include <train/segment/segment.h>

enum { CHUNKS_ALL_RANKS = INT32_MAX };

/* The same ranges as nn_optim's `part` of `parts`. */
struct bucket chunks_range(const struct segment *segment, uint32_t chunk);

void chunks_send_bytes(struct segment *segment, uint32_t rank, struct mail_header header,
                       const void *body, size_t len);

/* Encodes a chunk's values with the mode's codec.  If `decoded` is given, it gets what the receiver
 * will see; it may be `values`. */
void chunks_send(struct segment *segment, uint32_t rank, struct mail_header header,
                 const float *values, float *decoded);

/* The same with error feedback: adds `values` to the residual, sends that, and keeps what was lost.
 */
void chunks_send_with_residual(struct segment *segment, uint32_t rank, struct mail_header header,
                               const float *values, float *residual);

/* Both consume the mail.  false: it has not arrived or is malformed. */
bool chunks_take_bytes(struct segment *segment, struct mail_key key, void *out, size_t len);
bool chunks_take(struct segment *segment, struct mail_key key, float *out);

/* to += factor * from. */
void chunks_add(float *restrict to, float factor, const float *restrict from, size_t count);

#endif
