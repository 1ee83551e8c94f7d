/* SPDX-License-Identifier: MIT */
/* The calls of rdt/socket.h on a connected socket.  They copy buffers outside the lock. */
#include "cause.h"
#include "interrupt.h"
#include "service.h"
#include "thread_driver.h"

#include <inttypes.h>
#include <stdlib.h>
#include <string.h>

static bool is_inherited(const struct rdt_socket *s)
{
    return thread_is_inherited(s->service->thread);
}

/* Records the cause of `err`, if any, and returns `err`.  The lock must be held. */
static int explain(const struct rdt_socket *s, int err)
{
    const bool is_about_end = err == s->error || err == RDT_ABORTED || err == RDT_ECONN;
    const char *loss = err == RDT_ABORTED ? "messages were not acknowledged: " : "";

    if (!err || !s->error || !is_about_end)
        return cause_from_code(err);
    if (s->service->dial.why[0])
        return cause_record(err, "%s", s->service->dial.why);
    if (s->error == RDT_ELIMIT)
        return cause_record(err,
                            "%sthe peer sent a message longer than message_max, %" PRIu64 " bytes",
                            loss, s->rx.message_max);
    if (s->error == RDT_ENOMEM)
        return cause_record(err, "%sout of memory for a message", loss);
    if (s->has_peer_aborted)
        return cause_record(err, "%s%s, which aborted it; its last messages may be missing", loss,
                            cause_of_end(s->reason));
    if (s->has_peer_exited)
        return cause_record(err, "%s%s: its port is closed, or it has restarted", loss,
                            cause_of_end(s->reason));
    if (s->reason == RDT_CLOSED_DEAD)
        return cause_record(err,
                            "%s%s; dead_ns allows %g s of silence, and both sides can raise it",
                            loss, cause_of_end(s->reason), (double)service_dead_ns(s) / 1e9);
    if (s->reason == RDT_CLOSED_RESET)
        return cause_record(err, "%s%s; dead_ns on its side may be too short for an outage", loss,
                            cause_of_end(s->reason));
    return cause_record(err, "%s%s", loss, cause_of_end(s->reason));
}

static int try_send(struct rdt_socket *s, struct rdt_endpoint *ep, struct txmsg *m)
{
    const struct rdt_message message = {
        .body = m->bytes, .body_len = m->len, .ordered = true, .tag = s->sent_count, .user = m};
    const uint64_t now_ns = rdt_thread_now(s->service->thread);
    /* The thread batches the messages of a stream, and sends a large one beside the caller. */
    const bool is_single = list_is_empty(&s->unacked) && m->len <= RDT_SMALL_MAX;
    int err;

    if (s->error)
        return s->error;
    if (s->is_shutting_down)
        return RDT_ECLOSED;
    if (s->is_dialling || s->unacked_bytes >= s->limit.bytes)
        return RDT_EAGAIN;
    err = rdt_send(ep, s->conn, &message, now_ns);
    if (err == RDT_EAGAIN || err == RDT_ECONN) { /* RDT_EV_WRITABLE or RDT_EV_CLOSED will follow */
        s->is_refused = true;
        service_update_socket_fd(s);
        return RDT_EAGAIN;
    }
    if (err)
        return err;
    list_append(&s->unacked, &m->link, m);
    s->unacked_bytes += m->len;
    s->sent_count++;
    s->answer_ns = is_single && now_ns < s->arrival_ns + THREAD_LEASE_NS ? now_ns : 0;
    service_update_socket_fd(s);
    if (is_single)
        thread_send(s->service->thread);
    else
        rdt_thread_wake(s->service->thread);
    return 0;
}

int rdt_socket_send(struct rdt_socket *s, const void *bytes, size_t len, uint64_t timeout_ns)
{
    const uint64_t until_ns = service_deadline(s->service, timeout_ns);
    struct rdt_thread *t = s->service->thread;
    struct rdt_endpoint *ep;
    struct txmsg *m;
    int err;

    if (is_inherited(s))
        return cause_from_code(RDT_EFORKED);
    if (interrupt_is_raised())
        return cause_from_code(RDT_EINTR);
    if (len > RDT_MESSAGE_MAX)
        return cause_record(RDT_EMSGSIZE, "the message has %zu bytes; the maximum is %" PRIu64, len,
                            (uint64_t)RDT_MESSAGE_MAX);
    if (len > 0 && !bytes)
        return cause_record(RDT_EINVAL, "bytes is NULL, but len is %zu", len);
    m = buffers_take(&s->service->buffers, &s->cursor, sizeof *m + (uint64_t)len);
    if (!m)
        return cause_record(RDT_ENOMEM, "out of memory for a copy of the message, %zu bytes", len);
    m->len = len;
    if (len > 0)
        memcpy(m->bytes, bytes, len);
    ep = rdt_thread_lock(t);
    while ((err = try_send(s, ep, m)) == RDT_EAGAIN) {
        err = thread_wait(t, &s->senders, until_ns);
        if (err)
            break;
    }
    explain(s, err);
    if (err)
        buffers_give(&s->service->buffers, m);
    if (s->error)
        rdt_thread_wake(t); /* without a connection, nothing else makes it trim that buffer */
    rdt_thread_unlock(t);
    return err;
}

static struct rxmsg *take_message(struct rdt_socket *s, void *buf)
{
    const uint64_t now_ns = rdt_thread_now(s->service->thread);
    struct rxmsg *m = rxqueue_pop(&s->rx, buf, now_ns);
    const int err = rxqueue_admit(&s->rx, now_ns);

    if (err)
        service_abort(s, err);
    service_update_socket_fd(s);
    const bool may_wait = s->rx.is_deferring || thread_is_leased(s->service->thread);

    if (!may_wait && rdt_has_output(s->rx.ep)) /* once for a whole burst */
        rdt_thread_wake(s->service->thread);
    return m;
}

int rdt_socket_receive(struct rdt_socket *s, void *buf, size_t cap, size_t *len,
                       uint64_t timeout_ns)
{
    const uint64_t until_ns = service_deadline(s->service, timeout_ns);
    struct rdt_thread *t = s->service->thread;
    struct rxmsg *m = NULL;
    int err = 0;

    if (is_inherited(s))
        return cause_from_code(RDT_EFORKED);
    if (interrupt_is_raised())
        return cause_from_code(RDT_EINTR);
    if (cap > 0 && !buf)
        return cause_record(RDT_EINVAL, "buf is NULL, but cap is %zu", cap);
    rdt_thread_lock(t);
    while (!err && list_is_empty(&s->rx.ready))
        err = s->error ? s->error : thread_wait_for_input(t, &s->receivers, until_ns);
    explain(s, err);
    if (!err) {
        const struct rxmsg *first = s->rx.ready.head->item;

        *len = first->len;
        if (*len <= cap) {
            m = take_message(s, buf);
        } else {
            err = cause_record(RDT_EMSGSIZE, "the message has %zu bytes, but the buffer holds %zu",
                               *len, cap);
            thread_notify_one(t, &s->receivers); /* the next one may have a larger buffer */
        }
    }
    rdt_thread_unlock(t);
    if (m && cap > 0)
        memcpy(buf, m->bytes, m->len);
    if (m)
        buffers_give(&s->service->buffers, m);
    return err;
}

int rdt_socket_unreceive(struct rdt_socket *s, const void *bytes, size_t len)
{
    struct rdt_thread *t = s->service->thread;

    if (is_inherited(s))
        return cause_from_code(RDT_EFORKED);
    if (len > s->rx.message_max)
        return cause_record(RDT_EMSGSIZE, "the message has %zu bytes; message_max is %" PRIu64, len,
                            s->rx.message_max);
    if (len > 0 && !bytes)
        return cause_record(RDT_EINVAL, "bytes is NULL, but len is %zu", len);
    struct rxmsg *m = buffers_take(&s->service->buffers, &s->rx.cursor, sizeof *m + (uint64_t)len);

    if (!m)
        return cause_from_code(RDT_ENOMEM);
    *m = (struct rxmsg){.len = len};
    if (len > 0)
        memcpy(m->bytes, bytes, len);
    rdt_thread_lock(t);
    rxqueue_push_front(&s->rx, m);
    service_update_socket_fd(s);
    thread_notify_one(t, &s->receivers);
    rdt_thread_wake(t); /* so that it trims that buffer later, even without a connection */
    rdt_thread_unlock(t);
    return 0;
}

int rdt_socket_fd(struct rdt_socket *s)
{
    if (is_inherited(s))
        return cause_from_code(RDT_EFORKED);
    rdt_thread_lock(s->service->thread);
    const int fd = readiness_open(&s->readiness);

    service_update_socket_fd(s);
    rdt_thread_unlock(s->service->thread);
    return fd < 0 ? cause_from_code(fd) : fd;
}

int rdt_socket_flush(struct rdt_socket *s, uint64_t timeout_ns)
{
    const uint64_t until_ns = service_deadline(s->service, timeout_ns);
    int err = 0;

    if (is_inherited(s))
        return cause_from_code(RDT_EFORKED);
    rdt_thread_lock(s->service->thread);
    while (!err && !list_is_empty(&s->unacked))
        err = thread_wait(s->service->thread, &s->observers, until_ns);
    if (s->has_undelivered)
        err = RDT_ABORTED;
    explain(s, err);
    rdt_thread_unlock(s->service->thread);
    return err;
}

void rdt_socket_abort(struct rdt_socket *s)
{
    if (is_inherited(s))
        return;
    rdt_thread_lock(s->service->thread);
    s->is_shutting_down = false;
    service_abort(s, RDT_ECLOSED);
    service_notify_all(s);
    rdt_thread_unlock(s->service->thread);
}

/* The lock must be held. */
static int shut_down(struct rdt_socket *s, uint64_t until_ns)
{
    int err = 0;

    /* An interrupted sender may have had more to send, so its stream is not complete. */
    if (interrupt_is_raised())
        return RDT_EINTR;
    service_shut_down(s);
    while (!err && !service_is_shut_down(s))
        err = thread_wait(s->service->thread, &s->observers, until_ns);
    return !err && s->has_undelivered ? RDT_ABORTED : err;
}

int rdt_socket_shutdown(struct rdt_socket *s, uint64_t timeout_ns)
{
    const uint64_t until_ns = service_deadline(s->service, timeout_ns);

    if (is_inherited(s))
        return cause_from_code(RDT_EFORKED);
    rdt_thread_lock(s->service->thread);
    const int err = explain(s, shut_down(s, until_ns));

    rdt_thread_unlock(s->service->thread);
    return err;
}

int rdt_socket_close(struct rdt_socket *s, uint64_t timeout_ns)
{
    struct service *service;
    uint64_t until_ns;
    int err;

    if (!s)
        return 0;
    service = s->service;
    if (is_inherited(s)) {
        readiness_close(&s->readiness);
        free(s); /* but not its queues, which the fork may have caught in the middle of a change */
        service_unref(service);
        return cause_from_code(RDT_EFORKED);
    }
    service_stop_dialling(service);
    until_ns = service_deadline(service, timeout_ns);
    err = rdt_socket_flush(s, timeout_ns);
    rdt_thread_lock(service->thread);
    if (!err)
        shut_down(s, until_ns);
    service_detach(s);
    rdt_thread_unlock(service->thread);
    service_unref(service);
    return err;
}

void rdt_socket_peer(const struct rdt_socket *s, struct rdt_addr *out)
{
    rdt_thread_lock(s->service->thread);
    *out = s->peer;
    rdt_thread_unlock(s->service->thread);
}

int rdt_socket_prefer_tcp(struct rdt_socket *s)
{
    if (is_inherited(s))
        return cause_from_code(RDT_EFORKED);
    rdt_thread_lock(s->service->thread);
    const int err = rdt_uring_prefer_tcp(thread_driver(s->service->thread), &s->peer);

    rdt_thread_unlock(s->service->thread);
    return err ? cause_record(err, "only a socket that was dialled with TCP can prefer it") : 0;
}

bool rdt_socket_is_tcp(struct rdt_socket *s)
{
    if (is_inherited(s))
        return false;
    rdt_thread_lock(s->service->thread);
    const bool is_tcp = service_is_tcp(s);

    rdt_thread_unlock(s->service->thread);
    return is_tcp;
}

int rdt_socket_remote(struct rdt_socket *s, struct rdt_addr *out)
{
    if (is_inherited(s))
        return cause_from_code(RDT_EFORKED);
    struct rdt_addr peer;
    const int err = rdt_peer(rdt_thread_lock(s->service->thread), s->conn, &peer);

    if (!err)
        peer = service_path(s->service, &peer).remote;
    explain(s, err);
    rdt_thread_unlock(s->service->thread);
    if (err)
        return err;
    if (rdt_addr_is_stream(&peer))
        return cause_record(RDT_EAGAIN, "the peer's TCP stream has broken");
    *out = peer;
    return 0;
}

bool rdt_socket_ended(struct rdt_socket *s, enum rdt_closed *reason)
{
    bool has_ended;

    rdt_thread_lock(s->service->thread);
    has_ended = s->error != 0 || is_inherited(s);
    if (has_ended && reason)
        *reason = s->reason;
    rdt_thread_unlock(s->service->thread);
    return has_ended;
}

bool rdt_socket_peer_finished(struct rdt_socket *s)
{
    if (is_inherited(s))
        return false;
    rdt_thread_lock(s->service->thread);
    const bool has_peer_closed = s->error == RDT_ECLOSED && s->reason == RDT_CLOSED_PEER;
    const bool has_finished = has_peer_closed && !s->has_peer_aborted;

    rdt_thread_unlock(s->service->thread);
    return has_finished;
}

int rdt_socket_stats(struct rdt_socket *s, struct rdt_stats *out)
{
    if (is_inherited(s))
        return cause_from_code(RDT_EFORKED);
    const int err = rdt_conn_stats(rdt_thread_lock(s->service->thread), s->conn, out);

    explain(s, err);
    rdt_thread_unlock(s->service->thread);
    return err;
}

int rdt_socket_last_stats(struct rdt_socket *s, struct rdt_stats *out)
{
    if (is_inherited(s))
        return cause_from_code(RDT_EFORKED);
    if (rdt_conn_stats(rdt_thread_lock(s->service->thread), s->conn, out) == RDT_ECONN) {
        const size_t size = out->size < sizeof *out ? out->size : sizeof *out;

        memcpy(out, &s->final_stats, size);
        out->size = size;
    }
    rdt_thread_unlock(s->service->thread);
    return 0;
}

bool rdt_socket_warning(struct rdt_socket *s, char *why, size_t why_cap)
{
    return !is_inherited(s) && loop_warning(thread_driver(s->service->thread), why, why_cap);
}
