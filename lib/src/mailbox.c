/* SPDX-License-Identifier: MIT */
#include "mailbox.h"

#include <assert.h>
#include <string.h>

/* As on the wire, before the bytes of every fragment. */
struct fragment {
    uint64_t message_len;
    int64_t tag;
};

/* Allocated from the links' buffers, which free whatever a failed group leaves. */
struct incoming {
    struct incoming *next;
    struct gradwire_request *request; /* NULL while unclaimed */
    uint32_t source;
    int64_t tag;
    size_t len, filled_len;
    uint8_t stored[]; /* what arrived while it was unclaimed */
};

void mailbox_init(struct mailbox *mailbox, struct links *links, struct requests *done)
{
    *mailbox = (struct mailbox){.links = links, .done = done, .unclaimed_end = &mailbox->unclaimed};
}

void mailbox_close(struct mailbox *mailbox)
{
    requests_complete(&mailbox->sends, &mailbox->links->failure);
    requests_complete(&mailbox->receives, &mailbox->links->failure);
    requests_complete(&mailbox->filling, &mailbox->links->failure);
}

static size_t len_of(const struct call *call)
{
    return call->collective.blocks->count * element_width(call->collective.op.type);
}

static bool accepts(const struct call *call, uint32_t source, int64_t tag)
{
    return call->tag == tag && (call->peer == GRADWIRE_ANY_SOURCE || call->peer == (int32_t)source);
}

static bool claim(struct mailbox *mailbox, struct incoming *message,
                  struct gradwire_request *request)
{
    struct call *call = &request->call;

    assert(!message->request);
    assert(accepts(call, message->source, message->tag));
    requests_push(&mailbox->filling, request);
    if (len_of(call) != message->len) {
        failure_set(&mailbox->links->failure, GRADWIRE_EMISMATCH,
                    "mismatch in tag %d: rank %u sent %zu bytes but rank %u expects %zu", call->tag,
                    message->source, message->len, call->rank, len_of(call));
        return false;
    }
    call->peer = (int32_t)message->source;
    message->request = request;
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

void mailbox_receive(struct mailbox *mailbox, struct gradwire_request *request)
{
    struct incoming **at = &mailbox->unclaimed, *message;

    while (*at && !accepts(&request->call, (*at)->source, (*at)->tag))
        at = &(*at)->next;
    message = *at;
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
    *message = (struct incoming){.source = rank, .tag = header.tag, .len = header.message_len};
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
    struct incoming *message = mailbox->arriving[rank];
    struct fragment header = {.message_len = UINT64_MAX};
    uint8_t *out;

    if (len >= sizeof header)
        memcpy(&header, bytes, sizeof header);
    len -= sizeof header;
    if (header.message_len > SIZE_MAX / 2 ||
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
    mailbox->arriving[rank] = message->filled_len < message->len ? message : NULL;
    finish_if_whole(mailbox, message);
}

static void send_fragment(struct mailbox *mailbox, const struct call *call)
{
    const struct fragment header = {len_of(call), call->tag};
    const size_t left = len_of(call) - mailbox->sent_len;
    const size_t len = left < COLLECTIVE_CHUNK_LEN ? left : COLLECTIVE_CHUNK_LEN;
    const uint8_t *in = call->collective.blocks->in;
    uint8_t *bytes =
        links_message(mailbox->links, (uint32_t)call->peer, LINK_FRAGMENT, sizeof header + len);

    assert(mailbox->sent_len <= len_of(call));
    if (!bytes)
        return;
    memcpy(bytes, &header, sizeof header);
    if (len > 0)
        memcpy(bytes + sizeof header, in + mailbox->sent_len, len);
    mailbox->sent_len = len < left ? mailbox->sent_len + len : 0;
    if (len == left)
        requests_push(mailbox->done, requests_pop(&mailbox->sends));
}

bool mailbox_advance(struct mailbox *mailbox)
{
    const struct gradwire_request *request = mailbox->sends.head;
    const struct peer *peer;

    if (!request || !links_has_capacity(mailbox->links))
        return false;
    assert(request->call.kind == CALL_SEND);
    peer = links_peer(mailbox->links, (uint32_t)request->call.peer);
    if (peer->has_left)
        links_blame(mailbox->links, peer->rank, GRADWIRE_EPEER, "has left the group");
    else if (relay_is_in_order(peer))
        send_fragment(mailbox, &request->call);
    else
        return false;
    return true;
}

void mailbox_check_sources(struct mailbox *mailbox)
{
    struct links *links = mailbox->links;

    if (links->relay.left_count == 0)
        return;
    for (const struct gradwire_request *at = mailbox->receives.head; at; at = at->next) {
        const int32_t source = at->call.peer;

        if (source != GRADWIRE_ANY_SOURCE && links_has_left(links, (uint32_t)source))
            links_blame(links, (uint32_t)source, GRADWIRE_EPEER, "has left the group");
        else if (links->relay.left_count + 1 == links->size)
            failure_set(&links->failure, GRADWIRE_EPEER, "all other ranks have left the group");
    }
}
