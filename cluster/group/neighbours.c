/* SPDX-License-Identifier: MIT */
#include <cluster/group/neighbours.h>

#include <cluster/util/numbers.h>

#include <assert.h>
#include <string.h>

enum {
    OFFER_LEN = 1 + 4 + 2 * NEIGHBOUR_TOKEN_LEN,
    QUEUES_LEN = 16 << 20, /* of a member's outgoing queues, unless each has the minimum */
    LEN_PER_NS_MAX = 64    /* no memory is faster; clocks are read only once in a step */
};

static struct neighbour *find(struct neighbours *neighbours, const struct peer_link *link)
{
    for (uint32_t i = 0; i < neighbours->count; i++)
        if (neighbours->list[i].link == link)
            return &neighbours->list[i];
    return NULL;
}

static bool is_readable(const struct neighbour *neighbour)
{
    return neighbour->queues.own != NULL;
}

/* NULL: this member has no capacity for a further one, or shares no memory at all. */
static struct neighbour *add(struct neighbours *neighbours, struct peer_link *link,
                             uint32_t queue_len)
{
    if (!neighbours->system || neighbours->count == NEIGHBOURS_MAX)
        return NULL;
    struct neighbour *neighbour = &neighbours->list[neighbours->count++];

    *neighbour =
        (struct neighbour){.link = link,
                           .queue_len = queue_len,
                           .attachment = {.memory_len = shared_queues_memory_len(queue_len),
                                          .own_wake_fd = neighbours->wake_fd,
                                          .socket = -1,
                                          .peer_wake_fd = -1}};
    return neighbour;
}

static void drop(struct neighbours *neighbours, struct neighbour *neighbour)
{
    neighbour->link->shares_memory = false;
    neighbours->system->close(&neighbour->attachment);
    *neighbour = neighbours->list[--neighbours->count];
}

void neighbours_close(struct neighbours *neighbours)
{
    while (neighbours->count > 0)
        drop(neighbours, neighbours->list);
}

/* ---------- the handshake ---------- */

static void send_stage(struct neighbours *neighbours, const struct peer_link *link,
                       enum neighbour_stage stage)
{
    uint8_t *body = peers_send_on(neighbours->peers, link, neighbours->tag, 1);

    if (body)
        *body = (uint8_t)stage;
}

static void wire_offer(struct wire_cursor *c, uint32_t *queue_len, struct attachment *attachment)
{
    wire_u32(c, queue_len);
    wire_bytes(c, attachment->name, sizeof attachment->name);
    wire_bytes(c, attachment->secret, sizeof attachment->secret);
}

/* Only the attempt to connect can tell for certain. */
static bool may_be_on_this_host(const struct peers *peers, const struct rdt_addr *addr)
{
    return rdt_addr_is_loopback(addr) || addresses_find_ip(&peers->own, addr) < peers->own.count;
}

static uint32_t choose_queue_len(const struct peers *peers)
{
    uint32_t queue_len = SHARED_QUEUE_LEN_MAX;
    uint64_t local_count = 0;

    for (const struct peer *peer = peers->list; peer < peers->list + peers->count; peer++)
        local_count += may_be_on_this_host(peers, &peer->addr);
    while (queue_len > SHARED_QUEUE_LEN_MIN && local_count * queue_len > QUEUES_LEN)
        queue_len /= 2;
    return queue_len;
}

static void offer(struct neighbours *neighbours, struct peer_link *link)
{
    struct neighbour *neighbour = add(neighbours, link, choose_queue_len(neighbours->peers));

    if (!neighbour)
        return;
    if (!neighbours->system->listen(&neighbour->attachment)) {
        drop(neighbours, neighbour);
        return;
    }
    uint8_t *body = peers_send_on(neighbours->peers, link, neighbours->tag, OFFER_LEN);

    neighbour->awaited = NEIGHBOUR_CONNECTED;
    if (body) {
        struct wire_cursor w = wire_writer(body + 1, OFFER_LEN - 1);

        *body = NEIGHBOUR_OFFERED;
        wire_offer(&w, &neighbour->queue_len, &neighbour->attachment);
    }
}

void neighbours_offer(struct neighbours *neighbours)
{
    struct peers *peers = neighbours->peers;

    if (!neighbours->system || peers->is_stopped)
        return;
    for (const struct peer *peer = peers->list; peer < peers->list + peers->count; peer++) {
        struct peer_link *link = peer->link;

        if (!link || link->has_had_offer || link->state != LINK_OPEN || peer->is_partner ||
            peer->id < peers->self.id)
            continue;
        link->has_had_offer = true;
        if (may_be_on_this_host(peers, &link->addr))
            offer(neighbours, link);
    }
}

static bool on_offer(struct neighbours *neighbours, struct peer_link *link, struct wire_cursor *r)
{
    struct attachment offered;
    uint32_t queue_len = 0;

    wire_offer(r, &queue_len, &offered);
    if (!read_done(r) || !shared_queues_len_is_valid(queue_len) || link->has_had_offer ||
        link->id > neighbours->peers->self.id)
        return false;
    link->has_had_offer = true;
    struct neighbour *neighbour = add(neighbours, link, queue_len);

    if (neighbour) {
        memcpy(neighbour->attachment.name, offered.name, sizeof offered.name);
        memcpy(neighbour->attachment.secret, offered.secret, sizeof offered.secret);
        neighbour->awaited = NEIGHBOUR_ACCEPTED;
        if (neighbours->system->connect(&neighbour->attachment)) {
            send_stage(neighbours, link, NEIGHBOUR_CONNECTED);
            return true;
        }
        drop(neighbours, neighbour);
    }
    send_stage(neighbours, link, NEIGHBOUR_DECLINED);
    return true;
}

static void start_writing(struct neighbour *neighbour)
{
    neighbour->awaited = NEIGHBOUR_OPEN;
    neighbour->link->shares_memory = true;
}

/* A side reads from the moment at which it sends its last message, and writes once it has the
 * other's.  So nothing is ever written to a side that may still decline. */
static void attach(struct neighbours *neighbours, struct neighbour *neighbour)
{
    const bool has_offered = neighbour->awaited == NEIGHBOUR_CONNECTED;
    struct attachment *attachment = &neighbour->attachment;

    if (!(has_offered ? neighbours->system->accept : neighbours->system->finish)(attachment)) {
        send_stage(neighbours, neighbour->link, NEIGHBOUR_DECLINED);
        drop(neighbours, neighbour);
        return;
    }
    shared_queues_init(&neighbour->queues, attachment->memory, neighbour->queue_len,
                       has_offered ? 0 : 1);
    send_stage(neighbours, neighbour->link, has_offered ? NEIGHBOUR_ACCEPTED : NEIGHBOUR_FINISHED);
    if (has_offered)
        neighbour->awaited = NEIGHBOUR_FINISHED;
    else
        start_writing(neighbour);
}

bool neighbours_on_message(struct neighbours *neighbours, struct peer_link *link,
                           const uint8_t *bytes, size_t len)
{
    struct neighbour *neighbour = find(neighbours, link);
    struct wire_cursor r = wire_reader(bytes, len);
    uint32_t stage = NEIGHBOUR_OPEN;

    assert(link->is_verified);
    wire_narrow(&r, &stage, 1);
    if (stage == NEIGHBOUR_OFFERED)
        return on_offer(neighbours, link, &r);
    if (!read_done(&r) || !neighbour || neighbour->awaited == NEIGHBOUR_OPEN)
        return false;
    if (stage == NEIGHBOUR_DECLINED)
        drop(neighbours, neighbour);
    else if (stage != neighbour->awaited)
        return false;
    else if (stage == NEIGHBOUR_FINISHED)
        start_writing(neighbour);
    else
        attach(neighbours, neighbour);
    return true;
}

void neighbours_on_closed(struct neighbours *neighbours, const struct peer_link *link)
{
    struct neighbour *neighbour = find(neighbours, link);

    if (neighbour)
        drop(neighbours, neighbour);
}

/* ---------- messages ---------- */

/* What the neighbour has read counts towards the peer's rate, as acknowledged bytes do.  Its clock
 * is normally this member's, but that is not relied on. */
static void count_deliveries(const struct peers *peers, struct neighbour *neighbour)
{
    const struct shared_queues *queues = &neighbour->queues;
    struct peer *peer = neighbour->link->peer;

    if (neighbour->timed == queues->written)
        return;
    const uint64_t read = queues->written - shared_queues_unread_len(queues);

    if (read <= neighbour->timed)
        return;
    const uint64_t len = read - neighbour->timed;
    const uint64_t read_ns =
        max(neighbour->timed_ns, min(shared_queues_read_ns(queues), peers->now_ns));
    const uint64_t taken_ns = max(read_ns - neighbour->timed_ns, len / LEN_PER_NS_MAX);

    if (peer) {
        peer->traffic.delivered =
            deliveries_plus(peer->traffic.delivered, (struct deliveries){len, taken_ns});
        peer->traffic.busy_ns += taken_ns;
    }
    neighbour->timed = read;
    neighbour->timed_ns = read_ns;
}

uint8_t *neighbours_send(struct neighbours *neighbours, struct peer *peer,
                         struct shared_header header)
{
    struct peers *peers = neighbours->peers;

    if (!peer_shares_memory(peer))
        return NULL;
    struct neighbour *neighbour = find(neighbours, peer->link);

    assert(neighbour);
    count_deliveries(peers, neighbour);
    if (neighbour->timed == neighbour->queues.written)
        neighbour->timed_ns = peers->now_ns;
    uint8_t *bytes = shared_queues_add(&neighbour->queues, header);

    if (!bytes)
        return NULL;
    neighbours->sent_len += header.len;
    neighbour->burst_len += header.len;
    peer->link->has_carried = true;
    peer->traffic.bytes += header.len;
    /* It needs no acknowledgement, but may be early data. */
    window_on_sent(&peers->window, header.len);
    window_on_released(&peers->window, header.len);
    return bytes;
}

void neighbours_flush(struct neighbours *neighbours)
{
    for (uint32_t i = 0; i < neighbours->count; i++) {
        struct neighbour *neighbour = &neighbours->list[i];

        if (is_readable(neighbour) &&
            shared_queues_publish(&neighbour->queues, neighbours->peers->now_ns))
            neighbours->system->wake(&neighbour->attachment);
    }
}

/* A sender also pauses to read after a burst, or the replies would overflow the other queue. */
bool neighbours_have_capacity(struct neighbours *neighbours)
{
    for (uint32_t i = 0; i < neighbours->count; i++) {
        struct neighbour *neighbour = &neighbours->list[i];
        const struct peer_link *link = neighbour->link;

        if (!link->peer || link->peer->link != link || !peer_shares_memory(link->peer))
            continue;
        if (max(neighbour->burst_len, shared_queues_unread_len(&neighbour->queues)) >=
            shared_queues_bulk_len(&neighbour->queues)) {
            neighbour->is_blocking = true;
            return false;
        }
    }
    return true;
}

static void look(struct neighbours *neighbours)
{
    for (uint32_t i = 0; i < neighbours->count; i++) {
        struct neighbour *neighbour = &neighbours->list[i];

        if (!is_readable(neighbour))
            continue;
        shared_queues_cancel_wake(&neighbour->queues);
        shared_queues_look(&neighbour->queues);
        count_deliveries(neighbours->peers, neighbour);
    }
}

/* Takes from the queues in turn, so that the terms of one chunk follow each other. */
bool neighbours_next(struct neighbours *neighbours, struct neighbour_message *out)
{
    if (!neighbours->is_reading)
        look(neighbours);
    neighbours->is_reading = true;
    neighbours_flush(neighbours);
    for (uint32_t i = 0; i < neighbours->count; i++) {
        struct neighbour *neighbour = &neighbours->list[neighbours->cursor++ % neighbours->count];

        out->link = neighbour->link;
        out->bytes = shared_queues_next(&neighbour->queues, &out->header);
        if (neighbour->queues.is_malformed) {
            drop(neighbours, neighbour);
            return true;
        }
        if (out->bytes)
            return true;
    }
    neighbours->is_reading = false;
    neighbours->cursor = 0;
    neighbours_flush(neighbours); /* it may have passed the end of a queue */
    for (uint32_t i = 0; i < neighbours->count; i++)
        neighbours->list[i].burst_len = 0;
    return false;
}

void neighbours_end_step(struct neighbours *neighbours)
{
    neighbours_flush(neighbours);
    for (uint32_t i = 0; i < neighbours->count; i++) {
        struct neighbour *neighbour = &neighbours->list[i];

        if (is_readable(neighbour) && neighbours->is_idle)
            shared_queues_request_backlog_wake(&neighbour->queues);
        else if (is_readable(neighbour))
            shared_queues_request_wake(&neighbour->queues, neighbour->is_blocking);
        neighbour->is_blocking = false;
    }
}

bool neighbours_are_due(const struct neighbours *neighbours)
{
    for (uint32_t i = 0; i < neighbours->count; i++)
        if (is_readable(&neighbours->list[i]) && shared_queues_is_due(&neighbours->list[i].queues))
            return true;
    return false;
}
