/* SPDX-License-Identifier: MIT */
#ifndef RDT_CORE_CODEL_H
#define RDT_CORE_CODEL_H

/*
 * The state machine of CoDel (RFC 8289, section 5), asked once for each datagram in the order in
 * which they reach the head of the queue.  A zeroed state is the initial one.
 */

#include <stdbool.h>
#include <stdint.h>

struct codel_config {
    uint64_t target_ns; /* 0: the queue has no CoDel */
    uint64_t interval_ns;
    bool marks_ecn;
};

struct codel {
    uint64_t first_above_ns; /* an interval after the delay rose to the target; 0: it is below */
    uint64_t drop_next_ns;
    uint32_t count;
    uint32_t last_count;
    bool is_dropping;
};

struct codel_sample {
    uint64_t dequeue_ns;
    uint64_t sojourn_ns;
    bool has_backlog; /* the queue holds more than one datagram of the largest size */
};

/* Returns true if this datagram is to be dropped or marked. */
bool codel_on_dequeue(struct codel *codel, const struct codel_config *config,
                      const struct codel_sample *sample);

#endif
