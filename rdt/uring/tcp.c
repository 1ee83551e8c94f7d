/* SPDX-License-Identifier: MIT */
#include "tcp.h"

#include "acceptor.h"
#include "fallback.h"

#include <errno.h>
#include <stdlib.h>
#include <sys/epoll.h>
#include <sys/timerfd.h>
#include <unistd.h>

enum {
    FALLBACKS_MAX = 32,
    EVENTS_MAX = 16,
    POLL_EVERY = 64, /* waits: a backend that is busy with UDP may not report the descriptor */
};

/* A packet's TYPE is never encrypted: docs/protocol.md, section 1. */
enum {
    TYPE_AT = 8,
    TYPE_ACK = 1,
    TYPE_PING = 4, /* the types up to this one go only to a connection's validated address */
    TYPE_MTU_PROBE = 5,
    TYPE_INIT = 16,
    TYPE_CONFIRM = 19,
};

struct tcp {
    struct udp_socket *udp;
    int epoll_fd;
    int timer_fd; /* its events point to this field */
    struct acceptor acceptor;
    struct fallback fallbacks[FALLBACKS_MAX];
    uint32_t fallback_count;

    struct epoll_event events[EVENTS_MAX];
    int event_count;
    struct stream *reading; /* whose records are being taken */
    bool poll_due, accept_due, second_due;
    uint32_t waits;
    uint32_t eager_waits; /* so many more are each followed by a poll, since a stream is in use */

    bool is_narrow;
    struct rdt_addr narrow;
};

/* ---------- open and close ---------- */

static int open_descriptors(struct tcp *t, bool listen)
{
    const struct itimerspec every_second = {.it_interval.tv_sec = 1, .it_value.tv_sec = 1};
    struct epoll_event event = {.events = EPOLLIN, .data.ptr = &t->timer_fd};

    t->epoll_fd = epoll_create1(EPOLL_CLOEXEC);
    if (t->epoll_fd < 0)
        return RDT_ESYS;
    t->timer_fd = timerfd_create(CLOCK_MONOTONIC, TFD_NONBLOCK | TFD_CLOEXEC);
    if (t->timer_fd < 0 || timerfd_settime(t->timer_fd, 0, &every_second, NULL) < 0 ||
        epoll_ctl(t->epoll_fd, EPOLL_CTL_ADD, t->timer_fd, &event) < 0)
        return RDT_ESYS;
    return listen ? acceptor_listen(&t->acceptor, t->epoll_fd, t->udp) : 0;
}

int tcp_open(struct tcp **out, struct udp_socket *udp, bool listen)
{
    struct tcp *t = calloc(1, sizeof *t);

    if (!t)
        return RDT_ENOMEM;
    t->udp = udp;
    t->timer_fd = t->acceptor.fd = -1;
    if (open_descriptors(t, listen)) {
        const int saved = errno;

        tcp_close(t);
        errno = saved;
        return RDT_ESYS;
    }
    *out = t;
    return 0;
}

void tcp_close(struct tcp *t)
{
    if (!t)
        return;
    for (uint32_t i = 0; i < t->fallback_count; i++)
        stream_close(t->fallbacks[i].stream);
    acceptor_close(&t->acceptor);
    if (t->timer_fd >= 0)
        close(t->timer_fd);
    if (t->epoll_fd >= 0)
        close(t->epoll_fd);
    free(t);
}

void tcp_forget_streams(struct tcp *t)
{
    t->fallback_count = 0;
    t->acceptor.slots_end = 0;
}

int tcp_fd(const struct tcp *t)
{
    return t->epoll_fd;
}

/* ---------- peers ---------- */

static struct fallback *find_fallback(struct tcp *t, const struct rdt_addr *peer)
{
    for (uint32_t i = 0; i < t->fallback_count; i++)
        if (rdt_addr_equal(&t->fallbacks[i].peer, peer))
            return &t->fallbacks[i];
    return NULL;
}

static struct fallback *take_fallback(struct tcp *t)
{
    struct fallback *oldest = NULL;

    if (t->fallback_count < FALLBACKS_MAX)
        return &t->fallbacks[t->fallback_count++];
    for (struct fallback *f = t->fallbacks; f < t->fallbacks + FALLBACKS_MAX; f++)
        if (!f->stream && (!oldest || f->used_ns < oldest->used_ns))
            oldest = f;
    return oldest;
}

int tcp_allow(struct tcp *t, const struct rdt_addr *peer, uint64_t now_ns)
{
    if (find_fallback(t, peer))
        return 0;
    struct fallback *f = take_fallback(t);

    if (!f)
        return RDT_ELIMIT;
    *f = (struct fallback){.peer = *peer, .used_ns = now_ns};
    return 0;
}

void tcp_path(struct tcp *t, const struct rdt_addr *peer, struct rdt_path *out)
{
    const struct fallback *f = find_fallback(t, peer);

    if (rdt_addr_is_stream(peer))
        *out = (struct rdt_path){.remote = acceptor_source(&t->acceptor, peer), .is_tcp = true};
    else if (f)
        *out = fallback_path(f);
}

bool tcp_has_closed_stream(struct tcp *t, const struct rdt_addr *peer)
{
    if (rdt_addr_is_stream(peer))
        return !acceptor_find(&t->acceptor, peer);
    const struct fallback *f = find_fallback(t, peer);
    const int error = f && f->is_tcp ? f->tcp_error : 0;

    return error == ECONNREFUSED || error == ECONNRESET || error == EPIPE;
}

int tcp_prefer(struct tcp *t, const struct rdt_addr *peer)
{
    struct fallback *f = find_fallback(t, peer);

    if (!f)
        return RDT_EINVAL;
    f->prefers_tcp = true;
    return 0;
}

/* ---------- send ---------- */

/* The endpoint sends data, ACKs and PINGs only to a peer that has authenticated at that address. */
static struct stream *accepted_carrier(struct tcp *t, const struct rdt_addr *peer, uint8_t type)
{
    struct stream *s = acceptor_find(&t->acceptor, peer);

    if (s && type <= TYPE_PING) {
        s->is_trusted = true;
        s->idle_s = 0;
    }
    return s;
}

static enum expected_answer answer_to(uint8_t type)
{
    if (type == TYPE_INIT || type == TYPE_CONFIRM)
        return ANSWER_HANDSHAKE;
    return type <= TYPE_PING && type != TYPE_ACK ? ANSWER_ACK : ANSWER_NONE;
}

static struct stream *dialled_carrier(struct tcp *t, const struct rdt_addr *peer, uint8_t type,
                                      uint64_t now_ns)
{
    struct fallback *f = find_fallback(t, peer);

    if (!f)
        return NULL;
    if (fallback_on_send(f, answer_to(type), now_ns))
        fallback_dial(f, t->epoll_fd, t->udp);
    return fallback_carrier(f);
}

enum tcp_outcome tcp_send(struct tcp *t, const struct rdt_train *train, void *bytes,
                          uint64_t now_ns)
{
    const uint8_t type = train->len > TYPE_AT ? ((const uint8_t *)bytes)[TYPE_AT] : UINT8_MAX;
    const bool is_accepted = rdt_addr_is_stream(&train->to);
    struct stream *s = is_accepted ? accepted_carrier(t, &train->to, type)
                                   : dialled_carrier(t, &train->to, type, now_ns);

    if (!s)
        return is_accepted ? TCP_DROPPED : TCP_USE_UDP;
    t->eager_waits = POLL_EVERY;
    if (train->segment_len > TCP_DATAGRAM_MAX) {
        t->is_narrow = true;
        t->narrow = train->to;
        if (type == TYPE_MTU_PROBE)
            return TCP_DROPPED;
    }
    return stream_send(s, train, bytes) ? TCP_SENT : TCP_DROPPED;
}

bool tcp_next_narrow(struct tcp *t, struct rdt_addr *peer)
{
    if (!t->is_narrow)
        return false;
    t->is_narrow = false;
    *peer = t->narrow;
    return true;
}

/* ---------- UDP ---------- */

/* Only the addresses of `train` are set.  A probe that cannot be sent counts as lost. */
static void send_probe(const struct tcp *t, struct rdt_train train, enum greeting_kind kind,
                       const uint8_t token[FRAMING_TOKEN])
{
    uint8_t probe[FRAMING_PROBE] = {0};
    struct udp_send send;

    train.len = train.segment_len = sizeof probe;
    framing_write_greeting(probe, kind, token);
    udp_send_init(&send, t->udp, &train, probe);
    if (sendmsg(t->udp->fd, &send.header, MSG_DONTWAIT) < 0)
        t->udp->has_errors = t->udp->icmp_errors;
}

static bool read_probe(const struct open_train *train, enum greeting_kind kind,
                       uint8_t token[FRAMING_TOKEN])
{
    return train->segment_len == FRAMING_PROBE && train->rest.len >= FRAMING_PROBE &&
           framing_read_greeting(train->rest.bytes, FRAMING_PROBE, kind, token) == FRAMING_COMPLETE;
}

size_t tcp_on_udp(struct tcp *t, const struct open_train *train)
{
    const struct rdt_arrival *arrival = &train->rest;
    struct fallback *f = find_fallback(t, &arrival->from);
    uint8_t token[FRAMING_TOKEN];

    if (arrival->len == 0 || rdt_addr_is_stream(&arrival->from))
        return arrival->len; /* such a source is forged */
    if (read_probe(train, GREETING_PROBE, token)) {
        const struct rdt_train reply = {.to = arrival->from, .local = arrival->local};

        if (acceptor_knows(&t->acceptor, token))
            send_probe(t, reply, GREETING_ECHO, token);
        return FRAMING_PROBE;
    }
    if (f && read_probe(train, GREETING_ECHO, token)) {
        fallback_on_echo(f, token);
        return FRAMING_PROBE;
    }
    if (f)
        fallback_on_datagram(f);
    return 0;
}

bool tcp_on_unreachable(struct tcp *t, const struct rdt_addr *peer)
{
    struct fallback *f = find_fallback(t, peer);

    if (!f)
        return !rdt_addr_is_stream(peer);
    f->udp_error = ECONNREFUSED;
    return !f->is_tcp; /* the near end of a tunnel has no UDP socket, though the peer lives */
}

/* ---------- receive ---------- */

void tcp_on_waited(struct tcp *t, bool was_woken)
{
    t->waits++;
    if (was_woken || t->eager_waits > 0 || t->waits % POLL_EVERY == 0)
        t->poll_due = true;
    if (t->eager_waits > 0)
        t->eager_waits--;
}

static void on_event(struct tcp *t, const struct epoll_event *event)
{
    uint64_t expirations;

    if (event->data.ptr == &t->timer_fd) {
        t->second_due = read(t->timer_fd, &expirations, sizeof expirations) > 0;
    } else if (event->data.ptr == &t->acceptor) {
        t->accept_due = true;
    } else {
        t->reading = event->data.ptr;
        t->eager_waits = POLL_EVERY;
        stream_on_ready(t->reading, event->events);
    }
}

static bool next_record(struct tcp *t, struct open_train *out)
{
    struct stream *s = t->reading;
    struct fallback *f = s->is_dialled ? find_fallback(t, &s->peer) : NULL;

    if (stream_next(s, out)) {
        if (f)
            fallback_on_record(f);
        return true;
    }
    t->reading = NULL;
    if (s->error && f)
        fallback_drop(f);
    else if (s->error)
        acceptor_drop(&t->acceptor, s);
    return false;
}

static void on_second(struct tcp *t)
{
    acceptor_on_second(&t->acceptor);
    for (struct fallback *f = t->fallbacks; f < t->fallbacks + t->fallback_count; f++)
        if (fallback_on_second(f))
            send_probe(t, (struct rdt_train){.to = f->peer}, GREETING_PROBE, f->stream->token);
}

bool tcp_next(struct tcp *t, struct open_train *out)
{
    if (t->poll_due && !t->reading) {
        t->poll_due = false;
        t->event_count = epoll_wait(t->epoll_fd, t->events, EVENTS_MAX, 0);
    }
    while (t->reading || t->event_count > 0) {
        if (!t->reading)
            on_event(t, &t->events[--t->event_count]);
        else if (next_record(t, out))
            return true;
    }
    /* These may close any stream, so they wait until no event points to one. */
    if (t->accept_due)
        acceptor_on_ready(&t->acceptor);
    if (t->second_due)
        on_second(t);
    t->accept_due = t->second_due = false;
    return false;
}

bool tcp_has_input(const struct tcp *t)
{
    return t->reading != NULL;
}
