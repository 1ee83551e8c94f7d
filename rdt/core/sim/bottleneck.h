/* SPDX-License-Identifier: MIT */
#ifndef RDT_CORE_BOTTLENECK_H
#define RDT_CORE_BOTTLENECK_H

/*
 * The policer and the queue of a simulated link.
 *
 * DESIGN: the queue is FIFO and its future capacity is known, so a datagram's departure is computed
 * when it arrives, and the queue stores nothing.  Events for each departure would instead wake the
 * caller when nothing is due.  Only CoDel's decision depends on later arrivals.  With it, the
 * caller holds each datagram until bottleneck_dequeue_time, and the bottleneck counts the bytes
 * held.
 *
 * Rates and traces run on "link time", which starts at the model's offset and stands still during a
 * pause.  All arguments are in the caller's time.
 */

#include "codel.h"
#include "timeline.h"

#include <rdt/link.h>

/* What a model adds to struct rdt_link_config.  All zero: nothing. */
struct bottleneck_config {
    uint64_t offset_ns;
    uint64_t pause_ns; /* at the end of each period, and shorter than it */
    uint64_t pause_period_ns;
    uint64_t police_bits_per_s;
    uint64_t bucket_bytes; /* 0: as large as the default queue of that rate */
    struct codel_config codel;
};

struct bottleneck {
    const struct rdt_link_config *steady; /* borrowed */
    const struct timeline *capacity;      /* borrowed; NULL: steady->rate_bps holds */
    struct bottleneck_config config;
    uint64_t start_ns;
    uint64_t free_ns;    /* when the last transmitted datagram leaves */
    uint64_t used_bytes; /* of `capacity`, used or missed up to that datagram */
    uint64_t held_bytes; /* behind that datagram, waiting for CoDel */
    uint64_t largest_bytes;
    double spent_tokens; /* bytes missing from the bucket at tokens_ns */
    uint64_t tokens_ns;
    struct codel codel;
};

enum admission {
    ADMISSION_PASS,
    ADMISSION_MARK, /* passes with ECN's CE */
    ADMISSION_POLICED,
    ADMISSION_FULL,
};

/* A datagram in the queue. */
struct bottleneck_entry {
    uint64_t arrival_ns;
    uint64_t bytes;      /* with the overhead */
    uint64_t bits_per_s; /* the steady rate that applies to it */
};

/* The bytes that the rate carries in `ms`, and at least 64 KiB. */
uint64_t bottleneck_default_bytes(uint64_t bits_per_s, unsigned ms);

/* Whether the capacity is the same at all times. */
bool bottleneck_is_steady(const struct bottleneck *b);
uint64_t bottleneck_link_time(const struct bottleneck *b, uint64_t time_ns);

enum admission bottleneck_admit(struct bottleneck *b, const struct rdt_arrival *datagram,
                                uint64_t now_ns);

/* Describes a datagram that joins the queue now, under the present settings. */
struct bottleneck_entry bottleneck_entry_of(const struct bottleneck *b,
                                            const struct rdt_arrival *datagram, uint64_t now_ns);

/* When the first byte of the oldest held datagram can leave. */
uint64_t bottleneck_dequeue_time(const struct bottleneck *b, const struct bottleneck_entry *head);

/* Takes that datagram out of held_bytes, and has CoDel decide on it at that time. */
enum codel_verdict bottleneck_dequeue(struct bottleneck *b, const struct bottleneck_entry *head,
                                      bool is_ecn_capable);

/* Sends a datagram after all that were transmitted before, and returns when its last byte leaves.
 */
uint64_t bottleneck_transmit(struct bottleneck *b, const struct bottleneck_entry *entry);

/* See rdt_link_capacity. */
uint64_t bottleneck_capacity(const struct bottleneck *b, uint64_t from_ns, uint64_t until_ns);

#endif
