/* SPDX-License-Identifier: MIT */
#ifndef CLUSTER_CAUTION_H
#define CLUSTER_CAUTION_H

/*
 * What the driver's counters say that the person at the screen can change.  Each is said once.
 */

#include <cluster/runtime/event.h>
#include <rdt/rdt.h>
#include <stdbool.h>
#include <stdint.h>

struct caution_facts {
    uint64_t asked_bytes; /* for each of the socket's buffers */
    uint64_t receive_bytes;
    uint64_t send_bytes;
    uint64_t memory_refusals; /* connections for which the system had no memory */
    int send_error;           /* errno of the newest refusal to send; 0: none */
    int io_uring_refused;     /* errno; 0: it is in use */
    bool has_gso;
};

struct caution {
    bool clamped_said;
    bool refusals_said;
    bool epoll_said;
    bool memory_said;
    uint64_t rejections_paid_ns; /* when the rate limit has recovered fully */
};

/* The next warning, or false.  Call it until it is. */
bool caution_next(struct caution *caution, const struct caution_facts *facts, struct event *event);

/* The log line for a peer with the wrong key.  false: over the rate limit, which keeps unknown
 * hosts from filling the disk. */
bool caution_rejection(struct caution *caution, const struct rdt_rejection *rejection,
                       uint64_t now_ns, struct event *event);

#endif
