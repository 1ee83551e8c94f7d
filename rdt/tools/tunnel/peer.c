/* SPDX-License-Identifier: MIT */
#include "peer.h"

#include "log.h"

#include <assert.h>
#include <stdlib.h>
#include <unistd.h>

struct peer *peer_open(struct stream_context *context, struct rdt_endpoint *ep,
                       struct rdt_conn conn, uint64_t now_ns)
{
    struct peer *p = calloc(1, sizeof *p);

    if (!p)
        return NULL;
    p->sender = (struct sender){.ep = ep, .conn = conn, .now_ns = now_ns};
    p->context = context;
    p->opened_ns = now_ns;
    rdt_set_user(ep, conn, p);
    if (context->listens)
        sender_greet(&p->sender, &context->greeting);
    return p;
}

void peer_close(struct peer *p)
{
    sender_close(&p->sender);
    for (size_t i = 0; i < p->stream_count; i++)
        stream_abandon(p->streams[i]);
    free(p);
}

void peer_fail(struct peer *p, const char *why)
{
    p->failure = why;
    rdt_abort(p->sender.ep, p->sender.conn, p->sender.now_ns);
}

static uint64_t make_id(bool is_from_listener, size_t service_idx, uint64_t count)
{
    return (is_from_listener ? TUNNEL_ID_FROM_LISTENER : 0) |
           (uint64_t)service_idx << TUNNEL_ID_COUNT_BITS | count;
}

static bool open_stream(struct peer *p, uint64_t id, int fd, struct addresses *target)
{
    struct stream *s = stream_open(p->context, &p->sender, id, fd, target);

    if (!s)
        return false;
    assert(p->stream_count < ALL_STREAMS_MAX);
    size_t idx = p->stream_count++;

    for (; idx > 0 && p->streams[idx - 1]->id > id; idx--)
        p->streams[idx] = p->streams[idx - 1];
    p->streams[idx] = s;
    return true;
}

/* Frames arrive in any order, so any frame opens its stream and the service's earlier ones. */
static void open_up_to(struct peer *p, size_t service_idx, uint64_t count)
{
    struct stream_context *context = p->context;

    while (p->peer_counts[service_idx] < count) {
        const uint64_t id = make_id(!context->listens, service_idx, ++p->peer_counts[service_idx]);
        const struct tunnel_frame refusal = {
            .type = TUNNEL_RESET, .stream_id = id, .reason = TUNNEL_REASON_FULL};

        if (context->stream_count < ALL_STREAMS_MAX &&
            open_stream(p, id, -1, &context->targets[service_idx]))
            continue;
        log_failure("refused a TCP connection: %zu are open, and the maximum is %d",
                    context->stream_count, ALL_STREAMS_MAX);
        sender_queue(&p->sender, TUNNEL_CHANNEL_CONTROL, &refusal, NULL);
    }
}

static int compare_id(const void *id, const void *entry)
{
    const uint64_t wanted = *(const uint64_t *)id;
    const uint64_t found = (*(struct stream *const *)entry)->id;

    return (wanted > found) - (wanted < found);
}

static int on_frame(struct peer *p, const struct tunnel_frame *frame)
{
    const uint64_t id = frame->stream_id;
    const bool is_own = (id >= TUNNEL_ID_FROM_LISTENER) == p->context->listens;
    const size_t service_idx = (size_t)((id & ~TUNNEL_ID_FROM_LISTENER) >> TUNNEL_ID_COUNT_BITS);
    const uint64_t count = id & ((UINT64_C(1) << TUNNEL_ID_COUNT_BITS) - 1);

    if (service_idx >= (is_own ? SERVICES_MAX : p->context->greeting.count))
        return RDT_EINVAL;
    /* A side keeps each stream until its frames are acknowledged, which bounds the gap. */
    const uint64_t count_max =
        is_own ? p->own_counts[service_idx] : p->peer_counts[service_idx] + PEER_STREAMS_MAX;

    if (count == 0 || count > count_max)
        return RDT_EINVAL;
    p->keepalive.heard_ns = p->sender.now_ns;
    if (!is_own)
        open_up_to(p, service_idx, count);
    struct stream **entry = bsearch(&frame->stream_id, p->streams, p->stream_count,
                                    sizeof(struct stream *), compare_id);

    return entry ? stream_on_frame(*entry, frame) : 0; /* it may have been reset meanwhile */
}

static void on_greeting(struct peer *p, const struct rdt_event *event)
{
    const bool listens = p->context->listens;

    if (p->has_greeting || !greeting_decode(&p->greeting, event->bytes, event->len)) {
        peer_fail(p, listens ? "it is not a tunnel; it needs --from"
                             : "it is not a tunnel of this version; it needs --to");
        return;
    }
    p->has_greeting = true;
    if (!listens && !p->greeting.is_version_1)
        sender_greet(&p->sender, &p->context->greeting);
}

void peer_on_message(struct peer *p, const struct rdt_event *event, uint64_t now_ns)
{
    struct tunnel_frame frame;
    int err = RDT_EINVAL;

    p->sender.now_ns = now_ns;
    if (p->failure)
        return;
    if (event->kind == RDT_EV_MESSAGE && event->channel == TUNNEL_CHANNEL_GREETING) {
        on_greeting(p, event);
        return;
    }
    /* A frame is never large enough to be offered, and has no loss budget. */
    if (event->kind == RDT_EV_MESSAGE && event->type == RDT_DATA &&
        tunnel_frame_decode(&frame, event->bytes, event->len))
        err = on_frame(p, &frame);
    if (err)
        peer_fail(p, err == RDT_ENOMEM ? "out of memory" : "it broke the tunnel's protocol");
}

bool peer_add(struct peer *p, const char *service, int fd)
{
    const int idx = greeting_find(&p->greeting, service);

    assert(p->stream_count < PEER_STREAMS_MAX);
    if (idx < 0) {
        log_failure("reset a connection: the peer has no --to %s%s",
                    service[0] ? "named " : "without a name", service);
        close(fd);
        return false;
    }
    const uint64_t id = make_id(p->context->listens, (size_t)idx, p->own_counts[idx] + 1);

    if (!open_stream(p, id, fd, NULL)) {
        log_failure("reset a TCP connection: out of memory");
        return false;
    }
    p->own_counts[idx]++;
    return true;
}

bool peer_is_silent(const struct peer *p, uint64_t now_ns)
{
    const uint64_t limit_ns = KEEPALIVE_IDLE_PING_NS + p->context->connect_ns;

    return rdt_silence_ns(p->sender.ep, p->sender.conn, now_ns) > limit_ns;
}

void peer_watch_silence(struct peer *p, const char *name, uint64_t now_ns)
{
    const bool was_silent = p->is_silent;

    p->is_silent = peer_is_silent(p, now_ns);
    if (p->is_silent && !was_silent)
        log_failure("%s does not respond; TCP connections wait for it", name);
}

/* The streams take turns of one read. */
static void send_bulk(struct peer *p)
{
    size_t idle_count = 0;

    while (idle_count < p->stream_count && sender_has_capacity(&p->sender, TUNNEL_CHANNEL_BULK)) {
        if (p->bulk_idx >= p->stream_count)
            p->bulk_idx = 0;
        const bool has_sent = stream_send(p->streams[p->bulk_idx++], TUNNEL_CHANNEL_BULK);

        idle_count = has_sent ? 0 : idle_count + 1;
    }
}

static void free_finished(struct peer *p)
{
    size_t kept_count = 0;

    for (size_t i = 0; i < p->stream_count; i++) {
        if (!stream_is_done(p->streams[i])) {
            p->streams[kept_count++] = p->streams[i];
            continue;
        }
        p->context->complete_count += p->streams[i]->is_complete;
        stream_close(p->streams[i]);
        if (p->bulk_idx > kept_count)
            p->bulk_idx--;
    }
    p->stream_count = kept_count;
}

void peer_run(struct peer *p, uint64_t now_ns)
{
    if (p->failure)
        return;
    sender_update(&p->sender, now_ns);
    for (size_t i = 0; i < p->stream_count; i++) {
        stream_deliver(p->streams[i]);
        while (stream_send(p->streams[i], TUNNEL_CHANNEL_INTERACTIVE))
            continue;
    }
    send_bulk(p);
    free_finished(p);
    if (p->context->listens || p->has_greeting)
        keepalive_update(&p->keepalive, &p->context->keepalive, &p->sender,
                         p->context->listens && p->stream_count > 0);
    if (p->sender.failure)
        peer_fail(p, p->sender.failure);
}
