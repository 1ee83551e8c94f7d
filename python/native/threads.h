/* SPDX-License-Identifier: MIT */
#ifndef COMPUTE_THREADS_H
#define COMPUTE_THREADS_H

/*
 * The one thread pool of a process that has loaded this library.  Its threads start when a call
 * first needs them, and start again in the child of a fork.
 */

#include <cluster/threads/thread_pool.h>

#include <stdbool.h>

/* Lends the pool, limited to `threads` (1 to THREAD_POOL_MAX).  NULL tells the caller to compute
 * alone: it wants one thread, the threads did not start, or another call has the pool and `waits`
 * is false.  A long call should wait, and a short one should not. */
struct thread_pool *compute_threads_take(uint32_t threads, bool waits);

/* Ends the loan.  `pool` may be NULL. */
void compute_threads_return(struct thread_pool *pool);

#endif
