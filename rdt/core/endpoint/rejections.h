/* SPDX-License-Identifier: MIT */
#ifndef RDT_CORE_REJECTIONS_H
#define RDT_CORE_REJECTIONS_H

/* The latest handshakes that failed over keys, kept for rdt_next_rejection.  Starts zeroed. */

#include <rdt/rdt.h>

enum { REJECTIONS_MAX = 16 };

struct rejections {
    struct rdt_rejection ring[REJECTIONS_MAX];
    uint32_t cids[REJECTIONS_MAX]; /* tell a new attempt from a retransmitted INIT */
    uint64_t count, taken;
};

/* Overwrites the oldest when the ring is full. */
void rejections_put(struct rejections *rejections, const struct rdt_rejection *rejection,
                    uint32_t cid);
bool rejections_next(struct rejections *rejections, struct rdt_rejection *out);

#endif
