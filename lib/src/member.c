/* SPDX-License-Identifier: MIT */
#include "member.h"

#include <inttypes.h>
#include <stdio.h>
#include <string.h>

enum {
    CHUNKS_PER_STEP = 16, /* then the endpoint gets a turn to send them */
    MESSAGES_MAX = 512,   /* in flight on one connection */
    SPARE_CONNECTIONS = 2,
    POOL_LEN = 32 << 20,
    POOL_LEN_PER_RANK = 1 << 20,
    RANKS_TEXT_MAX = 96
};

struct rdt_config member_endpoint_config(uint32_t size, uint64_t dead_ns)
{
    return (struct rdt_config){.size = sizeof(struct rdt_config),
                               .listen = true,
                               .send_fifo = true, /* a chunk is of use only once it is whole */
                               .connections_max = size + SPARE_CONNECTIONS,
                               .pool_bytes = POOL_LEN + (uint64_t)size * POOL_LEN_PER_RANK,
                               .messages_max = MESSAGES_MAX,
                               .incoming_max = MESSAGES_MAX,
                               .dead_ns = dead_ns,
                               .handshake_ns = dead_ns};
}

bool member_open(struct member *member, uint32_t rank, uint32_t size,
                 const struct rdt_addr *rendezvous)
{
    member->links.rank = rank;
    member->links.size = size;
    if (rendezvous)
        member->links.to[0].address = *rendezvous;
    member->bootstrap = (struct bootstrap){.links = &member->links, .has_rendezvous = rendezvous};
    mailbox_init(&member->mailbox, &member->links, &member->done);
    return sequencer_open(&member->sequencer, &member->links);
}

static void fail_requests(struct member *member)
{
    requests_complete(&member->done, NULL);
    requests_complete(&member->connecting, &member->links.failure);
    sequencer_close(&member->sequencer);
    mailbox_close(&member->mailbox);
    requests_complete(&member->submitted, &member->links.failure);
}

void member_close(struct member *member)
{
    member_abort(member, GRADWIRE_EABORTED, "closed the group");
    links_close(&member->links);
}

void member_submit(struct member *member, struct gradwire_request *request)
{
    atomic_fetch_add(&request->references, 1);
    requests_push(&member->submitted, request);
    if (request->deadline_ns < member->timeout_check_ns)
        member->timeout_check_ns = request->deadline_ns;
    if (member->links.failure.code != 0)
        fail_requests(member);
}

/* ---------- events ---------- */

static void on_failure(struct links *links, const uint8_t *bytes, size_t len)
{
    struct failure failure = {0};

    memcpy(&failure, bytes, len < sizeof failure ? len : sizeof failure - 1);
    for (char *at = failure.text; *at; at++) {
        if (*at < ' ' || *at > '~')
            *at = '?';
    }
    if (failure.code != GRADWIRE_EMISMATCH && failure.code != GRADWIRE_ETIMEOUT)
        failure.code = GRADWIRE_EPEER;
    links->failure = failure;
}

static void on_message(struct member *member, uint32_t rank, const struct rdt_event *event)
{
    if (event->tag == LINK_CHUNK)
        collective_on_message(member->sequencer.engine, event->bytes, event->len);
    else if (event->tag == LINK_SIGNATURE)
        sequencer_on_signature(&member->sequencer, rank, event->bytes, event->len);
    else if (event->tag == LINK_FRAGMENT)
        mailbox_on_fragment(&member->mailbox, rank, event->bytes, event->len);
    else if (event->tag == LINK_TABLE)
        bootstrap_on_table(&member->bootstrap, rank, event->bytes, event->len);
    else if (event->tag == LINK_FAILURE)
        on_failure(&member->links, event->bytes, event->len);
    else
        links_on_malformed(&member->links, rank);
}

static void on_closed(struct member *member, struct link *link, enum rdt_closed reason)
{
    struct links *links = &member->links;
    const uint32_t rank = (uint32_t)(link - links->to);

    if (link->state == LINK_DIALING) {
        link->state = LINK_NONE;
        bootstrap_on_closed(&member->bootstrap, rank, reason);
        return;
    }
    link->state = LINK_CLOSED;
    links->closed_count++;
    /* A rank that closes in good order has delivered its part of every call that it started. */
    if (reason != RDT_CLOSED_PEER && !member->is_leaving)
        links_blame(links, rank, GRADWIRE_EPEER, "has died or cannot be reached");
}

static void on_event(struct member *member, const struct rdt_event *event)
{
    struct links *links = &member->links;
    struct link *link;

    if (event->kind == RDT_EV_RELEASED) {
        links_on_released(links, event->user);
        return;
    }
    link = links_find(links, event->conn);
    if (event->kind == RDT_EV_CLOSED && link) {
        on_closed(member, link, event->reason);
    } else if (event->kind == RDT_EV_OFFER) { /* no rank sends a message this large */
        rdt_abort(links->ep, event->conn, links->now_ns);
    } else if (event->kind == RDT_EV_MESSAGE) {
        if (event->tag == LINK_HELLO)
            bootstrap_on_hello(&member->bootstrap, link, event);
        else if (!link)
            rdt_close(links->ep, event->conn, UINT64_MAX, links->now_ns);
        else if (links->failure.code == 0)
            on_message(member, (uint32_t)(link - links->to), event);
        if (event->pooled)
            rdt_release(links->ep, event->bytes, links->now_ns);
    }
}

/* ---------- timeouts ---------- */

static bool waits_for(const struct links *links, const struct gradwire_request *request,
                      uint32_t rank)
{
    if (request->call.kind == CALL_CONNECT)
        return rank != links->rank && links->to[rank].state < LINK_OPEN;
    if (request->call.kind >= CALL_SEND)
        return request->call.peer == (int32_t)rank;
    return request->matched_count > 0 && !request->matched[rank];
}

static void on_timeout(struct member *member, const struct gradwire_request *request)
{
    struct links *links = &member->links;
    char ranks[RANKS_TEXT_MAX + 32] = "";
    size_t len = 0;

    for (uint32_t r = 0; r < links->size && len < RANKS_TEXT_MAX; r++) {
        if (waits_for(links, request, r))
            len += (size_t)snprintf(ranks + len, sizeof ranks - len, "%s %u",
                                    len ? "," : " waiting for rank", r);
    }
    failure_set(&links->failure, GRADWIRE_ETIMEOUT,
                "%s on rank %u timed out%s%s; the timeout is %" PRId64 " ms%s",
                call_name(request->call.kind), links->rank, ranks,
                len < RANKS_TEXT_MAX ? "" : " ...", request->timeout_ms,
                request->call.kind == CALL_CONNECT ? member->bootstrap.rejection : "");
}

static void check_timeouts(struct member *member)
{
    const struct requests lists[] = {member->connecting,        member->sequencer.active,
                                     member->sequencer.waiting, member->mailbox.sends,
                                     member->mailbox.receives,  member->mailbox.filling};

    member->timeout_check_ns = UINT64_MAX;
    for (size_t i = 0; i < sizeof lists / sizeof *lists; i++) {
        for (const struct gradwire_request *at = lists[i].head; at; at = at->next) {
            if (at->deadline_ns <= member->links.now_ns)
                on_timeout(member, at);
            else if (at->deadline_ns < member->timeout_check_ns)
                member->timeout_check_ns = at->deadline_ns;
        }
    }
}

/* ---------- steps ---------- */

static void start_submitted(struct member *member)
{
    for (struct gradwire_request *request; (request = requests_pop(&member->submitted));) {
        if (request->call.kind == CALL_CONNECT) {
            requests_push(&member->connecting, request);
            bootstrap_start(&member->bootstrap);
        } else if (request->call.kind == CALL_RECEIVE) {
            mailbox_receive(&member->mailbox, request);
        } else if (request->call.kind == CALL_SEND) {
            requests_push(&member->mailbox.sends, request);
        } else {
            requests_push(&member->sequencer.waiting, request);
        }
    }
}

static void cancel_pending(struct member *member)
{
    struct failure closed = {0};

    failure_set(&closed, GRADWIRE_EABORTED, "rank %u closed the group while a call was pending",
                member->links.rank);
    /* No other rank depends on a receive, so cancelling one need not fail the group. */
    requests_complete(&member->mailbox.receives, &closed);
    if (!bootstrap_is_done(&member->bootstrap) || member->sequencer.active.head ||
        member->sequencer.waiting.head || member->mailbox.sends.head)
        failure_set(&member->links.failure, closed.code, "%s", closed.text);
}

/* true: there is more to send. */
static bool advance(struct member *member)
{
    bool has_more = true;

    links_size_window(&member->links);
    for (int i = 0; has_more && i < CHUNKS_PER_STEP; i++) {
        has_more = sequencer_advance(&member->sequencer);
        has_more = mailbox_advance(&member->mailbox) || has_more;
    }
    sequencer_collect(&member->sequencer, &member->done);
    if (member->is_leaving)
        cancel_pending(member);
    mailbox_check_sources(&member->mailbox);
    if (member->links.now_ns >= member->timeout_check_ns)
        check_timeouts(member);
    return has_more;
}

static void announce_failure(struct member *member)
{
    struct links *links = &member->links;

    member->has_announced_failure = true;
    member->timeout_check_ns = UINT64_MAX;
    fail_requests(member);
    for (uint32_t r = 0; r < links->size; r++) {
        if (links->to[r].state == LINK_DIALING || links->to[r].state == LINK_OPEN)
            links_send(links, r, LINK_FAILURE, &links->failure, failure_len(&links->failure));
    }
}

uint64_t member_step(struct member *member, struct rdt_endpoint *ep, uint64_t now_ns)
{
    struct links *links = &member->links;
    bool has_more = false;

    links->ep = ep;
    links->now_ns = now_ns;
    /* One step late, so that their last messages have left before a woken caller takes the CPU. */
    requests_complete(&member->done, NULL);
    for (struct rdt_event event; rdt_next_event(ep, &event);)
        on_event(member, &event);
    if (links->failure.code == 0)
        start_submitted(member);
    if (member->connecting.head)
        bootstrap_check_rejections(&member->bootstrap);
    if (member->connecting.head && bootstrap_is_done(&member->bootstrap))
        requests_push(&member->done, requests_pop(&member->connecting));
    if (links->failure.code == 0)
        has_more = advance(member);
    if (links->failure.code != 0 && !member->has_announced_failure)
        announce_failure(member);
    links_flush(links);
    for (uint32_t r = 0; member->is_leaving && r < links->size; r++) {
        if (links->to[r].state == LINK_OPEN && !links->to[r].head)
            rdt_close(ep, links->to[r].conn, UINT64_MAX, now_ns);
    }
    if (links->failure.code != 0)
        return UINT64_MAX;
    return has_more || member->done.head ? now_ns : member->timeout_check_ns;
}

void member_abort(struct member *member, int code, const char *what)
{
    failure_set(&member->links.failure, code, "rank %u %s", member->links.rank, what);
    fail_requests(member);
}

void member_leave(struct member *member)
{
    member->is_leaving = true;
}

bool member_has_left(const struct member *member)
{
    return member->is_leaving && member->links.closed_count == member->bootstrap.open_count;
}
