/* SPDX-License-Identifier: MIT */
#include "service.h"

#include "../core/util/sized.h"
#include "../uring/loop.h"

#include <errno.h>
#include <rdt/key.h>
#include <stdio.h>
#include <stdlib.h>

enum {
    MESSAGE_MAX_DEFAULT = 1 << 30,
    FIXED_POOL_BYTES = 32 << 20,
    BACKLOG_MIN = 128,
    DIAL_CONNECTIONS = 2,   /* an attempt, and the one before it while that closes */
    LINGER_NS = 2000000000, /* to repeat a lost CLOSE */
    DEFER_NS = 4000000,     /* about a time slice, for a reader that waits for this core */
    REVIEW_NS = 100000000,
    REVIEWS_PER_STEP = 8,
    RECENT_NS = 1000000000, /* two keep-alive intervals */
};

static const uint64_t default_dead_ns = 2500000000;
static const uint64_t default_outage_ns = 60000000000;

/* It covers a stalled stream and two attempts to replace it. */
static const uint64_t tcp_dead_ns = 15000000000;

uint64_t service_deadline(const struct service *service, uint64_t timeout_ns)
{
    return loop_deadline(rdt_thread_now(service->thread), timeout_ns);
}

/* ---------- sockets ---------- */

struct rdt_socket *service_attach(struct service *service, struct rdt_endpoint *ep)
{
    struct rdt_socket *s = malloc(sizeof *s);

    if (!s)
        return NULL;
    *s = (struct rdt_socket){
        .service = service,
        .rx = {.ep = ep, .buffers = &service->buffers, .message_max = service->message_max},
        .is_dialling = true};
    queue_limit_init(&s->limit, service->buffer_bytes);
    s->rx.limit = s->limit;
    s->rx.buffer_bytes = s->limit.bytes;
    rxqueue_init(&s->rx);
    list_append(&service->sockets, &s->attached, s);
    service->open_count++;
    service->linger_end_ns = 0;
    service->has_lingered = false;
    return s;
}

static void set_connection(struct rdt_socket *s, struct rdt_conn conn)
{
    const struct service *service = s->service;

    s->is_dialling = false;
    s->conn = conn;
    s->rx.conn = conn;
    rdt_peer(s->rx.ep, conn, &s->peer);
    s->peer = service_path(service, &s->peer).remote;
    rdt_set_user(s->rx.ep, conn, s);
    /* Unlike a long dead_ns of the endpoint, this keeps PINGs frequent, so that little of the time
     * has passed when an outage begins. */
    if (service->dead_ns > 0)
        rdt_set_dead(s->rx.ep, conn, service->dead_ns, rdt_thread_now(service->thread));
}

static void set_ended(struct rdt_socket *s, int error)
{
    s->has_ended = true;
    s->service->open_count--;
    if (!s->error)
        s->error = error;
    service_notify_all(s);
}

void service_fail_dial(struct rdt_socket *s, int error, const char *why)
{
    if (!s->error)
        snprintf(s->service->dial.why, sizeof s->service->dial.why, "%s", why);
    s->is_dialling = false;
    set_ended(s, error);
    thread_wake_now(s->service->thread); /* to end the lingering */
}

void service_stop_dialling(struct service *service)
{
    if (!service->dial.interrupt)
        return;
    rdt_interrupt_raise(service->dial.interrupt);
    pthread_join(service->dial.thread, NULL);
}

struct rdt_path service_path(const struct service *service, const struct rdt_addr *peer)
{
    struct rdt_path path;

    rdt_uring_path(thread_driver(service->thread), peer, &path);
    return path;
}

bool service_is_tcp(const struct rdt_socket *s)
{
    struct rdt_addr peer;

    return rdt_peer(s->rx.ep, s->conn, &peer) == 0 && service_path(s->service, &peer).is_tcp;
}

uint64_t service_dead_ns(const struct rdt_socket *s)
{
    if (s->service->dead_ns > 0)
        return s->service->dead_ns;
    if (s->tcp_dead_ns > 0)
        return s->tcp_dead_ns;
    return s->service->outage_ns > 0 ? s->service->outage_ns : s->service->endpoint_dead_ns;
}

void service_update_socket_fd(struct rdt_socket *s)
{
    const bool is_done = s->is_shutting_down ? service_is_shut_down(s) : s->error != 0;
    const bool is_over = is_done || s->service->has_failed;
    const bool is_open = !s->is_dialling && !s->is_shutting_down;
    const bool has_capacity = is_open && s->unacked_bytes < s->limit.bytes && !s->is_refused;

    readiness_set(&s->readiness, is_over || !list_is_empty(&s->rx.ready), is_over || has_capacity);
}

void service_update_listener_fd(struct service *service)
{
    const bool is_over = !service->is_listening || service->has_failed;

    readiness_set(&service->readiness, is_over || service->backlog_count > 0, false);
}

static bool is_lingering(const struct service *service)
{
    return !service->is_listening && service->open_count == 0 && !service->has_lingered;
}

void service_notify_all(struct rdt_socket *s)
{
    if (s->is_shutting_down && s->has_ended && !is_lingering(s->service))
        s->has_shut_down = true;
    service_update_socket_fd(s);
    thread_notify_all(s->service->thread, &s->receivers);
    thread_notify_all(s->service->thread, &s->senders);
    thread_notify_all(s->service->thread, &s->observers);
}

static void notify_sockets(struct service *service)
{
    for (struct rdt_socket *s = list_first(&service->sockets); s; s = list_next(&s->attached))
        service_notify_all(s);
}

void service_abort(struct rdt_socket *s, int error)
{
    struct rdt_thread *t = s->service->thread;

    if (s->error)
        return;
    s->error = error;
    /* CLOSE acknowledges nothing, and the program may have received the last message.  Any other
     * error has dropped a message, which must stay unacknowledged. */
    if (error == RDT_ECLOSED)
        thread_send_delayed(t);
    if (!s->is_dialling)
        rdt_abort(s->rx.ep, s->conn, rdt_thread_now(t));
    else if (s->service->dial.interrupt)
        rdt_interrupt_raise(s->service->dial.interrupt);
    thread_wake_now(t); /* a notified thread may close the socket at once */
    service_notify_all(s);
}

/* The endpoint could flush too, but it would accept no large message meanwhile. */
static void close_if_flushed(struct rdt_socket *s)
{
    const uint64_t now_ns = rdt_thread_now(s->service->thread);

    if (!s->is_shutting_down || !list_is_empty(&s->unacked))
        return;
    if (s->has_undelivered)
        rdt_abort(s->rx.ep, s->conn, now_ns);
    else
        rdt_shutdown(s->rx.ep, s->conn, now_ns);
}

void service_shut_down(struct rdt_socket *s)
{
    if (s->is_shutting_down)
        return;
    s->is_shutting_down = true;
    if (s->is_dialling)
        service_abort(s, RDT_ECLOSED);
    else
        close_if_flushed(s);
    thread_wake_now(s->service->thread);
    service_notify_all(s);
}

bool service_is_shut_down(const struct rdt_socket *s)
{
    return s->is_shutting_down ? s->has_shut_down : s->has_ended;
}

static void unlist_deferring(struct rdt_socket *s)
{
    if (s->deferred_until_ns > 0)
        list_remove(&s->service->deferring, &s->deferring);
    s->deferred_until_ns = 0;
}

void service_detach(struct rdt_socket *s)
{
    service_abort(s, RDT_ECLOSED);
    while (!s->has_ended &&
           thread_wait_uninterrupted(s->service->thread, &s->observers, RDT_FOREVER) == 0)
        continue;
    for (struct txmsg *m = list_first(&s->unacked), *next; m; m = next) {
        next = list_next(&m->link); /* left only if the thread has failed */
        buffers_give(&s->service->buffers, m);
    }
    if (s->service->unreviewed == s)
        s->service->unreviewed = list_next(&s->attached);
    list_remove(&s->service->sockets, &s->attached);
    unlist_deferring(s);
    rxqueue_fini(&s->rx);
    readiness_close(&s->readiness);
    free(s);
}

/* ---------- events ---------- */

static void on_incoming(struct service *service, struct rdt_endpoint *ep, struct rdt_conn conn)
{
    const bool is_wanted = service->is_listening && service->backlog_count < service->backlog_max;
    struct rdt_socket *s = is_wanted ? service_attach(service, ep) : NULL;

    if (!s) {
        rdt_abort(ep, conn, rdt_thread_now(service->thread));
        return;
    }
    set_connection(s, conn);
    list_append(&service->backlog, &s->link, s);
    service->backlog_count++;
    service_update_listener_fd(service);
    thread_notify_one(service->thread, &service->acceptors);
}

/* An event of a connection without a socket.  Returns false unless it is that of the dial. */
static bool on_attempt(struct service *service, const struct rdt_event *event)
{
    struct dial *dial = &service->dial;
    struct rdt_socket *s = dial->socket;

    if (event->conn.slot != dial->attempt.slot ||
        event->conn.generation != dial->attempt.generation)
        return false;
    if (event->kind == RDT_EV_CLOSED) {
        dial->has_attempt_ended = true;
        dial->reason = event->reason;
    } else if (event->kind == RDT_EV_CONNECTED && s && !s->error) {
        set_connection(s, event->conn);
    } else {
        return false;
    }
    notify_sockets(service);
    return true;
}

static int on_message(struct rdt_socket *s, const struct rdt_event *event, uint64_t now_ns)
{
    const bool was_deferring = s->rx.is_deferring;
    const int err = rxqueue_on_message(&s->rx, event, now_ns);

    s->arrival_ns = now_ns;
    if (s->rx.is_deferring && !was_deferring) {
        unlist_deferring(s);
        list_append(&s->service->deferring, &s->deferring, s);
        s->deferred_until_ns = now_ns + DEFER_NS;
    }
    thread_notify_one(s->service->thread, &s->receivers);
    return err;
}

static void on_released(struct rdt_socket *s, struct txmsg *m, int status)
{
    s->has_undelivered = s->has_undelivered || status != RDT_OK;
    s->unacked_bytes -= m->len;
    list_remove(&s->unacked, &m->link);
    buffers_give(&s->service->buffers, m);
    if (s->unacked_bytes < s->limit.bytes)
        thread_notify_all(s->service->thread, &s->senders);
    if (list_is_empty(&s->unacked))
        thread_notify_all(s->service->thread, &s->observers);
    close_if_flushed(s);
}

static void on_closed(struct rdt_socket *s, enum rdt_closed reason, uint64_t now_ns)
{
    const bool is_orderly = reason == RDT_CLOSED_LOCAL || reason == RDT_CLOSED_PEER;

    /* Programs without monitor_peers know a crashed peer as a dead one. */
    s->has_peer_exited = reason == RDT_CLOSED_EXITED && !s->service->monitors_peers;
    s->reason = s->has_peer_exited ? RDT_CLOSED_DEAD : reason;
    s->final_stats.size = sizeof s->final_stats;
    rdt_closed_stats(s->rx.ep, &s->final_stats);
    rxqueue_on_closed(&s->rx, now_ns);
    set_ended(s, is_orderly ? RDT_ECLOSED : RDT_ECONN);
}

static void update_limits(struct rdt_socket *s, uint64_t now_ns)
{
    struct rdt_stats stats = {.size = sizeof stats};

    if (rdt_conn_stats(s->rx.ep, s->conn, &stats))
        return;
    struct queue_sample sample = {.now_ns = now_ns, .rtt_min_ns = stats.rtt_min_ns};

    sample.delivered_bytes = stats.payload_delivered;
    queue_limit_update(&s->limit, &sample);
    sample.delivered_bytes = stats.payload_received;
    queue_limit_update(&s->rx.limit, &sample);
}

static int on_event(struct rdt_socket *s, const struct rdt_event *event, uint64_t now_ns)
{
    int err = 0;

    if (now_ns >= s->limit.due_ns)
        update_limits(s, now_ns);
    switch (event->kind) {
    case RDT_EV_MESSAGE:
        err = on_message(s, event, now_ns);
        break;
    case RDT_EV_OFFER:
        err = rxqueue_on_offer(&s->rx, event);
        break;
    case RDT_EV_CANCELLED:
        rxqueue_on_cancelled(&s->rx, event);
        break;
    case RDT_EV_RELEASED:
        on_released(s, event->user, event->status);
        return 0;
    case RDT_EV_CLOSED:
        s->has_peer_aborted = event->status == RDT_ABORTED;
        on_closed(s, event->reason, now_ns);
        return 0;
    case RDT_EV_WRITABLE:
        s->is_refused = false;
        thread_notify_all(s->service->thread, &s->senders);
        return 0;
    case RDT_EV_CONNECTED:
    case RDT_EV_MOVED:
    case RDT_EV_SEGMENT:
        return 0;
    }
    return err ? err : rxqueue_admit(&s->rx, now_ns);
}

static bool has_closed_stream(const struct rdt_socket *s)
{
    struct rdt_addr peer;

    return rdt_peer(s->rx.ep, s->conn, &peer) == 0 &&
           loop_has_closed_stream(thread_driver(s->service->thread), &peer);
}

/* The silence so far counts against a new limit, so it must not be shortened late in a silence. */
static uint64_t wanted_tcp_dead_ns(const struct rdt_socket *s, uint64_t now_ns)
{
    const struct service *service = s->service;
    const uint64_t silence_ns = rdt_silence_ns(s->rx.ep, s->conn, now_ns);
    const bool is_recent = silence_ns < RECENT_NS;

    if (service->outage_ns == 0) {
        if (service_is_tcp(s))
            return service->tcp_dead_ns;
        return is_recent ? 0 : s->tcp_dead_ns;
    }
    if (!has_closed_stream(s))
        return 0;
    if (s->tcp_dead_ns > 0)
        return s->tcp_dead_ns;
    return loop_deadline(is_recent ? 0 : silence_ns, service->tcp_dead_ns);
}

/* It needs no timer, because a silent connection runs the loop for its PINGs.  A review is
 * spread over many steps, so that no message waits for work on all sockets. */
static void adapt_timeouts(struct service *service, struct rdt_endpoint *ep, uint64_t now_ns)
{
    if (!service->unreviewed && now_ns >= service->review_ns) {
        service->review_ns = now_ns + REVIEW_NS;
        service->unreviewed = list_first(&service->sockets);
    }
    for (int i = 0; i < REVIEWS_PER_STEP && service->unreviewed; i++) {
        struct rdt_socket *s = service->unreviewed;
        const uint64_t dead_ns = wanted_tcp_dead_ns(s, now_ns);

        if (dead_ns != s->tcp_dead_ns && rdt_set_dead(ep, s->conn, dead_ns, now_ns) == 0)
            s->tcp_dead_ns = dead_ns;
        service->unreviewed = list_next(&s->attached);
    }
}

/* Returns the credit of bursts that were not read in time.  The result is when the next is due. */
static uint64_t end_deferrals(struct service *service, uint64_t now_ns)
{
    struct rdt_socket *s;

    while ((s = list_first(&service->deferring)) != NULL) {
        if (s->rx.is_deferring && now_ns < s->deferred_until_ns)
            return s->deferred_until_ns;
        unlist_deferring(s);
        s->rx.is_deferring = false;
        const int err = rxqueue_admit(&s->rx, now_ns);

        if (err)
            service_abort(s, err);
    }
    return RDT_FOREVER;
}

static uint64_t earlier(uint64_t a_ns, uint64_t b_ns)
{
    return a_ns < b_ns ? a_ns : b_ns;
}

/* Notices the end of the lingering.  The result is when to look again. */
static uint64_t linger(struct service *service, struct rdt_endpoint *ep, uint64_t now_ns)
{
    if (!is_lingering(service))
        return RDT_FOREVER;
    const uint64_t due_ns = rdt_deadline(ep);

    if (service->linger_end_ns == 0)
        service->linger_end_ns = now_ns + LINGER_NS;
    if (now_ns < service->linger_end_ns && (due_ns != RDT_FOREVER || rdt_has_output(ep)))
        return due_ns == RDT_FOREVER ? now_ns : earlier(due_ns, service->linger_end_ns);
    service->has_lingered = true;
    notify_sockets(service);
    return RDT_FOREVER;
}

/* A program that answered the last message quickly will probably do so again.  The lease holds up
 * the whole port, so that must have nothing else to do than this one small message. */
static enum lease choose_lease(const struct rdt_socket *s, uint64_t now_ns)
{
    const struct rxmsg *message = list_first(&s->rx.ready);
    const bool is_single =
        message && message == list_last(&s->rx.ready) && message->len <= RDT_SMALL_MAX;
    const bool is_idle = list_is_empty(&s->unacked) && list_is_empty(&s->rx.posted);

    if (s->answer_ns == 0 || !is_single || !is_idle || s != list_last(&s->service->sockets))
        return LEASE_NONE;
    const bool is_peer_quick = now_ns < s->answer_ns + THREAD_LEASE_NS;
    const bool is_watched = s->readiness.is_open || !list_is_empty(&s->receivers.threads);

    return is_peer_quick && !is_watched ? LEASE_BOTH : LEASE_SEND;
}

static void offer_lease(struct service *service, uint64_t now_ns)
{
    struct rdt_socket *s = list_first(&service->sockets);

    if (!s || s->arrival_ns != now_ns)
        return;
    thread_offer_lease(service->thread, choose_lease(s, now_ns));
    s->answer_ns = 0;
}

static uint64_t step(void *ctx, struct rdt_endpoint *ep, uint64_t now_ns)
{
    struct service *service = ctx;
    struct rdt_event event;

    while (rdt_next_event(ep, &event)) {
        struct rdt_socket *s = event.kind == RDT_EV_CLOSED ? event.user : rdt_user(ep, event.conn);
        int err = 0;

        if (!s && on_attempt(service, &event))
            continue;
        /* After a dropped message the later ones are dropped too, so that there is no gap. */
        if (s && !(s->error && event.kind == RDT_EV_MESSAGE))
            err = on_event(s, &event, now_ns);
        else if (event.kind == RDT_EV_CONNECTED)
            on_incoming(service, ep, event.conn);
        else if (event.pooled)
            rdt_release(ep, event.bytes, now_ns);
        if (err)
            service_abort(s, err);
        if (s)
            service_update_socket_fd(s);
    }
    offer_lease(service, now_ns);
    if (service->tcp_dead_ns > 0)
        adapt_timeouts(service, ep, now_ns);
    service->network_error = loop_network_error(thread_driver(service->thread));
    const uint64_t deferred_ns = end_deferrals(service, now_ns);
    const uint64_t trim_ns = buffers_trim(&service->buffers, now_ns);

    return earlier(earlier(deferred_ns, trim_ns), linger(service, ep, now_ns));
}

static void on_failure(void *ctx, int error)
{
    struct service *service = ctx;

    (void)error; /* each thread's next wait reports it */
    service->has_failed = true;
    service_update_listener_fd(service);
    thread_notify_all(service->thread, &service->acceptors);
    notify_sockets(service);
}

/* ---------- open and close ---------- */

static void choose_timeouts(struct service *service, uint64_t dead_ns, struct rdt_config *endpoint)
{
    const bool is_default = dead_ns == 0 && endpoint->dead_ns == 0;

    /* The users of a shared port dial again, and rely on hearing of a loss early. */
    if (is_default && endpoint->outage_ns == 0 && service->mode.sharing == SHARING_NONE)
        endpoint->outage_ns = default_outage_ns;
    const bool has_fixed_limit = dead_ns > 0 || (!is_default && endpoint->outage_ns == 0);

    if (service->mode.tcp != TCP_MODE_OFF && !has_fixed_limit)
        service->tcp_dead_ns = is_default ? tcp_dead_ns : endpoint->dead_ns;
    if (endpoint->dead_ns == 0)
        endpoint->dead_ns = default_dead_ns;
    service->dead_ns = dead_ns;
    service->endpoint_dead_ns = endpoint->dead_ns;
    service->outage_ns = endpoint->outage_ns;
    service->monitors_peers = endpoint->monitor_peers;
}

/* The core's default pool grows with the path.  It cannot with the program's own allocator, takes
 * no message above 16 MiB, and should not if the program has bounded its queues. */
static bool needs_fixed_pool(const struct rdt_config *endpoint,
                             const struct rdt_socket_config *config)
{
    const bool has_small_buffers =
        config->buffer_bytes > 0 && config->buffer_bytes < FIXED_POOL_BYTES;

    return endpoint->allocator.alloc || endpoint->pool_message_max > FIXED_POOL_BYTES / 2 ||
           has_small_buffers;
}

static int start(struct service *service, const struct rdt_socket_config *config,
                 const struct rdt_addr *bind)
{
    struct rdt_config endpoint;
    struct rdt_uring_config driver;
    const struct rdt_thread_config thread = {.size = sizeof thread,
                                             .endpoint = &endpoint,
                                             .driver = &driver,
                                             .step = step,
                                             .on_failure = on_failure,
                                             .ctx = service,
                                             .why = config->why,
                                             .why_cap = config->why_cap};
    uint8_t key[RDT_KEY_BYTES];
    int err = 0;

    if (!sized_read(&endpoint, sizeof endpoint, config->endpoint))
        return sized_reject("rdt_config", config->why, config->why_cap);
    if (!sized_read(&driver, sizeof driver, config->driver))
        return sized_reject("rdt_uring_config", config->why, config->why_cap);
    endpoint.listen = bind != NULL;
    endpoint.send_fifo = true;
    service->backlog_max =
        endpoint.connections_max > BACKLOG_MIN ? endpoint.connections_max : BACKLOG_MIN;
    choose_timeouts(service, config->dead_ns, &endpoint);
    if (config->rate_limit_bits_per_s > 0)
        endpoint.rate_limit_bits_per_s = config->rate_limit_bits_per_s;
    if (!bind)
        driver.icmp_errors = true; /* to tell a closed port from silence */
    if (endpoint.pool_bytes == 0 && needs_fixed_pool(&endpoint, config))
        endpoint.pool_bytes = FIXED_POOL_BYTES;
    if (bind)
        driver.bind = *bind;
    else
        endpoint.connections_max = DIAL_CONNECTIONS;
    if (config->key_file) {
        err = rdt_key_read(key, config->key_file, config->why, config->why_cap);
        err = err == RDT_ESYS ? RDT_EINVAL : err; /* a bad path is a bad argument */
        endpoint.key = key;
    }
    if (!err)
        err = thread_start(&service->thread, &thread, service->mode);
    rdt_wipe(key, sizeof key);
    return err;
}

int service_open(struct service **out, const struct rdt_socket_config *config,
                 const struct rdt_addr *bind, struct loop_mode mode)
{
    struct service *service = calloc(1, sizeof *service);
    int err;

    if (!service) {
        snprintf(config->why, config->why_cap, "%s", rdt_strerror(RDT_ENOMEM));
        return RDT_ENOMEM;
    }
    service->buffer_bytes = config->buffer_bytes;
    service->message_max = config->message_max ? config->message_max : MESSAGE_MAX_DEFAULT;
    service->is_listening = bind != NULL;
    service->mode = mode;
    atomic_init(&service->references, 1);
    buffers_open(&service->buffers);
    err = start(service, config, bind);
    if (err) {
        buffers_close(&service->buffers);
        free(service);
    } else {
        *out = service;
    }
    return err;
}

static uint64_t linger_left_ns(struct service *service)
{
    rdt_thread_lock(service->thread);
    const uint64_t end_ns = service->linger_end_ns;
    const uint64_t now_ns = rdt_thread_now(service->thread);

    rdt_thread_unlock(service->thread);
    if (end_ns == 0)
        return LINGER_NS;
    return end_ns > now_ns ? end_ns - now_ns : 0;
}

void service_unref(struct service *service)
{
    const int saved = errno; /* it may belong to the result of a failed dial or close */

    if (atomic_fetch_sub(&service->references, 1) > 1)
        return;
    const bool is_inherited = thread_is_inherited(service->thread);

    rdt_thread_stop(service->thread, linger_left_ns(service));
    rdt_interrupt_free(service->dial.interrupt);
    if (!is_inherited) /* a fork may have caught them in the middle of a change */
        buffers_close(&service->buffers);
    free(service);
    errno = saved;
}
