/* SPDX-License-Identifier: MIT */
#ifndef NETEM_MEDIUM_H
#define NETEM_MEDIUM_H

/*
 * A half-duplex medium: several queues share it, and it carries one packet at a time.  Queues with
 * waiting packets take turns, a packet each, so a slow one takes air time from all others, as in
 * 802.11.  No clock, no I/O.
 */

#include <rdt/rdt.h>

enum { MEDIUM_QUEUES_MAX = 128 };

struct medium_packet;

struct medium_queue {
    uint64_t rate_bps;
    uint64_t limit_bytes;
    uint64_t bytes; /* waiting */
    uint64_t dropped;
    struct medium_packet *head, *tail;
};

/* Starts zeroed. */
struct medium {
    struct medium_queue queues[MEDIUM_QUEUES_MAX];
    int count;
    int last;         /* the queue that sent last */
    uint64_t free_ns; /* when its packet ended */
    struct medium_packet *lent;
};

/* A packet of this queue occupies the medium for its length at `rate_bps`. */
struct medium_queue *medium_add(struct medium *medium, uint64_t rate_bps, uint64_t limit_bytes);
void medium_close(struct medium *medium);

/* Copies the packet, or drops and counts it if the queue is full. */
void medium_put(struct medium_queue *queue, const struct rdt_arrival *packet, uint64_t now_ns);

/* Takes a packet that has crossed the medium and returns its queue, or NULL.  The bytes are valid
 * until the next call. */
struct medium_queue *medium_next(struct medium *medium, uint64_t now_ns, struct rdt_arrival *out);

/* When the next packet has crossed it; UINT64_MAX: none is waiting. */
uint64_t medium_deadline(const struct medium *medium);

#endif
