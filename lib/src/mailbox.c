/* SPDX-License-Identifier: MIT */
#include "mailbox.h"

#include <assert.h>
#include <string.h>

enum { MESSAGE_OVERHEAD = 128, STORE_LEN_MIN = 1 << 20 };

/* For how long a store stays full while this rank is blocked in a call, and while it is not.  In
 * the second case it is usually computing, but it may be waiting for the sender by other means. */
static const uint64_t blocked_relief_ns = 1000000000, idle_relief_ns = 30000000000;

/* As on the wire, before the bytes of every fragment. */
struct fragment {
    uint64_t message_len;
    int32_t tag;
    uint32_t dtype;
};

static_assert(sizeof(struct fragment) == 16, "no padding");

/* Allocated from the links' buffers, which free whatever a failed group leaves. */
struct incoming {
    struct incoming *next;
    struct gradwire_request *request; /* NULL while unclaimed */
    uint32_t source;
    int32_t tag;
    enum element_type type;
    size_t len, filled_len;
    uint8_t stored[]; /* what arrived while it was unclaimed */
};

void mailbox_init(struct mailbox *mailbox, struct receipts *receipts, struct requests *done)
{
    *mailbox = (struct mailbox){.links = receipts->links,
                                .receipts = receipts,
                                .done = done,
                                .unclaimed_end = &mailbox->unclaimed};
}

void mailbox_close(struct mailbox *mailbox)
{
    requests_complete(&mailbox->sends, &mailbox->links->failure);
    requests_complete(&mailbox->unconfirmed, &mailbox->links->failure);
    requests_complete(&mailbox->receives, &mailbox->links->failure);
    requests_complete(&mailbox->filling, &mailbox->links->failure);
}

static size_t len_of(const struct call *call)
{
    return call->collective.blocks->count * element_width(call->collective.op.type);
}

/* What a rank stores for each sender at first. */
static uint64_t store_len(const struct mailbox *mailbox)
{
    const uint64_t share = RECEIPTS_AHEAD_LEN / mailbox->links->size;

    return share > STORE_LEN_MIN ? share : STORE_LEN_MIN;
}

static bool is_within(const struct mailbox *mailbox, uint64_t stream_len,
                      const struct receipt *receipt)
{
    return stream_len < store_len(mailbox) + receipt->fragment_len;
}

static bool accepts(const struct call *call, uint32_t source, int32_t tag)
{
    return call->tag == tag && (call->peer == GRADWIRE_ANY_SOURCE || call->peer == (int32_t)source);
}

static bool accepts_type(const struct call *call, enum element_type sent)
{
    const enum element_type own = call->collective.op.type;

    return !call->needs_same_dtype || sent == own || sent == ELEMENT_U8 || own == ELEMENT_U8;
}

static bool claim(struct mailbox *mailbox, struct incoming *message,
                  struct gradwire_request *request)
{
    struct call *call = &request->call;

    assert(!message->request);
    assert(accepts(call, message->source, message->tag));
    requests_push(&mailbox->filling, request);
    if (!accepts_type(call, message->type)) {
        failure_set(&mailbox->links->failure, GRADWIRE_EMISMATCH,
                    "mismatch in tag %d: rank %u sent %s but rank %u expects %s", call->tag,
                    message->source, element_type_name(message->type), call->rank,
                    element_type_name(call->collective.op.type));
        return false;
    }
    if (len_of(call) != message->len) {
        failure_set(&mailbox->links->failure, GRADWIRE_EMISMATCH,
                    "mismatch in tag %d: rank %u sent %zu bytes but rank %u expects %zu", call->tag,
                    message->source, message->len, call->rank, len_of(call));
        return false;
    }
    call->peer = (int32_t)message->source;
    message->request = request;
    mailbox->receipts->due[message->source].fragment_len += MESSAGE_OVERHEAD + message->len;
    mailbox->peers[message->source].active_ns = mailbox->links->peers.now_ns;
    if (message->filled_len > 0)
        memcpy(call->collective.blocks->out, message->stored, message->filled_len);
    return true;
}

static void finish_if_whole(struct mailbox *mailbox, struct incoming *message)
{
    assert(message->filled_len <= message->len);
    if (message->request && message->filled_len == message->len) {
        requests_remove(&mailbox->filling, message->request);
        requests_push(mailbox->done, message->request);
        buffers_give(&mailbox->links->buffers, message);
    }
}

static struct incoming **find_unclaimed(struct mailbox *mailbox, const struct call *call)
{
    struct incoming **at = &mailbox->unclaimed;

    while (*at && !accepts(call, (*at)->source, (*at)->tag))
        at = &(*at)->next;
    return at;
}

bool mailbox_has_message(struct mailbox *mailbox, const struct call *call)
{
    const struct incoming *message = *find_unclaimed(mailbox, call);

    return message && message->filled_len == message->len && message->len == len_of(call) &&
           accepts_type(call, message->type);
}

void mailbox_receive(struct mailbox *mailbox, struct gradwire_request *request)
{
    struct incoming **at = find_unclaimed(mailbox, &request->call), *message = *at;

    if (!message) {
        requests_push(&mailbox->receives, request);
        return;
    }
    *at = message->next;
    if (!*at)
        mailbox->unclaimed_end = at;
    if (claim(mailbox, message, request))
        finish_if_whole(mailbox, message);
}

/* NULL: the group has failed. */
static struct incoming *begin_message(struct mailbox *mailbox, uint32_t rank,
                                      struct fragment header)
{
    struct gradwire_request *request = mailbox->receives.head;
    struct incoming *message;

    while (request && !accepts(&request->call, rank, header.tag))
        request = request->next;
    message = buffers_take(&mailbox->links->buffers,
                           sizeof *message + (request ? 0 : header.message_len));
    if (!message) {
        links_on_no_memory(mailbox->links);
        return NULL;
    }
    *message = (struct incoming){.source = rank,
                                 .tag = header.tag,
                                 .type = (enum element_type)header.dtype,
                                 .len = header.message_len};
    if (request) {
        requests_remove(&mailbox->receives, request);
        return claim(mailbox, message, request) ? message : NULL;
    }
    *mailbox->unclaimed_end = message;
    mailbox->unclaimed_end = &message->next;
    return message;
}

void mailbox_on_fragment(struct mailbox *mailbox, uint32_t rank, const uint8_t *bytes, size_t len)
{
    struct mailbox_peer *peer = &mailbox->peers[rank];
    struct incoming *message = peer->arriving;
    struct fragment header = {.message_len = UINT64_MAX};
    uint8_t *out;

    if (len >= sizeof header)
        memcpy(&header, bytes, sizeof header);
    len -= sizeof header;
    if (header.message_len > SIZE_MAX / 2 || header.dtype >= ELEMENT_TYPES ||
        len > (message ? message->len - message->filled_len : header.message_len)) {
        links_on_malformed(mailbox->links, rank);
        return;
    }
    if (!message)
        message = begin_message(mailbox, rank, header);
    if (!message)
        return;
    out = message->request ? message->request->call.collective.blocks->out : message->stored;
    if (len > 0)
        memcpy(out + message->filled_len, bytes + sizeof header, len);
    message->filled_len += len;
    peer->received_len += len + (peer->arriving ? 0 : MESSAGE_OVERHEAD);
    peer->active_ns = mailbox->links->peers.now_ns;
    peer->arriving = message->filled_len < message->len ? message : NULL;
    /* Short messages with other tags must not keep a receive from timing out. */
    if (peer->arriving)
        mailbox->links->fragment_received_ns[rank] = peer->active_ns;
    else
        mailbox->receipts->due[rank].messages++;
    finish_if_whole(mailbox, message);
}

static void send_fragment(struct mailbox *mailbox, struct gradwire_request *request)
{
    const struct call *call = &request->call;
    struct mailbox_peer *peer = &mailbox->peers[call->peer];
    const struct fragment header = {len_of(call), call->tag, call->collective.op.type};
    const size_t left = len_of(call) - peer->offset;
    const size_t len = left < COLLECTIVE_CHUNK_LEN ? left : COLLECTIVE_CHUNK_LEN;
    const uint8_t *in = call->collective.blocks->in;
    uint8_t *bytes =
        links_message(mailbox->links, (uint32_t)call->peer, LINK_FRAGMENT, sizeof header + len);

    assert(peer->offset <= len_of(call));
    if (!bytes)
        return;
    memcpy(bytes, &header, sizeof header);
    if (len > 0)
        memcpy(bytes + sizeof header, in + peer->offset, len);
    peer->sent_len += len + (peer->offset > 0 ? 0 : MESSAGE_OVERHEAD);
    peer->offset = len < left ? peer->offset + len : 0;
    if (len == left) {
        request->ordinal = ++peer->sent_count;
        requests_remove(&mailbox->sends, request);
        requests_push(&mailbox->unconfirmed, request);
    }
}

bool mailbox_advance(struct mailbox *mailbox)
{
    if (!mailbox->sends.head || !links_has_capacity(mailbox->links))
        return false;
    /* A peer that cannot take more does not hold up the sends to others. */
    for (struct gradwire_request *at = mailbox->sends.head; at; at = at->next) {
        const uint32_t rank = (uint32_t)at->call.peer;
        const struct peer *peer = links_peer(mailbox->links, rank);

        assert(at->call.kind == CALL_SEND);
        if (peer->has_left) {
            links_blame_departure(mailbox->links, rank);
            return true;
        }
        if (relay_is_in_order(peer) &&
            is_within(mailbox, mailbox->peers[rank].sent_len, &mailbox->receipts->received[rank])) {
            send_fragment(mailbox, at);
            return true;
        }
    }
    return false;
}

uint64_t mailbox_unheld_ns(struct mailbox *mailbox, uint32_t rank)
{
    struct mailbox_peer *peer = &mailbox->peers[rank];
    struct links *links = mailbox->links;
    const uint64_t now_ns = links->peers.now_ns;

    if (!is_within(mailbox, peer->sent_len, &mailbox->receipts->received[rank]) &&
        !links_is_silent(links, rank) && now_ns - links->fragment_sent_ns[rank] <= idle_relief_ns)
        peer->held_ns = now_ns;
    return now_ns - peer->held_ns;
}

void mailbox_collect(struct mailbox *mailbox)
{
    for (struct gradwire_request *at = mailbox->unconfirmed.head, *next; at; at = next) {
        const uint32_t rank = (uint32_t)at->call.peer;

        next = at->next;
        /* The last receipt of a rank that has left may have been lost. */
        if (at->ordinal <= mailbox->receipts->received[rank].messages ||
            links_has_left(mailbox->links, rank)) {
            requests_remove(&mailbox->unconfirmed, at);
            requests_push(mailbox->done, at);
        }
    }
}

void mailbox_check_sources(struct mailbox *mailbox)
{
    struct links *links = mailbox->links;

    if (links->relay.left_count == 0)
        return;
    for (const struct gradwire_request *at = mailbox->filling.head; at; at = at->next)
        if (links->has_exited[at->call.peer])
            links_blame_departure(links, (uint32_t)at->call.peer);
    for (const struct gradwire_request *at = mailbox->receives.head; at; at = at->next) {
        const int32_t source = at->call.peer;

        if (source != GRADWIRE_ANY_SOURCE && links_has_left(links, (uint32_t)source))
            links_blame_departure(links, (uint32_t)source);
    }
    if (mailbox->receives.head && links->relay.left_count + 1 == links->size) {
        for (uint32_t r = 0; r < links->size; r++)
            if (links->has_exited[r])
                links_blame_departure(links, r);
        failure_set(&links->failure, GRADWIRE_EPEER, "all other ranks have left the group");
    }
}

bool mailbox_relieve(struct mailbox *mailbox, uint64_t blocked_ns)
{
    const uint64_t relief_ns = blocked_ns >= blocked_relief_ns ? blocked_relief_ns : idle_relief_ns;
    struct links *links = mailbox->links;
    bool is_full = false;

    for (uint32_t r = 0; r < links->size; r++) {
        struct mailbox_peer *peer = &mailbox->peers[r];
        struct receipt *due = &mailbox->receipts->due[r];
        const struct incoming *message = peer->arriving;

        if (is_within(mailbox, peer->received_len, due) || links_has_left(links, r))
            continue;
        if (links->peers.now_ns - peer->active_ns >= relief_ns) {
            /* It doubles, and takes the rest of the current message.  A program that needs this
             * once will probably need it again, so the limit stays. */
            const uint64_t len = store_len(mailbox) + peer->extra_len +
                                 (message ? message->len - message->filled_len : 0);

            peer->extra_len += len;
            due->fragment_len += len;
        } else {
            is_full = true;
        }
    }
    return is_full;
}
