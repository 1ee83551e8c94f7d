/* SPDX-License-Identifier: MIT */
#ifndef CLUSTER_THREADS_THREAD_SYSTEM_H
#define CLUSTER_THREADS_THREAD_SYSTEM_H

/*
 * All that the thread pool needs from the operating system.  The imitated machine in tools/bench
 * defines these functions itself, and so runs the real pool on cores that do not exist.
 */

#include <stdint.h>

/* A monotonic clock. */
uint64_t thread_clock_ns(void);

struct thread; /* opaque */

/* NULL: there is no memory, or a limit on threads is reached. */
struct thread *thread_start(void *(*run)(void *arg), void *arg);

/* Waits until `run` has returned, and frees the thread. */
void thread_join(struct thread *thread);

/* One pointer for each thread, which is NULL at first. */
void *thread_context(void);
void thread_set_context(void *context);

/* A counter of notifications, for which one thread waits. */
struct thread_signal; /* opaque */

struct thread_signal *thread_signal_new(void); /* NULL: there is no memory */
void thread_signal_free(struct thread_signal *signal);

/* It enters the kernel only if the waiting thread sleeps. */
void thread_signal_notify(struct thread_signal *signal);

/* Takes one notification.  If there is none, it spins for up to `spin_ns`, and then sleeps. */
void thread_signal_wait(struct thread_signal *signal, uint64_t spin_ns);

#endif
