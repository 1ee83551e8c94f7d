/* SPDX-License-Identifier: MIT */
#ifndef LIB_POLLING_H
#define LIB_POLLING_H

/*
 * DESIGN: a collective in shared memory needs no system call, so most of a small one's time would
 * go to waking the I/O thread and then the caller.  A caller that is about to wait therefore runs
 * the member's steps itself, with the port's lock.  It leaves the call to the I/O thread if that
 * takes long, needs the network, or gets no answer in about the time of those two wake-ups.
 *
 * A neighbour that does not answer may be waiting for this very core.  So each such poll doubles
 * the number of calls that do not poll, and on a busy machine almost none does.
 */

#include "port.h"

/* Starts zeroed. */
struct polling {
    uint64_t skip_count;      /* calls that are still to go without polling */
    uint64_t next_skip_count; /* after the next poll that gets no answer */
};

/* With the port's lock, as is the next.  Whether the caller can run a call that it is about to
 * submit. */
bool polling_suits(const struct member *member, const struct call *call);

/* After member_submit, in place of rdt_thread_wake.  It takes about a millisecond at most. */
void polling_run(struct polling *polling, struct port *port, struct member *member);

#endif
