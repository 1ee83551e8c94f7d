/* SPDX-License-Identifier: MIT */
#ifndef RDT_BLOCKING_QUEUE_LIMIT_H
#define RDT_BLOCKING_QUEUE_LIMIT_H

/*
 * How many bytes of messages may be under way in one direction of a socket.  Pure arithmetic.
 *
 * DESIGN: a message holds its buffer until its last byte has arrived, which under loss takes three
 * or four round trips.  The limit is what the path delivers in eight, so a flow that the limit
 * holds back can double.  It uses the shortest round trip, so that a full queue on a slow link adds
 * nothing.
 */

#include <stdint.h>

enum {
    QUEUE_LIMIT_MIN = 16 << 20,
    QUEUE_LIMIT_MAX = 128 << 20,
};

struct queue_limit {
    uint64_t bytes;
    uint64_t due_ns; /* of the next update; UINT64_MAX: the limit is fixed */
    uint64_t sampled_ns;
    uint64_t sampled_bytes;
};

struct queue_sample {
    uint64_t now_ns;
    uint64_t rtt_min_ns;
    uint64_t delivered_bytes; /* since the connection began */
};

/* With fixed_bytes of 0, the limit follows the path. */
void queue_limit_init(struct queue_limit *limit, uint64_t fixed_bytes);

/* Does nothing before due_ns. */
void queue_limit_update(struct queue_limit *limit, const struct queue_sample *sample);

#endif
