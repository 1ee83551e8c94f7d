/* SPDX-License-Identifier: MIT */
#ifndef LIB_STANDBY_H
#define LIB_STANDBY_H

/*
 * Takes a rank through the stages of growth.h, and owns the further stripes until they are in use.
 * Until then their failure, as behind a firewall, does not affect the group, whose calls continue.
 * Except for standby_observe, the functions take the lock of the first stripe's thread.
 */

#include "group.h"
#include "load.h"

/* Starts zeroed, apart from `first`. */
struct standby {
    struct gradwire_group *first;
    struct gradwire_group *extras[GROWTH_THREADS_MAX - 1];
    uint32_t extras_count;
    /* Under the lock of the first stripe's thread: */
    struct growth growth;
    struct thread_load load;
    bool has_counted_paths, is_cancelled;
};

/* On the first stripe's thread, around each step.  true: further threads are wanted. */
bool standby_observe(struct standby *standby);

/* Blocks until all ranks have connected `extras`.  false: they never will. */
bool standby_connect(struct standby *standby, struct sockets *sockets);

/* Reports that this rank holds back the collectives after that many. */
void standby_pause(struct standby *standby, uint64_t calls_count);

/* true: all ranks have paused, and `*first_call` is the index of the first collective to stripe.
 * false: a rank has declined, or the group has ended. */
bool standby_await_pauses(struct standby *standby, uint64_t *first_call);

/* Declines, and closes `extras`. */
void standby_give_up(struct standby *standby);

/* From any thread.  Ends the waits above. */
void standby_cancel(struct standby *standby);

#endif
