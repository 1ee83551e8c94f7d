/* SPDX-License-Identifier: MIT */
#include "peer.h"

#include "log.h"

#include <assert.h>
#include <stdlib.h>
#include <string.h>

struct peer *peer_open(struct stream_context *context, struct rdt_endpoint *ep,
                       struct rdt_conn conn, uint64_t now_ns)
{
    struct peer *p = calloc(1, sizeof *p);

    if (!p)
        return NULL;
    p->sender = (struct sender){.ep = ep, .conn = conn, .now_ns = now_ns};
    p->context = context;
    rdt_set_user(ep, conn, p);
    if (context->target)
        sender_greet(&p->sender);
    return p;
}

void peer_close(struct peer *p)
{
    sender_close(&p->sender);
    for (size_t i = 0; i < p->stream_count; i++)
        stream_close(p->streams[i]);
    free(p);
}

void peer_fail(struct peer *p, const char *why)
{
    p->failure = why;
    rdt_abort(p->sender.ep, p->sender.conn, p->sender.now_ns);
}

static bool open_next(struct peer *p, int fd)
{
    struct stream *s = stream_open(p->context, &p->sender, p->last_id + 1, fd);

    if (!s)
        return false;
    p->last_id++;
    p->streams[p->stream_count++] = s;
    return true;
}

/* Frames arrive in any order, so any frame opens its stream and all earlier ones. */
static void open_up_to(struct peer *p, uint64_t id)
{
    while (p->last_id < id) {
        if (p->context->stream_count < LISTENER_STREAMS_MAX && open_next(p, -1))
            continue;
        const struct tunnel_frame refusal = {
            .type = TUNNEL_RESET, .stream_id = ++p->last_id, .reason = TUNNEL_REASON_FULL};

        log_failure("refused a TCP connection: %zu are open, and the maximum is %d",
                    p->context->stream_count, LISTENER_STREAMS_MAX);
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
    /* A client keeps each stream until its frames are acknowledged, which bounds the gap. */
    const uint64_t id_max = p->last_id + (p->context->target ? PEER_STREAMS_MAX : 0);

    if (frame->stream_id > id_max)
        return RDT_EINVAL;
    p->keepalive.heard_ns = p->sender.now_ns;
    open_up_to(p, frame->stream_id);
    struct stream **entry = bsearch(&frame->stream_id, p->streams, p->stream_count,
                                    sizeof(struct stream *), compare_id);

    return entry ? stream_on_frame(*entry, frame) : 0; /* it may have been reset meanwhile */
}

static void on_greeting(struct peer *p, const struct rdt_event *event)
{
    const bool matches = event->len == strlen(TUNNEL_GREETING) &&
                         memcmp(event->bytes, TUNNEL_GREETING, event->len) == 0;

    if (p->context->target)
        peer_fail(p, "it is not a tunnel; it needs --from");
    else if (!matches)
        peer_fail(p, "it is not a tunnel of this version; it needs --to");
    else
        p->has_greeting = true;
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

void peer_add(struct peer *p, int fd)
{
    assert(p->stream_count < PEER_STREAMS_MAX);
    if (!open_next(p, fd))
        log_failure("reset a TCP connection: out of memory");
}

/* The streams take turns of one frame. */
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
    if (p->context->target || p->has_greeting)
        keepalive_update(&p->keepalive, &p->context->keepalive, &p->sender,
                         p->context->target && p->stream_count > 0);
    if (p->sender.failure)
        peer_fail(p, p->sender.failure);
}
