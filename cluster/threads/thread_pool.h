/* SPDX-License-Identifier: MIT */
#ifndef CLUSTER_THREADS_THREAD_POOL_H
#define CLUSTER_THREADS_THREAD_POOL_H

/*
 * Threads that share parallel loops.  A loop consists of parts, which the threads take one by one.
 *
 * One outside thread uses the pool at a time.  It works as thread 0, so a pool of one starts no
 * thread.  A part may run a loop of its own.  Only thread_pool_open allocates.
 */

#include <stdint.h>

enum { THREAD_POOL_MAX = 256 };

struct thread_pool; /* opaque */

/* Parts that run at the same time get different values of `thread`, all below the pool's size.  A
 * thread whose part runs a loop takes no part from outside that loop until the loop has ended. */
typedef void thread_part_fn(void *arg, uint32_t part, uint32_t thread);

/* `threads` is 1 to THREAD_POOL_MAX.  Each new thread first calls `start`, unless that is NULL.
 * Returns 0, or -1 if there is no memory or a thread did not start. */
int thread_pool_open(struct thread_pool **out, uint32_t threads, void (*start)(void));
void thread_pool_free(struct thread_pool *pool);

/* From now on only the first `threads` are woken.  At first all are.  Call it outside any loop. */
void thread_pool_set_limit(struct thread_pool *pool, uint32_t threads);

/* How many threads a loop could expect now, including the caller.  Outside any loop this is the
 * limit.  In a part, it is that part's share of the threads of its loop. */
uint32_t thread_pool_available(const struct thread_pool *pool);

/* Calls `fn` once for each part, and returns when all calls have.  Parts are taken in ascending
 * order.  It wakes no more threads than it has parts for, or than are available, and the caller
 * takes every part that they have not.
 * A part must therefore never wait for another. */
void thread_pool_run(struct thread_pool *pool, uint32_t parts, thread_part_fn *fn, void *arg);

/* Offers one call of `fn` to an idle thread, so that it runs beside the caller's next loops.  `fn`
 * must not run a loop.  Call both functions outside any loop, and in pairs.  The second returns
 * when the call has, and makes the call itself if no thread has begun it. */
void thread_pool_start_task(struct thread_pool *pool, thread_part_fn *fn, void *arg);
void thread_pool_finish_task(struct thread_pool *pool);

#endif
