/* SPDX-License-Identifier: MIT */
#include <cluster/group/relay.h>

#include <assert.h>

struct peer_link *relay_next_hop(struct relay *relay, const struct peer_link *link, uint32_t from,
                                 uint32_t to)
{
    const struct peer *receiver = peers_by_rank(relay->peers, to);

    assert(!relay->hub);
    assert(link->is_verified);
    return receiver && link->peer && link->peer->rank == from ? receiver->link : NULL;
}

struct peer *relay_sender(struct relay *relay, const struct peer_link *link, uint32_t from,
                          uint32_t to)
{
    assert(relay->hub);
    assert(link->is_verified);
    if (link->peer != relay->hub || peers_by_rank(relay->peers, to))
        return NULL;
    return peers_by_rank(relay->peers, from);
}

static void on_left(struct relay *relay, struct peer *peer)
{
    relay->left_count += !peer->has_left;
    peer->has_left = true;
    assert(relay->left_count <= relay->peers->count);
}

bool relay_on_message(struct relay *relay, struct peer *peer, uint32_t tag)
{
    if (tag == PEERS_TAG_FLUSH) {
        /* The sender's link is open, but this side may still await its READY. */
        const struct peer_link *link = peers_verified_link(relay->peers, peer);

        if (link)
            peers_send_on(relay->peers, link, PEERS_TAG_FLUSHED, 0);
    } else if (tag == PEERS_TAG_FLUSHED && peer->is_flushing) {
        peer->is_flushing = peer->has_relayed = false;
    } else if (tag == PEERS_TAG_DIRECT && !relay->hub) {
        peer->is_direct = true;
    } else if (tag == PEERS_TAG_BYE) {
        on_left(relay, peer);
    } else {
        return false;
    }
    return true;
}

bool relay_on_closed(struct relay *relay, const struct peer_link *closed, enum rdt_closed reason)
{
    struct peer *peer = closed->peer;
    /* A hub that is leaving still reports deaths, since relayed peers cannot see each other's. */
    const bool is_watching = !relay->is_leaving || (!relay->hub && reason != RDT_CLOSED_LOCAL);
    bool is_lost;

    if (!peer || !closed->is_verified)
        return false;
    is_lost = closed->is_lost && is_watching && reason != RDT_CLOSED_PEER && !peer->has_left;
    if (!peer->has_connected || peers_verified_link(relay->peers, peer))
        return is_lost;
    on_left(relay, peer);
    return is_lost || (peer == relay->hub && !relay->is_direct);
}

bool relay_is_in_order(const struct peer *peer)
{
    return !peer->link || !peer->has_relayed;
}

static void close_links(struct peers *peers, const struct peer *peer)
{
    for (struct peer_link *link = peers->links; link < peers->links + PEERS_LINKS_MAX; link++)
        if (link->peer == peer)
            peers_close_link(peers, link, true);
}

/* true: this member may still have to reach the peer through the hub. */
static bool advance_peer(struct relay *relay, struct peer *peer)
{
    struct peers *peers = relay->peers;

    if (peer->has_left || peer->is_dismissed)
        return false;
    if (!relay_is_in_order(peer) && !peer->is_flushing) {
        peers_send_relayed(peers, peer, PEERS_TAG_FLUSH, 0);
        peer->is_flushing = true;
    }
    if (relay->is_leaving && peer->link && !peer->has_relayed) {
        close_links(peers, peer);
        peer->is_dismissed = true;
    } else if (relay->is_leaving && !peers_verified_link(peers, peer)) {
        peers_send_relayed(peers, peer, PEERS_TAG_BYE, 0);
        peer->is_dismissed = true;
    }
    return !peer->is_dismissed && (!peer->link || peer->has_relayed);
}

static void advance_member(struct relay *relay)
{
    struct peers *peers = relay->peers;
    bool needs_hub = false;

    for (struct peer *peer = peers->list; peer < peers->list + peers->count; peer++)
        if (peer != relay->hub && advance_peer(relay, peer))
            needs_hub = true;
    if (needs_hub || !relay->hub->link)
        return;
    /* DIRECT would overtake a relayed BYE. */
    if (relay->is_leaving)
        close_links(peers, relay->hub);
    else
        peers_send(peers, relay->hub, PEERS_TAG_DIRECT, 0);
    relay->is_direct = true;
}

static void advance_leaving_hub(struct peers *peers)
{
    bool is_needed = false;

    for (const struct peer *peer = peers->list; peer < peers->list + peers->count; peer++)
        is_needed = is_needed || (!peer->is_direct && !peer->has_left);
    if (!is_needed) {
        peers_close_all(peers, true);
        return;
    }
    for (struct peer *peer = peers->list; peer < peers->list + peers->count; peer++) {
        /* BYE must not overtake the messages on other channels. */
        if (peer->link && !peer->is_dismissed && peer->traffic.unacknowledged == 0) {
            peers_send(peers, peer, PEERS_TAG_BYE, 0);
            peer->is_dismissed = true;
        }
    }
}

void relay_advance(struct relay *relay)
{
    assert(!relay->is_leaving || relay->peers->is_stopped);
    if (relay->hub && (relay->is_leaving || !relay->is_direct))
        advance_member(relay);
    else if (!relay->hub && relay->is_leaving)
        advance_leaving_hub(relay->peers);
}

void relay_leave(struct relay *relay)
{
    relay->is_leaving = true;
    peers_stop(relay->peers);
}

void relay_abandon(struct relay *relay)
{
    peers_close_all(relay->peers, true);
    relay_leave(relay);
}

bool relay_has_left(const struct relay *relay)
{
    for (size_t i = 0; relay->is_leaving && i < PEERS_LINKS_MAX; i++)
        if (relay->peers->links[i].is_verified)
            return false;
    return relay->is_leaving;
}
