/* SPDX-License-Identifier: MIT */
/*
 * DESIGN: a plain mutex would let the busy background thread take the lock back before a waiting
 * caller has woken up.  So every thread passes through `turnstile`, which a waiter holds until it
 * has the lock.  Wakes and notifications are sent after the lock is released, so the woken thread
 * does not block on it at once.
 *
 * DESIGN: in a quick exchange of small messages, waking this thread and being woken by it would
 * cost a caller more than the messages.  So the thread can lease the socket to the callers for a
 * moment, which each further message of the exchange extends.  They then send and receive as an
 * event loop would.  Timers, errors and all other traffic stay with the thread: any wake ends the
 * lease, and so does any wait for something that the lease holds up.
 */
#include <rdt/thread.h>

#include "../core/util/sized.h"
#include "../uring/direct.h"
#include "cause.h"
#include "interrupt.h"
#include "thread_driver.h"

#include <errno.h>
#include <pthread.h>
#include <rdt/key.h>
#include <sched.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

enum { DEFERRED_MAX = 64 }; /* any further waiters are woken with the lock held */

/* An entry of a waitlist, on the stack of the thread that waits. */
struct waiting {
    struct list_link link;
    struct waiter waiter;
    bool is_listed;
};

struct rdt_thread {
    struct rdt_thread_config config;
    struct rdt_uring *driver;
    struct rdt_endpoint *ep;
    pthread_t id;
    pthread_mutex_t turnstile;
    pthread_mutex_t lock;   /* guards the endpoint and the fields from stop_ns on */
    struct waiter may_free; /* released when no other thread will use the driver again */
    uint64_t stop_ns;
    uint64_t spin_end_ns;
    uint64_t step_due_ns; /* what the last `step` returned, */
    enum lease offered;   /* and what it offered */
    enum lease lease;
    _Atomic uint64_t lease_end_ns; /* may be read without the lock */
    struct direct *direct;         /* from a lease until this thread sends again; else NULL */
    bool has_poller;               /* a caller waits on the socket */
    struct waitlist reclaiming;    /* this thread, until that caller has left */
    int failure;                   /* errno that ended the loop */
    bool is_stopping;
    bool is_sleeping;
    bool was_woken;
    bool has_finished;
    struct waitlist notified;              /* in rdt_thread_wait */
    struct waitlist stopping;              /* in rdt_thread_stop */
    struct waiter *deferred[DEFERRED_MAX]; /* to be woken by the next unlock */
    size_t deferred_count;
};

uint64_t rdt_thread_now(const struct rdt_thread *t)
{
    return rdt_uring_now(t->driver);
}

struct rdt_addr rdt_thread_local(const struct rdt_thread *t)
{
    return rdt_uring_local(t->driver);
}

int rdt_thread_wake_fd(const struct rdt_thread *t)
{
    return rdt_uring_wake_fd(t->driver);
}

struct rdt_uring *thread_driver(struct rdt_thread *t)
{
    return t->driver;
}

bool thread_is_inherited(const struct rdt_thread *t)
{
    return loop_is_inherited(t->driver);
}

/* ---------- locking ---------- */

struct rdt_endpoint *rdt_thread_lock(struct rdt_thread *t)
{
    if (thread_is_inherited(t))
        return t->ep; /* the lock may be held by a thread that does not exist here */
    pthread_mutex_lock(&t->turnstile);
    pthread_mutex_lock(&t->lock);
    pthread_mutex_unlock(&t->turnstile);
    return t->ep;
}

void rdt_thread_unlock(struct rdt_thread *t)
{
    if (thread_is_inherited(t))
        return;
    const bool wake = t->was_woken && t->is_sleeping;
    const size_t count = t->deferred_count;
    struct waiter *deferred[DEFERRED_MAX];

    for (size_t i = 0; i < count; i++)
        deferred[i] = t->deferred[i];
    t->deferred_count = 0;
    t->is_sleeping = t->is_sleeping && !wake;
    pthread_mutex_unlock(&t->lock);
    if (wake)
        rdt_uring_wake(t->driver);
    for (size_t i = 0; i < count; i++)
        waiter_wake(deferred[i]);
}

void rdt_thread_wake(struct rdt_thread *t)
{
    t->was_woken = true;
}

void thread_wake_now(struct rdt_thread *t)
{
    if (t->is_sleeping)
        rdt_uring_wake(t->driver);
    t->is_sleeping = false;
    t->was_woken = true;
}

/* ---------- waiting ---------- */

void thread_notify_one(struct rdt_thread *t, struct waitlist *list)
{
    struct waiting *newest = list_last(&list->threads);

    if (!newest)
        return;
    list_remove(&list->threads, &newest->link);
    newest->is_listed = false;
    waiter_release(&newest->waiter);
    if (t->deferred_count < DEFERRED_MAX)
        t->deferred[t->deferred_count++] = &newest->waiter;
    else
        waiter_wake(&newest->waiter);
}

void thread_notify_all(struct rdt_thread *t, struct waitlist *list)
{
    while (!list_is_empty(&list->threads))
        thread_notify_one(t, list);
}

void rdt_thread_notify(struct rdt_thread *t)
{
    if (!thread_is_inherited(t))
        thread_notify_all(t, &t->notified);
}

static int wait_on(struct rdt_thread *t, struct waitlist *list, uint64_t until_ns,
                   bool is_interruptible)
{
    struct waiting self = {.is_listed = true};
    int err = 0; /* also after a timeout, so that the caller checks its condition once more */

    if (thread_is_inherited(t))
        return RDT_EFORKED;
    if (t->failure) {
        errno = t->failure;
        return RDT_ESYS;
    }
    if (t->lease == LEASE_BOTH || (t->lease == LEASE_SEND && rdt_has_output(t->ep)))
        rdt_thread_wake(t);
    if (is_interruptible && interrupt_is_raised())
        return RDT_EINTR;
    if (rdt_thread_now(t) >= until_ns)
        return RDT_ETIMEDOUT;
    list_append(&list->threads, &self.link, &self);
    rdt_thread_unlock(t);
    if (is_interruptible)
        err = interrupt_sleep(&self.waiter, until_ns);
    else
        waiter_sleep(&self.waiter, until_ns);
    rdt_thread_lock(t);
    if (self.is_listed)
        list_remove(&list->threads, &self.link);
    else if (err)
        thread_notify_one(t, list); /* this thread will not act on its notification */
    return err;
}

int thread_wait(struct rdt_thread *t, struct waitlist *list, uint64_t until_ns)
{
    return wait_on(t, list, until_ns, true);
}

int thread_wait_uninterrupted(struct rdt_thread *t, struct waitlist *list, uint64_t until_ns)
{
    return wait_on(t, list, until_ns, false);
}

/* Its callers take an error to mean that `step` has stopped, so an interrupt must not cause one. */
int rdt_thread_wait(struct rdt_thread *t, uint64_t until_ns)
{
    return thread_wait_uninterrupted(t, &t->notified, until_ns);
}

/* ---------- leases ---------- */

static uint64_t earlier(uint64_t a_ns, uint64_t b_ns)
{
    return a_ns < b_ns ? a_ns : b_ns;
}

void thread_offer_lease(struct rdt_thread *t, enum lease lease)
{
    t->offered = lease;
}

bool thread_is_leased(const struct rdt_thread *t)
{
    return t->lease != LEASE_NONE && !t->was_woken;
}

static void run_step(struct rdt_thread *t, uint64_t now_ns)
{
    t->offered = LEASE_NONE;
    t->step_due_ns = t->config.step(t->config.ctx, t->ep, now_ns);
}

static uint64_t latest_lease_end(const struct rdt_thread *t, uint64_t now_ns)
{
    return earlier(now_ns + THREAD_LEASE_NS, earlier(t->step_due_ns, rdt_deadline(t->ep)));
}

/* The sleeping thread learns of a later end by itself, but not of an earlier one. */
static void extend_lease(struct rdt_thread *t, uint64_t now_ns)
{
    const uint64_t end_ns = latest_lease_end(t, now_ns);

    if (end_ns < t->lease_end_ns || rdt_has_events(t->ep))
        rdt_thread_wake(t);
    else
        t->lease_end_ns = end_ns;
}

void thread_send(struct rdt_thread *t)
{
    const uint64_t now_ns = rdt_thread_now(t);

    if (thread_is_leased(t) && direct_send(t->direct, t->ep, now_ns))
        extend_lease(t, now_ns);
    else
        rdt_thread_wake(t);
}

void thread_send_delayed(struct rdt_thread *t)
{
    if (t->direct && t->direct->unsent.len == 0)
        direct_send(t->direct, t->ep, rdt_thread_now(t));
    rdt_thread_wake(t);
}

static bool may_receive(const struct rdt_thread *t)
{
    return t->lease == LEASE_BOTH && !t->was_woken && !t->has_poller;
}

static void receive_as_caller(struct rdt_thread *t)
{
    const uint64_t now_ns = rdt_thread_now(t);
    const bool has_received = direct_receive(t->direct, t->ep, now_ns);

    if (has_received)
        run_step(t, now_ns);
    if (has_received && t->offered == LEASE_BOTH)
        extend_lease(t, now_ns);
    else
        rdt_thread_wake(t);
}

int thread_wait_for_input(struct rdt_thread *t, struct waitlist *list, uint64_t until_ns)
{
    const struct direct *direct = t->direct;
    const uint64_t now_ns = rdt_thread_now(t);
    const uint64_t end_ns = earlier(until_ns, t->lease_end_ns);

    if (!may_receive(t) || now_ns >= end_ns || rdt_has_output(t->ep) || interrupt_is_raised())
        return thread_wait(t, list, until_ns);
    t->has_poller = true;
    rdt_thread_unlock(t);
    direct_wait(direct, true, end_ns - now_ns);
    rdt_thread_lock(t);
    t->has_poller = false;
    thread_notify_all(t, &t->reclaiming);
    if (may_receive(t))
        receive_as_caller(t);
    return 0;
}

/* Returns false if the thread must do the work itself. */
static bool begin_lease(struct rdt_thread *t, uint64_t now_ns)
{
    if (t->offered == LEASE_NONE || t->was_woken || t->is_stopping)
        return false;
    t->direct = loop_direct(t->driver);
    t->lease_end_ns = latest_lease_end(t, now_ns);
    if (!t->direct || t->lease_end_ns <= now_ns)
        return false;
    t->lease = t->offered;
    return true;
}

/* Sleeps without watching the socket. */
static void sleep_during_lease(struct rdt_thread *t)
{
    const struct direct *direct = t->direct;

    t->is_sleeping = true;
    rdt_thread_unlock(t);
    for (;;) {
        const uint64_t end_ns = t->lease_end_ns;
        const uint64_t now_ns = rdt_thread_now(t);

        if (now_ns >= end_ns || direct_wait(direct, false, end_ns - now_ns))
            break;
    }
    rdt_thread_lock(t);
    t->lease = LEASE_NONE;
    /* A polling caller is in no waitlist, and must see the wake before the driver clears it. */
    if (t->has_poller)
        thread_wait_uninterrupted(t, &t->reclaiming, t->lease_end_ns);
}

/* ---------- the loop ---------- */

static int wait_and_receive(struct rdt_thread *t, uint64_t now_ns, uint64_t until_ns)
{
    const bool spins = until_ns > now_ns && now_ns < t->spin_end_ns;

    if (spins || t->was_woken)
        until_ns = 0;
    t->is_sleeping = until_ns > now_ns;
    rdt_thread_unlock(t);
    int err = rdt_uring_wait(t->driver, until_ns);

    if (!err && spins && !rdt_uring_is_due(t->driver, now_ns))
        sched_yield(); /* the thread that we wait for may need this core */
    rdt_thread_lock(t);
    t->is_sleeping = false;
    t->lease = LEASE_NONE;
    if (!err && (loop_receive(t->driver, t->ep) || t->was_woken) && t->config.spin_ns > 0)
        t->spin_end_ns = loop_deadline(rdt_thread_now(t), t->config.spin_ns);
    return err;
}

static int iterate(struct rdt_thread *t, uint64_t now_ns, uint64_t until_ns)
{
    if (begin_lease(t, now_ns)) {
        if (t->lease == LEASE_SEND)
            return wait_and_receive(t, now_ns, t->lease_end_ns);
        sleep_during_lease(t);
        return wait_and_receive(t, now_ns, 0);
    }
    t->direct = NULL;
    int err = loop_send(t->driver, t->ep, &until_ns);

    if (!err)
        err = loop_return_bodies(t->driver, &until_ns);
    return err || rdt_has_segments(t->ep) ? err : wait_and_receive(t, now_ns, until_ns);
}

static bool is_finished(const struct rdt_thread *t, uint64_t now_ns)
{
    return t->is_stopping &&
           (now_ns >= t->stop_ns || (rdt_deadline(t->ep) == RDT_FOREVER && !rdt_has_output(t->ep)));
}

static void *run(void *arg)
{
    struct rdt_thread *t = arg;
    bool is_last = false;

    pthread_setname_np(pthread_self(), "rdt");
    rdt_thread_lock(t);
    loop_set_segments_handler(t->driver,
                              (struct segments_handler){t->config.on_segments, t->config.ctx});
    while (!is_last && !t->failure) {
        const uint64_t now_ns = rdt_thread_now(t);
        uint64_t until_ns;

        t->was_woken = false;
        run_step(t, now_ns);
        until_ns = t->step_due_ns;
        is_last = is_finished(t, now_ns);
        if (is_last || (t->is_stopping && rdt_deadline(t->ep) == RDT_FOREVER))
            until_ns = 0;
        if (iterate(t, now_ns, earlier(until_ns, t->stop_ns)))
            t->failure = errno;
    }
    if (t->failure && t->config.on_failure)
        t->config.on_failure(t->config.ctx, t->failure);
    t->has_finished = true;
    thread_notify_all(t, &t->stopping);
    rdt_thread_notify(t);
    rdt_thread_unlock(t);

    /* Only the thread that used an io_uring can cancel its receive and so free the port at once. */
    waiter_sleep(&t->may_free, RDT_FOREVER);
    rdt_uring_free(t->driver);
    return NULL;
}

/* ---------- start and stop ---------- */

static int explain(const struct rdt_thread_config *config, const char *action, int err)
{
    snprintf(config->why, config->why_cap, "cannot %s: %s", action, cause_of_code(err));
    return err;
}

static int open_driver(struct rdt_thread *t, struct loop_mode mode)
{
    struct rdt_uring_config config;
    struct rdt_config endpoint;

    if (!sized_read(&config, sizeof config, t->config.driver))
        return sized_reject("rdt_uring_config", t->config.why, t->config.why_cap);
    config.why = t->config.why;
    config.why_cap = t->config.why_cap;
    if (sized_read(&endpoint, sizeof endpoint, t->config.endpoint) &&
        (endpoint.monitor_peers || endpoint.outage_ns > 0))
        config.icmp_errors = true;
    rdt_wipe(&endpoint, sizeof endpoint);
    return loop_open(&t->driver, &config, mode);
}

static int open_endpoint(struct rdt_thread *t)
{
    struct rdt_config config;
    const uint8_t unset[sizeof config.entropy] = {0};
    int err;

    if (!sized_read(&config, sizeof config, t->config.endpoint))
        return sized_reject("rdt_config", t->config.why, t->config.why_cap);
    config.why = t->config.why;
    config.why_cap = t->config.why_cap;
    /* A program may use one config many times, which must not repeat the ephemeral keys. */
    if ((config.key || memcmp(config.entropy, unset, sizeof unset) == 0) &&
        rdt_uring_entropy(config.entropy))
        return explain(&t->config, "read random bytes", RDT_ESYS);
    if (config.receive_buffer_bytes == 0)
        config.receive_buffer_bytes = rdt_uring_receive_buffer(t->driver);
    if (!config.shared_limit)
        config.shared_limit = rdt_uring_shared_limit(t->driver);
    err = rdt_open(&t->ep, &config);
    rdt_wipe(config.entropy, sizeof config.entropy);
    return err;
}

/* musl's default stack of 128 KiB is too small for a `step` with a few buffers of its own. */
static int create_with_stack(pthread_t *id, void *(*function)(void *), void *arg)
{
    enum { STACK_BYTES_MIN = 1 << 20 };
    pthread_attr_t attributes;
    size_t stack_bytes = 0;
    int failure = pthread_attr_init(&attributes);

    if (failure)
        return failure;
    pthread_attr_getstacksize(&attributes, &stack_bytes);
    if (stack_bytes < STACK_BYTES_MIN)
        pthread_attr_setstacksize(&attributes, STACK_BYTES_MIN);
    failure = pthread_create(id, &attributes, function, arg);
    pthread_attr_destroy(&attributes);
    return failure;
}

int thread_spawn(pthread_t *id, void *(*function)(void *), void *arg)
{
    static const int faults[] = {SIGBUS, SIGFPE, SIGILL, SIGSEGV, SIGSYS};
    sigset_t blocked;
    sigset_t before;
    int failure;

    sigfillset(&blocked);
    for (size_t i = 0; i < sizeof faults / sizeof faults[0]; i++)
        sigdelset(&blocked, faults[i]);
    pthread_sigmask(SIG_SETMASK, &blocked, &before);
    failure = create_with_stack(id, function, arg);
    pthread_sigmask(SIG_SETMASK, &before, NULL);
    errno = failure;
    return failure ? RDT_ESYS : 0;
}

static int spawn(struct rdt_thread *t, struct rdt_thread **out)
{
    loop_claim(t->driver);
    pthread_mutex_lock(&t->lock);
    const int err = thread_spawn(&t->id, run, t);

    if (!err)
        *out = t;
    pthread_mutex_unlock(&t->lock);
    return err ? explain(&t->config, "start a thread", err) : 0;
}

static void destroy(struct rdt_thread *t)
{
    rdt_free(t->ep);
    pthread_mutex_destroy(&t->lock);
    pthread_mutex_destroy(&t->turnstile);
    free(t);
}

int thread_start(struct rdt_thread **out, const struct rdt_thread_config *config,
                 struct loop_mode mode)
{
    struct rdt_thread_config own;
    struct rdt_thread *t;
    int err;

    if (!sized_read(&own, sizeof own, config))
        return sized_reject("rdt_thread_config", own.why, own.why_cap);
    if (!own.why)
        own.why_cap = 0;
    if (!own.step)
        return explain(&own, "start a thread without a step function", RDT_EINVAL);
    t = malloc(sizeof *t);
    if (!t)
        return explain(&own, "start a thread", RDT_ENOMEM);
    *t = (struct rdt_thread){.config = own, .stop_ns = RDT_FOREVER};
    pthread_mutex_init(&t->turnstile, NULL);
    pthread_mutex_init(&t->lock, NULL);
    err = open_driver(t, mode);
    if (!err)
        err = open_endpoint(t);
    if (!err)
        err = spawn(t, out);
    if (err) {
        const int saved = errno;

        rdt_uring_free(t->driver);
        destroy(t);
        errno = saved;
    }
    return err;
}

int rdt_thread_start(struct rdt_thread **out, const struct rdt_thread_config *config)
{
    return thread_start(out, config, (struct loop_mode){.tcp = TCP_MODE_OFF});
}

void rdt_thread_stop(struct rdt_thread *t, uint64_t linger_ns)
{
    if (!t)
        return;
    if (thread_is_inherited(t)) {
        rdt_uring_free(t->driver);
        free(t); /* but not the endpoint, which the fork may have caught during a change */
        return;
    }
    rdt_thread_lock(t);
    t->is_stopping = true;
    t->stop_ns = loop_deadline(rdt_thread_now(t), linger_ns);
    rdt_thread_wake(t);
    while (!t->has_finished && thread_wait(t, &t->stopping, RDT_FOREVER) == 0)
        continue;
    t->stop_ns = 0; /* an interrupt ends the lingering */
    rdt_thread_wake(t);
    rdt_thread_unlock(t);
    waiter_release(&t->may_free);
    waiter_wake(&t->may_free);
    pthread_join(t->id, NULL);
    destroy(t);
}
