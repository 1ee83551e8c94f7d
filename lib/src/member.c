/* SPDX-License-Identifier: MIT */
#include "member.h"

#include "timeouts.h"

#include <assert.h>
#include <string.h>

enum {
    CHUNKS_PER_STEP = 16,     /* then the endpoint gets a turn to send them */
    LEN_PER_STEP = 240 << 10, /* likewise; more would only wait, and leave the cache meanwhile */
    MESSAGES_MAX = 512,       /* in flight on one connection */
    FREQUENT_PINGS_SIZE_MAX = 50,
    POOL_LEN = 32 << 20,
    POOL_LEN_PER_RANK = 1280 << 10
};

static uint64_t handshake_ns(uint64_t dead_ns)
{
    return dead_ns == RDT_FOREVER ? 5000000000 : dead_ns;
}

/* 0: rdt's default.  Keep-alives grow with the square of the size, so large groups send fewer. */
static uint64_t ping_ns(uint32_t size, uint64_t dead_ns)
{
    const uint64_t scaled_ns = size * UINT64_C(4000000);

    return size <= FREQUENT_PINGS_SIZE_MAX ? 0 : scaled_ns < dead_ns / 5 ? scaled_ns : dead_ns / 5;
}

struct rdt_config member_endpoint_config(uint32_t size, uint64_t dead_ns)
{
    return (struct rdt_config){.size = sizeof(struct rdt_config),
                               .listen = true,
                               .send_fifo = true, /* a chunk is of use only once it is whole */
                               .connections_max = links_connections_max(size),
                               .busy_max = 2 * size, /* each side may send on a different one */
                               .pool_bytes = POOL_LEN + (uint64_t)size * POOL_LEN_PER_RANK,
                               .messages_max = MESSAGES_MAX,
                               .incoming_max = MESSAGES_MAX,
                               .dead_ns = dead_ns,
                               .ping_ns = ping_ns(size, dead_ns),
                               .handshake_ns = handshake_ns(dead_ns),
                               .monitor_peers = true};
}

bool member_open(struct member *member, const struct member_config *config)
{
    const struct identity self = {.version = BOOTSTRAP_VERSION,
                                  .size = config->size,
                                  .id = config->rank,
                                  .instance = config->instance};

    /* rdt's own handshake may take that long, and so may a pause of the peer after it. */
    links_open(&member->links, &self, 2 * handshake_ns(config->dead_ns));
    member->bootstrap = (struct bootstrap){.links = &member->links,
                                           .has_rendezvous = config->rendezvous,
                                           .is_done = config->size == 1};
    if (config->rendezvous)
        member->bootstrap.addresses[0] = *config->rendezvous;
    member->receipts.links = &member->links;
    member->posts.sequencer = &member->sequencer;
    mailbox_init(&member->mailbox, &member->receipts, &member->done);
    if (!topology_open(&member->topology, &member->bootstrap))
        return false;
    if (sequencer_open(&member->sequencer, &member->receipts, &member->topology))
        return true;
    topology_close(&member->topology);
    return false;
}

static void fail_requests(struct member *member)
{
    /* A message that has arrived can be received even though its sender was the relay. */
    for (struct gradwire_request *at = member->submitted.head, *next; at; at = next) {
        next = at->next;
        if (member->links.failure.code == GRADWIRE_EPEER && at->call.kind == CALL_RECEIVE &&
            mailbox_has_message(&member->mailbox, &at->call)) {
            requests_remove(&member->submitted, at);
            mailbox_receive(&member->mailbox, at);
        }
    }
    mailbox_collect(&member->mailbox);
    requests_complete(&member->done, NULL);
    requests_complete(&member->connecting, &member->links.failure);
    sequencer_close(&member->sequencer);
    mailbox_close(&member->mailbox);
    requests_complete(&member->submitted, &member->links.failure);
}

void member_close(struct member *member)
{
    member->links.ep = NULL;
    member_abort(member, GRADWIRE_EABORTED, "closed the group");
    topology_close(&member->topology);
    links_close(&member->links);
}

void member_submit(struct member *member, struct gradwire_request *request)
{
    atomic_fetch_add(&request->references, 1);
    requests_push(&member->submitted, request);
    if (member->links.failure.code != 0)
        fail_requests(member);
}

bool member_has_collectives(const struct member *member)
{
    return member->sequencer.active.head || member->sequencer.waiting.head;
}

/* ---------- events ---------- */

static struct failure read_failure(const uint8_t *bytes, size_t len)
{
    struct failure failure = {0};

    memcpy(&failure, bytes, len < sizeof failure ? len : sizeof failure - 1);
    for (char *at = failure.text; *at; at++) {
        if (*at < ' ' || *at > '~')
            *at = '?';
    }
    if (failure.code != GRADWIRE_EMISMATCH && failure.code != GRADWIRE_ETIMEOUT)
        failure.code = GRADWIRE_EPEER;
    return failure;
}

/* An exit waits until completed calls are confirmed, so only the calls that still need it fail. */
static void on_exited(struct links *links, struct peer *peer)
{
    if (peer->has_left)
        return;
    links->has_exited[peer->rank] = true;
    relay_on_message(&links->relay, peer, PEERS_TAG_BYE);
    for (size_t i = 0; i < PEERS_LINKS_MAX; i++)
        if (links->peers.links[i].peer == peer)
            peers_close_link(&links->peers, &links->peers.links[i], false);
    if (links->rank == 0)
        links_announce_exit(links, peer->rank);
}

static void deliver(struct member *member, struct peer *peer, uint32_t tag, const uint8_t *bytes,
                    size_t len)
{
    if (tag == LINK_CHUNK)
        member->links.chunk_ns = member->links.peers.now_ns;
    if (tag == LINK_CHUNK)
        collective_on_message_from(member->sequencer.engine, peer->rank, bytes, len);
    else if (tag == LINK_RECEIPT)
        receipts_on_message(&member->receipts, peer->rank, bytes, len);
    else if (tag == LINK_EXITED && member->bootstrap.is_done)
        on_exited(&member->links, peer);
    else if (tag == LINK_EXITED)
        links_blame(&member->links, peer->rank, GRADWIRE_EPEER, "has died");
    else if (tag == LINK_SIGNATURE)
        sequencer_on_signature(&member->sequencer, peer->rank, bytes, len);
    else if (tag == LINK_FRAGMENT)
        mailbox_on_fragment(&member->mailbox, peer->rank, bytes, len);
    else if (tag == LINK_TABLE)
        bootstrap_on_table(&member->bootstrap, peer->rank, bytes, len);
    else if (tag == LINK_SOCKETS && !member->bootstrap.has_table)
        sockets_on_message(member->bootstrap.sockets, &member->links, peer->rank, bytes, len);
    else if (tag == LINK_GROWTH)
        growth_on_message(member->growth, &member->links, peer->rank, bytes, len);
    else if (tag == LINK_ROUND_TRIPS)
        topology_on_round_trips(&member->topology, peer->rank, bytes, len);
    else if (tag == LINK_LAYOUT)
        topology_on_layout(&member->topology, peer->rank, bytes, len);
    else if (tag == PEERS_TAG_FAILURE)
        member->links.failure = read_failure(bytes, len);
    else if (!relay_on_message(&member->links.relay, peer, tag))
        links_on_malformed(&member->links, peer->rank);
}

static void take_shared(struct member *member)
{
    struct links *links = &member->links;

    for (struct neighbour_message message; neighbours_next(&links->neighbours, &message);) {
        if (!message.bytes || !links_may_share(message.header.tag))
            links_on_malformed(links, message.link->id);
        else if (links->failure.code == 0 && message.link->state != LINK_CLOSING)
            deliver(member, message.link->peer, message.header.tag, message.bytes,
                    message.header.len);
    }
}

/* true: the message is being forwarded, and must not be released yet. */
static bool on_message(struct member *member, struct peer_link *link, const struct rdt_event *event)
{
    const struct link_header header = links_header(event);
    struct links *links = &member->links;
    struct peer *sender = link->peer;

    if (header.tag == PEERS_TAG_HELLO) {
        bootstrap_on_hello(&member->bootstrap, link, event->bytes, event->len);
        return false;
    }
    /* Any of these may announce the end of a neighbour or its link. */
    if (header.tag < PEERS_TAG_USER || header.tag == LINK_EXITED)
        take_shared(member);
    if (links->failure.code != 0 || !peers_on_message(&links->peers, link, header.tag))
        return false;
    assert(sender);
    if (!link->is_verified) {
        const struct failure refusal = read_failure(event->bytes, event->len);

        bootstrap_on_refusal(&member->bootstrap, sender, &refusal);
        return false;
    }
    if (header.is_relayed && links->rank == 0) {
        struct peer_link *next = relay_next_hop(&links->relay, link, header.from, header.to);

        return next && links_forward(links, next, event);
    }
    if (header.is_relayed)
        sender = relay_sender(&links->relay, link, header.from, header.to);
    if (header.tag == LINK_MEMORY && !header.is_relayed) {
        if (!neighbours_on_message(&links->neighbours, link, event->bytes, event->len))
            links_on_malformed(links, link->id);
    } else if (sender) {
        deliver(member, sender, header.tag, event->bytes, event->len);
    }
    return false;
}

static void on_closed(struct member *member, struct peer_link *link, enum rdt_closed reason)
{
    struct links *links = &member->links;
    const struct peer_link closed = peers_on_closed(&links->peers, link);
    /* A live peer also resets a spare connection, if the news of its end was lost. */
    const bool has_exited = (reason == RDT_CLOSED_EXITED || reason == RDT_CLOSED_RESET) &&
                            closed.is_lost && closed.peer && member->bootstrap.is_done;

    if (has_exited)
        on_exited(links, closed.peer);
    if (closed.is_dialled && !closed.is_verified) {
        bootstrap_on_closed(&member->bootstrap, closed.peer, reason);
    } else if (relay_on_closed(&links->relay, &closed, reason)) {
        if (has_exited || reason == RDT_CLOSED_PEER)
            links_blame_departure(links, closed.id);
        else
            links_blame(links, closed.id, GRADWIRE_EPEER, "has died or cannot be reached");
    }
}

void member_on_event(struct member *member, const struct rdt_event *event)
{
    struct links *links = &member->links;
    struct peer_link *link = peers_link(&links->peers, event->conn);

    assert(link);
    if (event->kind == RDT_EV_RELEASED) {
        links_on_released(links, event->user);
    } else if (event->kind == RDT_EV_MOVED) {
        bootstrap_on_moved(&member->bootstrap, link, &event->peer);
    } else if (event->kind == RDT_EV_SEGMENT) {
        posts_on_segment(&member->posts, link, event);
    } else if (event->kind == RDT_EV_CLOSED) {
        posts_on_closed(&member->posts, event->conn);
        take_shared(member);
        neighbours_on_closed(&links->neighbours, link);
        on_closed(member, link, event->reason);
    } else if (event->kind == RDT_EV_OFFER) { /* no rank sends a message this large */
        rdt_abort(links->ep, event->conn, links->peers.now_ns);
    } else if (event->kind == RDT_EV_MESSAGE && event->pooled) {
        if (!on_message(member, link, event))
            rdt_release(links->ep, event->bytes, links->peers.now_ns);
        posts_renew(&member->posts, link);
    } else if (event->kind == RDT_EV_MESSAGE || event->kind == RDT_EV_CANCELLED) {
        posts_on_end(&member->posts, link, event);
    }
}

/* ---------- steps ---------- */

static void start_submitted(struct member *member)
{
    for (struct gradwire_request *request; (request = requests_pop(&member->submitted));) {
        request->timed_ns = member->links.peers.now_ns;
        if (request->call.kind == CALL_CONNECT) {
            assert(!member->connecting.head);
            requests_push(&member->connecting, request);
            bootstrap_start(&member->bootstrap);
        } else if (request->call.kind == CALL_RECEIVE) {
            mailbox_receive(&member->mailbox, request);
        } else if (request->call.kind == CALL_SEND) {
            requests_push(&member->mailbox.sends, request);
        } else {
            assert(member->bootstrap.is_done);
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
    /* Closing delivers what these have sent. */
    if (!receipts_are_confirmed(&member->receipts, member->sequencer.completed))
        member->links.must_flush = true;
    while (member->mailbox.unconfirmed.head) {
        member->links.must_flush = true;
        requests_push(&member->done, requests_pop(&member->mailbox.unconfirmed));
    }
    if (!member->bootstrap.is_done || member_has_collectives(member) || member->mailbox.sends.head)
        failure_set(&member->links.failure, closed.code, "%s", closed.text);
}

static void check_timeouts(struct member *member)
{
    const uint64_t now_ns = member->links.peers.now_ns;

    if (member->timeout_check_ns == UINT64_MAX) /* this step may have added a call */
        member->timeout_check_ns = now_ns + TIMEOUTS_PERIOD_NS;
    else if (now_ns >= member->timeout_check_ns)
        member->timeout_check_ns = timeouts_check(
            &(struct timed_calls){&member->connecting, &member->held, &member->sequencer,
                                  &member->mailbox, member->bootstrap.rejection});
}

/* true: there is more to do at once. */
static bool advance(struct member *member)
{
    const uint64_t completed = member->sequencer.completed;
    const struct window *window = &member->links.peers.window;
    const size_t end_len = window->unacknowledged_len + LEN_PER_STEP;
    bool has_more = true;

    topology_advance(&member->topology, completed);
    for (int i = 0; has_more && i < CHUNKS_PER_STEP && window->unacknowledged_len < end_len; i++) {
        has_more = sequencer_advance(&member->sequencer);
        has_more = mailbox_advance(&member->mailbox) || has_more;
        neighbours_flush(&member->links.neighbours);
    }
    sequencer_collect(&member->sequencer, &member->done);
    mailbox_collect(&member->mailbox);
    if (member->is_leaving)
        cancel_pending(member);
    mailbox_check_sources(&member->mailbox);
    check_timeouts(member);
    /* A sender must not end before this rank has connected.  Leaving confirms everything. */
    if (bootstrap_is_complete(&member->bootstrap) && !member->links.relay.is_leaving) {
        receipts_send(&member->receipts);
        growth_send(member->growth, &member->links);
    }
    return has_more || member->sequencer.completed != completed;
}

static void announce_failure(struct member *member)
{
    struct links *links = &member->links;

    assert(links->failure.code != 0);
    member->has_announced_failure = true;
    member->timeout_check_ns = UINT64_MAX;
    fail_requests(member);
    /* Rank 0 repeats it to the ranks that have no connection to this one. */
    for (size_t i = 0; i < PEERS_LINKS_MAX; i++) {
        const struct peer_link *link = &links->peers.links[i];

        if (link->peer && link->state != LINK_CLOSING)
            links_send_failure(links, link, &links->failure);
    }
}

/* Whether the neighbours' messages can stay in their queues until this rank's next call.  With
 * peers on the network, the rates that decide on packing need them to be read at once. */
static bool is_idle(const struct member *member)
{
    const bool awaits_receipts = member->mailbox.sends.head || member->mailbox.unconfirmed.head ||
                                 member->flush_waiters > 0 || member->is_leaving;

    return !member_has_collectives(member) && !awaits_receipts &&
           peers_all_share_memory(&member->links.peers);
}

static uint64_t next_step_ns(const struct member *member, bool has_more)
{
    const struct peers *peers = &member->links.peers;

    if (member->links.failure.code != 0)
        return member->has_announced_failure ? UINT64_MAX : peers->now_ns;
    if (has_more || member->done.head || peers->deadline_ns < peers->now_ns ||
        neighbours_are_due(&member->links.neighbours))
        return peers->now_ns;
    return peers->deadline_ns < member->timeout_check_ns ? peers->deadline_ns
                                                         : member->timeout_check_ns;
}

void member_set_clock(struct member *member, struct rdt_endpoint *ep, uint64_t now_ns)
{
    member->links.ep = ep;
    member->links.peers.now_ns = now_ns;
}

void member_begin_step(struct member *member)
{
    /* One step late, so that their last messages have left before a woken caller takes the CPU. */
    requests_complete(&member->done, NULL);
}

uint64_t member_end_step(struct member *member)
{
    struct links *links = &member->links;
    bool has_more = false;

    if (links->failure.code == 0)
        start_submitted(member);
    if (links->failure.code == 0)
        sequencer_start_waiting(&member->sequencer);
    take_shared(member);
    if (member->connecting.head)
        bootstrap_check_rejections(&member->bootstrap);
    if (links->failure.code == 0)
        bootstrap_advance(&member->bootstrap);
    if (links->failure.code == 0)
        neighbours_offer(&links->neighbours);
    if (member->connecting.head && member->bootstrap.is_done)
        requests_push(&member->done, requests_pop(&member->connecting));
    if (links->failure.code == 0)
        has_more = advance(member);
    if (links->failure.code != 0 && !member->has_announced_failure)
        announce_failure(member);
    if (member->is_leaving && links->failure.code != 0)
        relay_abandon(&links->relay);
    else if (member->is_leaving)
        relay_leave(&links->relay);
    if (links->failure.code == 0)
        relay_advance(&links->relay);
    links_flush(links);
    if (member->is_polled) {
        neighbours_flush(&links->neighbours);
        return links->peers.now_ns;
    }
    links->neighbours.is_idle = is_idle(member);
    neighbours_end_step(&links->neighbours);
    return next_step_ns(member, has_more);
}

void member_abort(struct member *member, int code, const char *what)
{
    failure_set(&member->links.failure, code, "rank %u %s", member->links.rank, what);
    fail_requests(member);
}

void member_fail(struct member *member, const struct failure *failure)
{
    member->links.failure = *failure;
    fail_requests(member);
}

bool member_is_flushed(const struct member *member, uint64_t count)
{
    return member->links.failure.code != 0 || receipts_are_confirmed(&member->receipts, count);
}

void member_leave(struct member *member)
{
    member->is_leaving = true;
}

bool member_has_left(const struct member *member)
{
    return relay_has_left(&member->links.relay);
}

void member_disconnect(struct member *member, struct rdt_endpoint *ep, uint64_t now_ns)
{
    const struct peers *peers = &member->links.peers;

    assert(member->is_leaving);
    member->is_disconnecting = true;
    member_abort(member, GRADWIRE_EABORTED, "closed the group");
    member->has_announced_failure = true;
    for (const struct peer_link *link = peers->links; link < peers->links + peers->links_end;
         link++)
        if (link->state != LINK_FREE)
            rdt_abort(ep, link->conn, now_ns);
}

bool member_is_disconnected(const struct member *member)
{
    const struct peers *peers = &member->links.peers;

    for (const struct peer_link *link = peers->links; link < peers->links + peers->links_end;
         link++)
        if (link->state != LINK_FREE)
            return false;
    return true;
}
