/* SPDX-License-Identifier: MIT */
#include "links.h"

#include <string.h>

enum {
    WINDOW_LEN_PER_RANK = 512 << 10,
    WINDOW_LEN_PER_NS = 2, /* of round-trip time: enough for 16 Gbit/s */
    WINDOW_LEN_MAX = 32 << 20,
    WINDOW_REVIEW_NS = 100000000
};

enum { CHANNEL_CONTROL = 0, CHANNEL_COLLECTIVE = 1, CHANNEL_FRAGMENT = 2 };

struct outgoing {
    struct outgoing *next;
    size_t len;
    enum link_message type;
    _Alignas(16) uint8_t bytes[];
};

void links_close(struct links *links)
{
    buffers_close(&links->buffers);
}

void links_attach(struct links *links, uint32_t rank, struct rdt_conn conn)
{
    struct link *link = &links->to[rank];

    link->conn = conn;
    rdt_peer(links->ep, conn, &link->address);
}

struct link *links_find(struct links *links, struct rdt_conn conn)
{
    for (struct link *link = links->to; link < links->to + links->size; link++) {
        if (link->conn.slot == conn.slot && link->conn.generation == conn.generation)
            return link;
    }
    return NULL;
}

static struct outgoing *new_message(struct links *links, enum link_message type, size_t len)
{
    struct outgoing *message = buffers_take(&links->buffers, sizeof *message + len);

    if (!message) {
        links_on_no_memory(links);
        return NULL;
    }
    *message = (struct outgoing){.len = len, .type = type};
    links->unacknowledged_len += sizeof *message + len;
    return message;
}

uint8_t *links_message(struct links *links, uint32_t rank, enum link_message type, size_t len)
{
    struct outgoing *message = new_message(links, type, len);
    struct link *link = &links->to[rank];

    if (!message)
        return NULL;
    *(link->head ? &link->tail->next : &link->head) = message;
    link->tail = message;
    return message->bytes;
}

void links_send(struct links *links, uint32_t rank, enum link_message type, const void *bytes,
                size_t len)
{
    uint8_t *copy = links_message(links, rank, type, len);

    if (copy)
        memcpy(copy, bytes, len);
}

static int transmit(struct links *links, struct rdt_conn conn, struct outgoing *message)
{
    const uint16_t channel = message->type <= LINK_FAILURE    ? CHANNEL_CONTROL
                             : message->type == LINK_FRAGMENT ? CHANNEL_FRAGMENT
                                                              : CHANNEL_COLLECTIVE;
    const struct rdt_message send = {.body = message->bytes,
                                     .body_len = message->len,
                                     .channel = channel,
                                     .ordered = channel != CHANNEL_COLLECTIVE,
                                     .tag = message->type,
                                     .user = message};

    return rdt_send(links->ep, conn, &send, links->now_ns);
}

void links_send_failure(struct links *links, struct rdt_conn conn, const struct failure *failure)
{
    const size_t len = failure_len(failure);
    struct outgoing *message = new_message(links, LINK_FAILURE, len);

    if (!message)
        return;
    memcpy(message->bytes, failure, len);
    if (transmit(links, conn, message) < 0)
        links_on_released(links, message);
}

void links_flush(struct links *links)
{
    for (struct link *link = links->to; link < links->to + links->size; link++) {
        while (link->head) {
            struct outgoing *message = link->head;
            const bool is_obsolete = links->failure.code != 0 && message->type > LINK_FAILURE;
            const int err = is_obsolete ? RDT_ABORTED : transmit(links, link->conn, message);

            if (err == RDT_EAGAIN)
                break;
            link->head = message->next;
            if (err < 0)
                links_on_released(links, message);
        }
    }
}

void links_on_released(struct links *links, struct outgoing *message)
{
    links->unacknowledged_len -= sizeof *message + message->len;
    buffers_give(&links->buffers, message);
}

/* A long path needs a large window.  On a short one, a small window stays in the cache. */
void links_size_window(struct links *links)
{
    uint64_t rtt_ns = 0, len;

    if (links->now_ns < links->window_review_ns)
        return;
    for (uint32_t r = 0; r < links->size; r++) {
        struct rdt_stats stats = {.size = sizeof stats};

        if (rdt_conn_stats(links->ep, links->to[r].conn, &stats) == 0 && stats.rtt_min_ns > rtt_ns)
            rtt_ns = stats.rtt_min_ns;
    }
    len = (uint64_t)links->size * WINDOW_LEN_PER_RANK + rtt_ns * WINDOW_LEN_PER_NS;
    links->window_len = len < WINDOW_LEN_MAX ? len : WINDOW_LEN_MAX;
    links->window_review_ns = links->now_ns + WINDOW_REVIEW_NS;
}

bool links_has_room(const struct links *links)
{
    return links->failure.code == 0 && links->unacknowledged_len < links->window_len;
}

void links_blame(struct links *links, uint32_t rank, int code, const char *what)
{
    char address[RDT_ADDR_TEXT_MAX];

    rdt_addr_format(&links->to[rank].address, address);
    failure_set(&links->failure, code, "rank %u (%s) %s", rank, address, what);
}

void links_on_malformed(struct links *links, uint32_t rank)
{
    links_blame(links, rank, GRADWIRE_EPEER, "sent a malformed message");
}

void links_on_no_memory(struct links *links)
{
    failure_set(&links->failure, GRADWIRE_ENOMEM, "rank %u ran out of memory", links->rank);
}
