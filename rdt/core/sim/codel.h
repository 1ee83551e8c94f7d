/* SPDX-License-Identifier: MIT */
#ifndef RDT_CORE_CODEL_H
#define RDT_CORE_CODEL_H

/*
 * The state machine of CoDel (RFC 8289, section 5), asked once for each datagram as it leaves the
 * head of the queue.  After a drop, ask at once about the next datagram, which always exists: that
 * is the loop of the RFC's dequeue().  A zeroed state is the initial one.
 */

#include <stdbool.h>
#include <stdint.h>

struct codel_config {
    uint64_t target_ns; /* 0: the queue has no CoDel */
    uint64_t interval_ns;
    bool marks_ecn;
};

enum codel_verdict { CODEL_PASS, CODEL_MARK, CODEL_DROP };

struct codel {
    uint64_t first_above_ns; /* an interval after the delay rose to the target; 0: it is below */
    uint64_t drop_next_ns;
    uint32_t count;
    uint32_t last_count;
    bool is_dropping;
    bool has_just_dropped; /* the datagram before this one */
};

struct codel_sample {
    uint64_t dequeue_ns;
    uint64_t sojourn_ns;
    bool has_backlog; /* more than one datagram of the largest size waits behind it */
    bool is_ecn_capable;
};

enum codel_verdict codel_on_dequeue(struct codel *codel, const struct codel_config *config,
                                    const struct codel_sample *sample);

#endif
