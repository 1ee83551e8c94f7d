/* SPDX-License-Identifier: MIT */
/*
 * Bulk over rdt.  A receiver of several peers posts its buffers when all of them are connected, so
 * that they begin at the same instant.
 */
#include "bulk.h"
#include "crew.h"
#include "roles.h"

#include <stdio.h>
#include <stdlib.h>

enum {
    BULK_CHANNEL = 1,
};

static const uint64_t linger_ns = 300000000; /* for the last acknowledgement */

/* Why it was not all, on either side. */
static const char time_is_over[] = "reached the --secs limit";
static const char ended_first[] = "the peer closed early: check that --bytes and --secs match, and "
                                  "that recv --peers or --threads covers all senders";

static size_t chunk_of(const struct args *args)
{
    return args->chunk ? args->chunk : CHUNK_DEFAULT;
}

/* ---------- receiving ---------- */

static void post_next(struct receiver *r, struct source *source, void *buf)
{
    const struct rdt_landing landing = {.buf = r->segments ? NULL : buf,
                                        .cap = r->chunk,
                                        .tag = source->posted++,
                                        .channel = BULK_CHANNEL,
                                        .user = buf,
                                        .segments = r->segments};

    host_post(&r->host, source->conn, &landing);
}

/* The k-th buffer of all those from `first` on. */
static void post_buffers(struct receiver *r, size_t first)
{
    for (size_t k = 0; k < r->ahead; k++) {
        for (size_t i = first; i < r->connected; i++)
            post_next(r, &r->sources[i],
                      r->segments ? NULL : r->buffers + (i * r->ahead + k) * r->chunk);
    }
}

static struct source *find_source(struct receiver *r, struct rdt_conn conn)
{
    for (size_t i = 0; i < r->connected; i++) {
        const struct rdt_conn *c = &r->sources[i].conn;

        if (c->slot == conn.slot && c->generation == conn.generation)
            return &r->sources[i];
    }
    return NULL;
}

/* Message bytes that are here, those of unfinished messages too. */
static uint64_t bytes_arrived(const struct receiver *r)
{
    struct rdt_stats stats = {.size = sizeof stats};

    if (r->segments)
        return r->counted;
    rdt_endpoint_stats(r->host.ep, &stats);
    return stats.payload_received;
}

/* The first round is not measured: memory is touched in it, connections learn their paths. */
static void on_round_message(struct receiver *r)
{
    if (++r->round < r->peers)
        return;
    r->round = 0;
    if (r->settled == 0) {
        r->first_ns = host_now(&r->host);
        r->settled = r->peers * r->chunk;
    }
    post_buffers(r, 0);
}

static void on_connected(struct receiver *r, struct rdt_conn conn)
{
    if (r->connected == r->peers) { /* its sender would wait for a buffer in vain */
        rdt_close(r->host.ep, conn, 0, host_now(&r->host));
        return;
    }
    r->sources[r->connected++].conn = conn;
    if (r->at_once) {
        post_buffers(r, r->connected - 1);
        return;
    }
    if (r->connected < r->peers)
        return;
    post_buffers(r, 0);
    if (r->peers > 1)
        r->first_ns = host_now(&r->host);
}

static void on_receiver_event(struct receiver *r, const struct rdt_event *event)
{
    struct source *source = find_source(r, event->conn);

    switch (event->kind) {
    case RDT_EV_CONNECTED:
        on_connected(r, event->conn);
        break;
    case RDT_EV_SEGMENT:
        r->counted += event->len;
        break;
    case RDT_EV_MESSAGE:
        if (event->pooled)
            r->counted += event->len;
        if (event->pooled)
            rdt_release(r->host.ep, event->bytes, host_now(&r->host));
        else if (r->in_rounds)
            on_round_message(r);
        else if (source)
            post_next(r, source, event->user);
        break;
    case RDT_EV_OFFER: /* the first messages may come with the handshake, before our posts */
        if (event->len <= r->chunk && event->tag < r->ahead + (source ? source->posted : 0))
            break;
        fprintf(stderr, "rdt-bench: unexpected message size %zu: --chunk and --bytes must match\n",
                event->len);
        exit(1);
    case RDT_EV_CLOSED:
        if (source && !source->closed) {
            source->closed = true;
            r->closed++;
        }
        break;
    case RDT_EV_RELEASED:
    case RDT_EV_MOVED:
    case RDT_EV_WRITABLE:
    case RDT_EV_CANCELLED:
        break;
    }
}

static void drain_events(struct receiver *r)
{
    struct rdt_event event;

    while (rdt_next_event(r->host.ep, &event))
        on_receiver_event(r, &event);
}

/* Enough for what one peer sends, up to CHUNKS_AHEAD. */
static size_t chunks_ahead(const struct args *args)
{
    if (args_mode_has(args, "rounds"))
        return 1;

    const uint64_t each = args->bytes / args->peers;
    const uint64_t chunks = (each + chunk_of(args) - 1) / chunk_of(args);

    return chunks > CHUNKS_AHEAD ? CHUNKS_AHEAD : (size_t)chunks + 1;
}

void bulk_prepare(struct receiver *r, const struct args *args, bool at_once)
{
    *r = (struct receiver){.chunk = chunk_of(args),
                           .ahead = chunks_ahead(args),
                           .peers = args->peers,
                           .at_once = at_once,
                           .in_rounds = args_mode_has(args, "rounds"),
                           .segments = args_mode_has(args, "segments")};
    r->sources = host_memory(r->peers * sizeof *r->sources);
    if (!r->segments)
        r->buffers = host_memory(r->peers * r->ahead * r->chunk);
}

void bulk_open(struct receiver *r, const struct args *args)
{
    host_open(&r->host, args, true);
}

void bulk_turn(struct receiver *r, uint64_t until_ns)
{
    host_turn(&r->host, until_ns);
    drain_events(r);
    while (r->segments && host_take_one(&r->host))
        drain_events(r); /* a turn ends with each segment: take the train it is of in one */
    r->bytes = bytes_arrived(r);
}

void bulk_say_goodbye(struct receiver *r)
{
    for (size_t i = 0; i < r->connected; i++)
        if (!r->sources[i].closed)
            host_say_goodbye(&r->host, r->sources[i].conn);
}

void bulk_close(struct receiver *r)
{
    host_close(&r->host);
    free(r->buffers);
    free(r->sources);
}

int bulk_result(const struct args *args, size_t connected, size_t closed, uint64_t bytes)
{
    if (bytes >= args->bytes)
        return 0;
    if (connected < args->peers) {
        fprintf(stderr,
                "rdt-bench: %zu of %zu connections reached %s, port %u: does send have the same "
                "--ip and --port?\n",
                connected, args->peers, args->ip, args->port);
    } else {
        fprintf(stderr, "rdt-bench: %llu of %llu bytes received: %s\n", (unsigned long long)bytes,
                (unsigned long long)args->bytes, closed < connected ? time_is_over : ended_first);
    }
    return 1;
}

int bulk_receive(const struct args *args)
{
    const uint64_t settle_ns = ns_of(args->settle);
    struct receiver r;
    uint64_t until;
    uint64_t now;

    if (args->threads > 1 && settle_ns > 0) {
        fprintf(stderr, "rdt-bench: --settle cannot be used with --threads\n");
        return 2;
    }
    if (args->threads > 1)
        return crew_receive(args);
    bulk_prepare(&r, args, false);
    bulk_open(&r, args);
    until = host_now(&r.host) + ns_of(args->secs) + GIVE_UP_S * SECOND_NS;
    do {
        const uint64_t begun = r.first_ns;

        bulk_turn(&r, until);
        now = host_now(&r.host);
        if (r.first_ns == 0 && r.bytes > 0 && r.peers == 1)
            r.first_ns = now;
        if (r.first_ns != begun)
            until = now + ns_of(args->secs);
        if (r.settled == 0 && settle_ns > 0 && r.bytes > 0 && now - r.first_ns >= settle_ns) {
            r.settled = r.bytes;
            r.first_ns = now;
        }
    } while (now < until && r.closed < r.peers && r.bytes < args->bytes);
    report_receive(r.bytes - r.settled, r.first_ns ? (double)(now - r.first_ns) / 1e9 : 0);
    if (args->stats)
        host_print_stats(&r.host, r.peers > 1 ? (struct rdt_conn){0} : r.sources[0].conn);
    bulk_say_goodbye(&r);
    bulk_close(&r);
    return bulk_result(args, r.connected, r.closed, r.bytes);
}

/* ---------- sending ---------- */

struct sender {
    struct host host;
    struct rdt_conn conn;
    const uint8_t *body; /* every message carries the same bytes */
    size_t chunk;
    uint64_t bytes; /* in all */
    uint64_t left;  /* of them, not queued yet */
    uint64_t tag;
    size_t ahead; /* messages under way */
    size_t pending;
    bool closed;
    enum rdt_closed reason; /* of it */
    bool has_queued;        /* since its last turn */
};

static void queue_more(struct sender *s)
{
    s->has_queued = false;
    while (s->left > 0 && s->pending < s->ahead) {
        const struct rdt_message message = {
            .body = s->body,
            .body_len = s->left < s->chunk ? s->left : s->chunk,
            .channel = BULK_CHANNEL,
            .tag = s->tag,
        };

        if (rdt_send(s->host.ep, s->conn, &message, host_now(&s->host)))
            return;
        s->left -= message.body_len;
        s->tag++;
        s->pending++;
        s->has_queued = true;
    }
}

static void begin(struct sender *s, const struct args *args, uint64_t bytes, const uint8_t *body)
{
    *s = (struct sender){.body = body,
                         .chunk = chunk_of(args),
                         .bytes = bytes,
                         .left = bytes,
                         .ahead = args_mode_has(args, "rounds") ? 1 : CHUNKS_AHEAD};
    host_open(&s->host, args, false);
    s->conn = host_connect(&s->host);
    queue_more(s);
}

static bool is_busy(const struct sender *s)
{
    return (s->left > 0 || s->pending > 0) && !s->closed;
}

/* Many stand for as many machines: those that wait must not take the time of those that send. */
static bool is_due(const struct sender *s, uint64_t now_ns)
{
    return s->has_queued || host_is_due(&s->host, now_ns);
}

static void go_on(struct sender *s, uint64_t until_ns)
{
    struct rdt_event event;

    host_turn(&s->host, until_ns);
    while (rdt_next_event(s->host.ep, &event)) {
        s->pending -= event.kind == RDT_EV_RELEASED;
        if (event.kind == RDT_EV_CLOSED) {
            s->closed = true;
            s->reason = event.reason;
        }
    }
    queue_more(s);
}

static void say_why(const struct sender *s)
{
    const char *why = rdt_closed_name(s->reason);
    char text[RDT_ADDR_TEXT_MAX];

    if (!s->closed)
        why = time_is_over;
    else if (s->reason == RDT_CLOSED_PEER)
        why = ended_first;
    else if (s->reason == RDT_CLOSED_DEAD)
        why = "the peer stopped responding";
    else if (s->reason == RDT_CLOSED_RESET)
        why = "the peer restarted";
    rdt_addr_format(&s->host.address, text);
    fprintf(stderr, "rdt-bench: incomplete transfer to %s: %s\n", text, why);
}

/* A peer that has all may go before it acknowledges the last: its end releases that, too.  But what
 * was never sent has not arrived. */
static bool has_sent_all(const struct sender *s)
{
    struct rdt_stats stats = {.size = sizeof stats};

    rdt_endpoint_stats(s->host.ep, &stats);
    return s->left == 0 && s->pending == 0 && stats.payload_sent >= s->bytes;
}

/* false: not all of it has arrived. */
static bool end(struct sender *s, bool stats)
{
    const bool sent_all = has_sent_all(s);

    if (stats) /* before the connection is gone, and its counters with it */
        host_print_stats(&s->host, s->conn);
    if (!s->closed)
        host_say_goodbye(&s->host, s->conn);
    host_close(&s->host);
    return sent_all;
}

int bulk_send(const struct args *args)
{
    const size_t count = args->endpoints;
    struct sender *senders;
    uint8_t *body;
    uint64_t until;
    uint64_t now = 0;
    size_t busy = count;
    int result = 0;

    if (args->threads > 1)
        return crew_send(args);
    senders = host_memory(count * sizeof *senders);
    body = host_memory(count * chunk_of(args));
    for (size_t i = 0; i < count; i++)
        begin(&senders[i], args, args->bytes / count + (i < args->bytes % count),
              body + i * chunk_of(args));
    until = host_now(&senders[0].host) + ns_of(args->secs) + linger_ns;
    while (busy > 0 && now < until) {
        now = host_now(&senders[0].host);
        busy = 0;
        for (size_t i = 0; i < count; i++) {
            if (count == 1 || is_due(&senders[i], now))
                go_on(&senders[i], count == 1 ? until : 0);
            busy += is_busy(&senders[i]);
        }
    }
    for (size_t i = 0; i < count; i++) {
        if (end(&senders[i], args->stats))
            continue;
        if (result == 0) /* one line will do */
            say_why(&senders[i]);
        result = 1;
    }
    free(body);
    free(senders);
    return result;
}
