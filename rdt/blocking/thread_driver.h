/* SPDX-License-Identifier: MIT */
#ifndef RDT_BLOCKING_THREAD_DRIVER_H
#define RDT_BLOCKING_THREAD_DRIVER_H

/* What the blocking interface needs of a thread beyond rdt/thread.h. */

#include "../uring/loop.h"
#include "list.h"

#include <pthread.h>
#include <rdt/thread.h>

/* How long a peer waits for the program to answer, before it sends a probe (CONN_ANSWER_NS). */
enum { THREAD_LEASE_NS = 200000 };

/* What the thread leaves to callers for THREAD_LEASE_NS, to save the hand-overs. */
enum lease {
    LEASE_NONE,
    LEASE_SEND, /* the output waits for thread_send, so that an answer carries the acknowledgement
                 */
    LEASE_BOTH, /* the input waits for thread_wait_for_input too */
};

/* The threads that wait for one condition.  It starts as all zero, and the lock guards it. */
struct waitlist {
    struct list threads;
};

/* As pthread_create, with asynchronous signals blocked in the new thread.  RDT_ESYS. */
int thread_spawn(pthread_t *id, void *(*function)(void *), void *arg);

/* As rdt_thread_start. */
int thread_start(struct rdt_thread **out, const struct rdt_thread_config *config,
                 struct loop_mode mode);

/* Whether a fork has left the thread behind in the parent.  Nothing under the lock is valid then.
 */
bool thread_is_inherited(const struct rdt_thread *t);

/* ---------- with the lock held ---------- */

/* Outside `step`, it is for the calls of rdt/tcp.h only, and for loop_warning, which needs no lock.
 */
struct rdt_uring *thread_driver(struct rdt_thread *t);

/* As rdt_thread_wake, but the unlock that follows does not use `t` once another thread can run. */
void thread_wake_now(struct rdt_thread *t);

/* Only for a `step` that may run on any thread, and posts no buffer with `segments`. */
void thread_offer_lease(struct rdt_thread *t, enum lease lease);

/* During a lease the thread sends soon anyway, and a wake would end it. */
bool thread_is_leased(const struct rdt_thread *t);

/* As rdt_thread_wake after a call that has made output.  During a lease, the caller sends it. */
void thread_send(struct rdt_thread *t);

/* Sends the output that a lease has delayed, even if that has just ended, and wakes the thread. */
void thread_send_delayed(struct rdt_thread *t);

/* As thread_wait.  During LEASE_BOTH, the caller receives and runs `step` itself. */
int thread_wait_for_input(struct rdt_thread *t, struct waitlist *list, uint64_t until_ns);

/* As rdt_thread_wait, but on one list, which on_failure must notify too.  The first one also
 * returns RDT_EINTR. */
int thread_wait(struct rdt_thread *t, struct waitlist *list, uint64_t until_ns);
int thread_wait_uninterrupted(struct rdt_thread *t, struct waitlist *list, uint64_t until_ns);

void thread_notify_one(struct rdt_thread *t, struct waitlist *list);
void thread_notify_all(struct rdt_thread *t, struct waitlist *list);

#endif
