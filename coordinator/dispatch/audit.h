/* SPDX-License-Identifier: MIT */
#ifndef COORDINATOR_DISPATCH_AUDIT_H
#define COORDINATOR_DISPATCH_AUDIT_H

/* What follows from a wrong result.  A failed check names the faulty node, which is dropped.  Two
 * different copies of a tile do not, so they end the job. */

#include <coordinator/dispatch/node_queue.h>
#include <coordinator/job/lifecycle.h>

/* It starts zeroed, except for `life`. */
struct audit {
    struct lifecycle *life;
    bool mixed; /* some node rounds differently, so copies cannot be compared */
    bool disagreed;
    uint32_t wrong_count;
    uint64_t wrong[COORD_NODES_MAX]; /* instances that failed the check */
};

/* After a LOCAL_STORE whose tile is counted as done.  It reopens a faulty node's tiles in all
 * checked searches of the list `unfinished`. */
void audit_on_stored(struct audit *audit, const struct local_task *task,
                     struct operation *unfinished);

/* Remembers the hash of an exact tile's first result, and compares any later one with it. */
void audit_compare_copies(struct audit *audit, const struct member *member,
                          const struct assignment *assignment);

#endif
