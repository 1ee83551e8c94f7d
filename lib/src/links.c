/* SPDX-License-Identifier: MIT */
#include "links.h"

#include <assert.h>
#include <string.h>

enum { CONNECTIONS_PER_RANK = 8 /* most only while its addresses are tried */ };

static const uint64_t silent_ns = 2000000000;
static const uint64_t farewell_ns = 5000000000; /* for messages that no completed call needs */

static_assert((int)GRADWIRE_RANKS_MAX <= PEERS_MAX, "every rank is a peer");
static_assert(sizeof(struct link_header) == sizeof(uint64_t), "it is sent as the tag");

struct outgoing {
    struct outgoing *next;
    struct rdt_conn conn;
    struct link_header header; /* tag 0: closes the connection */
    size_t len;
    struct peer *to;          /* NULL: outside the window */
    const uint8_t *forwarded; /* in rdt's pool, in place of `bytes` */
    /* In place of the bytes after the first head_len, which are reserved but not touched: */
    const void *borrowed;
    size_t head_len;
    uint64_t sequence;
    struct outgoing *next_borrower, **borrower_link;
    _Alignas(16) uint8_t bytes[];
};

uint32_t links_connections_max(uint32_t size)
{
    return CONNECTIONS_PER_RANK * size < PEERS_LINKS_MAX ? CONNECTIONS_PER_RANK * size
                                                         : PEERS_LINKS_MAX;
}

static struct outgoing *enqueue(struct links *links, struct rdt_conn conn, size_t len)
{
    struct outgoing *message = buffers_take(&links->buffers, sizeof *message + len);
    struct link_queue *queue = &links->queues[conn.slot];

    assert(conn.slot < PEERS_LINKS_MAX);
    if (!message) {
        links_on_no_memory(links);
        return NULL;
    }
    *message = (struct outgoing){.conn = conn, .len = len};
    *(queue->head ? &queue->tail->next : &queue->head) = message;
    queue->tail = message;
    queue->unreleased++;
    return message;
}

static bool is_retire(const struct outgoing *message)
{
    return message->header.tag == PEERS_TAG_RETIRE;
}

static uint8_t *new_message(void *context, const struct peers_message *of)
{
    struct links *links = context;
    struct outgoing *message = enqueue(links, of->conn, of->len);

    if (!message)
        return NULL;
    if (of->is_relayed)
        message->header = (struct link_header){
            .is_relayed = 1, .from = (uint16_t)links->rank, .to = (uint16_t)of->to->rank};
    message->header.tag = (uint16_t)of->tag;
    message->to = of->to;
    links->queues[of->conn.slot].unreleased -= is_retire(message);
    return message->bytes;
}

static void close_connection(void *context, struct rdt_conn conn, bool flush)
{
    struct links *links = context;

    if (!flush || !enqueue(links, conn, 0))
        rdt_abort(links->ep, conn, links->peers.now_ns);
}

static struct rdt_stats stats_of(void *context, struct rdt_conn conn)
{
    const struct links *links = context;
    struct rdt_stats stats = {.size = sizeof stats};

    if (links->ep)
        rdt_conn_stats(links->ep, conn, &stats);
    return stats;
}

void links_open(struct links *links, const struct identity *self, uint64_t handshake_ns)
{
    struct peers *peers = &links->peers;
    struct peers_member members[GRADWIRE_RANKS_MAX] = {{0}};
    uint32_t count = 0;

    assert(self->id < self->size);
    assert(self->size <= GRADWIRE_RANKS_MAX);
    links->rank = self->id;
    links->size = self->size;
    peers->transport = (struct peers_transport){new_message, close_connection, stats_of, links};
    peers->self = *self;
    peers->handshake_ns = handshake_ns;
    peers->dials_max = (links_connections_max(links->size) - links->size) / 2;
    for (uint32_t r = 0; r < links->size; r++)
        if (r != links->rank)
            members[count++] = (struct peers_member){r, r};
    peers_set_view(peers, members, count);
    links->relay = (struct relay){.peers = peers, .hub = links_peer(links, 0)};
    links->neighbours.peers = peers;
    links->neighbours.tag = LINK_MEMORY;
}

void links_close(struct links *links)
{
    neighbours_close(&links->neighbours);
    buffers_close(&links->buffers);
}

struct peer *links_peer(struct links *links, uint32_t rank)
{
    assert(rank < links->size);
    return peers_by_rank(&links->peers, rank);
}

bool links_has_left(struct links *links, uint32_t rank)
{
    return rank != links->rank && links_peer(links, rank)->has_left;
}

uint64_t links_rtt_ns(struct links *links, uint32_t rank)
{
    const struct peer_link *link = links_peer(links, rank)->link;

    return link ? stats_of(links, link->conn).rtt_min_ns : 0;
}

bool links_is_silent(struct links *links, uint32_t rank)
{
    const struct peer *peer = links_peer(links, rank);

    return peer && peer->link &&
           rdt_silence_ns(links->ep, peer->link->conn, links->peers.now_ns) >= silent_ns;
}

void links_announce_exit(struct links *links, uint32_t rank)
{
    assert(links->rank == 0);
    for (uint32_t r = 1; r < links->size; r++) {
        const struct peer_link *link = links_peer(links, r)->link;
        struct outgoing *message = link && r != rank ? enqueue(links, link->conn, 0) : NULL;

        if (message)
            message->header = (struct link_header){LINK_EXITED, 1, (uint16_t)rank, (uint16_t)r};
    }
}

struct link_header links_header(const struct rdt_event *event)
{
    struct link_header header;

    memcpy(&header, &event->tag, sizeof header);
    return header;
}

uint8_t *links_message(struct links *links, uint32_t rank, uint32_t tag, size_t len)
{
    const struct shared_header header = {.len = (uint32_t)len, .tag = tag};
    struct peer *peer = links_peer(links, rank);

    assert(rank != links->rank);
    uint8_t *shared =
        links_may_share(tag) ? neighbours_send(&links->neighbours, peer, header) : NULL;

    links->shared_len = shared ? len : 0;
    if (shared && tag == LINK_CHUNK)
        links->chunk_ns = links->peers.now_ns;
    return shared ? shared : peers_send(&links->peers, peer, tag, len);
}

void links_send(struct links *links, uint32_t rank, uint32_t tag, const void *bytes, size_t len)
{
    uint8_t *copy = links_message(links, rank, tag, len);

    if (copy)
        memcpy(copy, bytes, len);
}

void links_send_failure(struct links *links, const struct peer_link *link,
                        const struct failure *failure)
{
    uint8_t *copy = peers_send_on(&links->peers, link, PEERS_TAG_FAILURE, failure_len(failure));

    assert(failure->code != 0);
    if (copy)
        memcpy(copy, failure, failure_len(failure));
}

bool links_may_share(uint32_t tag)
{
    return tag == LINK_SIGNATURE || tag == LINK_CHUNK || tag == LINK_RECEIPT;
}

void links_borrow(struct links *links, uint8_t *bytes, size_t head_len, const void *values,
                  uint64_t sequence)
{
    if (links->shared_len > 0) {
        memcpy(bytes + head_len, values, links->shared_len - head_len);
        return;
    }
    struct outgoing *message = (void *)(bytes - offsetof(struct outgoing, bytes));

    assert(head_len <= RDT_HEAD_MAX);
    assert(head_len < message->len);
    message->head_len = head_len;
    message->borrowed = values;
    message->sequence = sequence;
    message->next_borrower = links->borrowers;
    message->borrower_link = &links->borrowers;
    if (links->borrowers)
        links->borrowers->borrower_link = &message->next_borrower;
    links->borrowers = message;
}

static void stop_borrowing(struct outgoing *message)
{
    *message->borrower_link = message->next_borrower;
    if (message->next_borrower)
        message->next_borrower->borrower_link = message->borrower_link;
    message->borrowed = NULL;
}

void links_return_borrowed(struct links *links, uint64_t end)
{
    for (struct outgoing *message = links->borrowers; message; message = message->next_borrower) {
        uint8_t *copy = message->bytes + message->head_len;

        if (message->sequence >= end)
            continue;
        memcpy(copy, message->borrowed, message->len - message->head_len);
        stop_borrowing(message);
        /* An error means that rdt does not have the message yet, or no longer reads it. */
        if (links->ep)
            rdt_move_body(links->ep, message->conn, message, copy);
    }
}

bool links_forward(struct links *links, struct peer_link *link, const struct rdt_event *event)
{
    struct outgoing *message = enqueue(links, link->conn, 0);

    assert(event->pooled);
    if (!message)
        return false;
    message->header = links_header(event);
    message->forwarded = event->bytes;
    message->len = event->len;
    peers_on_forwarding(link);
    return true;
}

static uint16_t channel_of(struct link_header header)
{
    if (header.is_relayed)
        return CHANNEL_RELAY;
    if (header.tag == LINK_SIGNATURE || header.tag == LINK_CHUNK)
        return CHANNEL_COLLECTIVE;
    return header.tag == LINK_FRAGMENT ? CHANNEL_FRAGMENT : CHANNEL_CONTROL;
}

/* While a faster link replaces the old one, messages must not overtake those in flight there.
 * They do not wait for it to close, which never happens if its path has died. */
static bool must_wait(struct links *links, const struct outgoing *message)
{
    const struct peer_link *link = peers_link(&links->peers, message->conn);
    const uint32_t tag = message->header.tag;

    if (!link || links->failure.code != 0 || (tag != 0 && tag < PEERS_TAG_FAILURE))
        return false;
    for (const struct peer_link *old = link->predecessor; old; old = old->predecessor)
        if (tag == 0 || links->queues[old->conn.slot].unreleased > 0)
            return true;
    return false;
}

/* Unless it returns 0, rdt has not taken the message. */
static int transmit(struct links *links, struct outgoing *message)
{
    struct rdt_message send = {.body = message->forwarded ? message->forwarded : message->bytes,
                               .body_len = message->len,
                               .channel = channel_of(message->header),
                               .ordered = channel_of(message->header) != CHANNEL_COLLECTIVE,
                               .user = message};

    if (message->borrowed) {
        send.head = message->bytes;
        send.head_len = message->head_len;
        send.body = message->borrowed;
        send.body_len -= message->head_len;
    }
    memcpy(&send.tag, &message->header, sizeof send.tag);
    if (send.tag == 0) {
        rdt_close(links->ep, message->conn, links->must_flush ? RDT_FOREVER : farewell_ns,
                  links->peers.now_ns);
        return RDT_ECONN;
    }
    if (links->failure.code != 0 && message->header.tag > PEERS_TAG_FAILURE)
        return RDT_ABORTED;
    return rdt_send(links->ep, message->conn, &send, links->peers.now_ns);
}

void links_flush(struct links *links)
{
    for (uint32_t slot = 0; slot < links->peers.links_end; slot++) {
        struct link_queue *queue = &links->queues[slot];

        while (queue->head && !must_wait(links, queue->head)) {
            struct outgoing *message = queue->head;
            const int err = transmit(links, message);

            if (err == RDT_EAGAIN)
                break;
            queue->head = message->next;
            if (err < 0)
                links_on_released(links, message);
        }
    }
}

void links_on_released(struct links *links, struct outgoing *message)
{
    links->queues[message->conn.slot].unreleased -= !is_retire(message);
    if (message->to && message->header.tag == LINK_CHUNK)
        links->chunk_ns = links->peers.now_ns;
    if (message->to && message->header.tag == LINK_FRAGMENT)
        links->fragment_sent_ns[message->to->rank] = links->peers.now_ns;
    if (message->to)
        peers_on_released(&links->peers, message->conn, message->to, message->len);
    if (message->borrowed)
        stop_borrowing(message);
    if (message->forwarded) {
        peers_on_forwarded(&links->peers, message->conn);
        rdt_release(links->ep, message->forwarded, links->peers.now_ns);
    }
    buffers_give(&links->buffers, message);
}

bool links_has_capacity(struct links *links)
{
    return links->failure.code == 0 && peers_has_capacity(&links->peers);
}

void links_blame(struct links *links, uint32_t rank, int code, const char *what)
{
    char address[RDT_ADDR_TEXT_MAX];

    assert(rank != links->rank);
    rdt_addr_format(&links_peer(links, rank)->addr, address);
    failure_set(&links->failure, code, "rank %u (%s) %s", rank, address, what);
}

void links_blame_departure(struct links *links, uint32_t rank)
{
    links_blame(links, rank, GRADWIRE_EPEER,
                links->has_exited[rank] ? "has died or exited without closing the group"
                                        : "has left the group");
}

void links_on_malformed(struct links *links, uint32_t rank)
{
    links_blame(links, rank, GRADWIRE_EPEER, "sent a malformed message");
}

void links_on_no_memory(struct links *links)
{
    failure_set(&links->failure, GRADWIRE_ENOMEM, "rank %u ran out of memory", links->rank);
}
