/* SPDX-License-Identifier: MIT */
#ifndef RDT_THREAD_H
#define RDT_THREAD_H

/*
 * An endpoint and its driver on a background thread, so that connections stay alive while the
 * program computes or blocks.  rdt/socket.h is built on it.
 *
 * One lock guards the endpoint and whatever state `step` shares with other threads.  The background
 * thread releases it while it waits for the kernel.  Another thread submits work like this:
 *
 *     ep = rdt_thread_lock(t);
 *     rdt_send(ep, ...);                    or queue a request for `step`
 *     rdt_thread_wake(t);
 *     while (!done && !err)                 `step` sets done and calls rdt_thread_notify
 *         err = rdt_thread_wait(t, until_ns);
 *     rdt_thread_unlock(t);
 *
 * The thread blocks asynchronous signals.  It does not exist in the child of a fork.  There,
 * rdt_thread_wait returns RDT_EFORKED, the endpoint must not be used, and rdt_thread_stop only
 * closes the child's descriptors.
 */

#include <rdt/uring.h>

#ifdef __cplusplus
extern "C" {
#endif

struct rdt_thread; /* opaque */

struct rdt_thread_config {
    size_t size; /* sizeof(struct rdt_thread_config) */
    /* NULL: defaults.  Zero entropy and receive_buffer_bytes are filled in from the system.
     * With a key, entropy always is. */
    const struct rdt_config *endpoint;
    const struct rdt_uring_config *driver; /* NULL: defaults; icmp_errors is set where needed */
    /* Runs on the background thread, with the lock, before every iteration of the loop.  It must
     * take all events, and only it and `on_segments` may.  Returns the latest time to run again;
     * UINT64_MAX: none. */
    uint64_t (*step)(void *ctx, struct rdt_endpoint *ep, uint64_t now_ns);
    void *ctx;
    uint64_t spin_ns; /* poll this long after a datagram or a wake before sleeping again */
    char *why;        /* NULL, or a buffer for a one-line error message */
    size_t why_cap;
    /* NULL, or called like `step`, once, with the errno of a socket failure that ended the loop. */
    void (*on_failure)(void *ctx, int error);
    /* NULL, or called like `step` whenever received datagrams leave segments (rdt_has_segments).
     * It takes all events, and the iteration continues with the next datagrams.  Without it, they
     * wait for `step` and the next iteration. */
    void (*on_segments)(void *ctx, struct rdt_endpoint *ep, uint64_t now_ns);
};

/* *out is set before the first `step`.  RDT_EINVAL, RDT_ENOMEM, RDT_ESYS. */
RDT_API int rdt_thread_start(struct rdt_thread **out, const struct rdt_thread_config *config);

/* Keeps running until all connections have finished closing, for at most linger_ns, then joins the
 * thread and frees everything.  Call it without the lock, when no other call is in progress.
 * rdt_interrupt_raise (rdt/socket.h) ends the lingering. */
RDT_API void rdt_thread_stop(struct rdt_thread *t, uint64_t linger_ns);

/* These two need no lock: CLOCK_MONOTONIC in nanoseconds, and the bound address.  Read the time for
 * an endpoint call after taking the lock, so that the endpoint never sees it go backwards. */
RDT_API uint64_t rdt_thread_now(const struct rdt_thread *t);
RDT_API struct rdt_addr rdt_thread_local(const struct rdt_thread *t);

/* rdt_uring_wake_fd of the thread's driver.  It needs no lock, and `step` follows each write. */
RDT_API int rdt_thread_wake_fd(const struct rdt_thread *t);

/* Not recursive, so not for use in `step`. */
RDT_API struct rdt_endpoint *rdt_thread_lock(struct rdt_thread *t);
RDT_API void rdt_thread_unlock(struct rdt_thread *t);

/* ---------- with the lock held ---------- */

/* Makes the thread run `step` and send, once the lock is released. */
RDT_API void rdt_thread_wake(struct rdt_thread *t);

/* Ends every rdt_thread_wait, once the lock is released. */
RDT_API void rdt_thread_notify(struct rdt_thread *t);

/* Releases the lock until a notification (0, possibly spurious) or until_ns (RDT_ETIMEDOUT).
 * RDT_ESYS with errno: the socket failed and `step` will not run again. */
RDT_API int rdt_thread_wait(struct rdt_thread *t, uint64_t until_ns);

#ifdef __cplusplus
}
#endif
#endif
