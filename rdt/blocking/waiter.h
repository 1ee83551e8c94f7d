/* SPDX-License-Identifier: MIT */
#ifndef RDT_BLOCKING_WAITER_H
#define RDT_BLOCKING_WAITER_H

/*
 * One sleep of one thread, which other threads can end singly.
 *
 * DESIGN: ending it has two halves, so that the system call can follow the release of a lock.  By
 * then the waiter may be gone.  That rules out a condition variable, but a futex is only an
 * address, and whoever uses that address next must tolerate a spurious wake-up anyway.
 */

#include <stdatomic.h>
#include <stdbool.h>
#include <stdint.h>

/* It starts as all zero. */
struct waiter {
    atomic_uint is_released;
};

/* Returns once the waiter is released or until_ns has come.  None of these calls changes errno. */
void waiter_sleep(struct waiter *w, uint64_t until_ns);

/* Call both in this order.  The waiter must exist only for the first. */
void waiter_release(struct waiter *w);
void waiter_wake(struct waiter *w);

#endif
