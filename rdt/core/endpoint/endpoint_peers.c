/* SPDX-License-Identifier: MIT */
/*
 * Connections by what their peers are known by: the address, and the address with the CID that
 * packets to them carry.
 *
 * DESIGN: any number of connections may have one peer address, so nothing here walks over all of
 * them without need.  In a chain of an address those that have proved it come first, the newest at
 * the front.  All of these are of one instance - whoever proves another ends them - unless one
 * moved there, and so the first tells whether there is anything to end.
 */
#include "endpoint.h"

#include <assert.h>
#include <string.h>

#define NIL CHAIN_NIL

static struct chain *chain_of(const struct rdt_endpoint *ep, struct chain *table,
                              const struct rdt_addr *peer, uint32_t cid)
{
    uint8_t bytes[sizeof peer->ip + 2 + 4];

    memcpy(bytes, peer->ip, sizeof peer->ip);
    store_le16(bytes + sizeof peer->ip, peer->port);
    store_le32(bytes + sizeof peer->ip + 2, cid);
    return &table[frame_hash(bytes, sizeof bytes, ep->peers.seed) & ep->peers.mask];
}

static struct chain *by_address(const struct rdt_endpoint *ep, const struct rdt_addr *peer)
{
    return chain_of(ep, ep->peers.addresses, peer, 0);
}

static struct chain *by_cid(const struct rdt_endpoint *ep, const struct rdt_addr *peer,
                            uint32_t cid)
{
    return chain_of(ep, ep->peers.cids, peer, cid);
}

static struct chain_array address_places(const struct rdt_endpoint *ep)
{
    return CHAIN_ARRAY(ep->conns, address_place);
}

static struct chain_array cid_places(const struct rdt_endpoint *ep)
{
    return CHAIN_ARRAY(ep->conns, cid_place);
}

void endpoint_link(struct rdt_endpoint *ep, struct conn *c)
{
    assert(!c->is_linked);
    c->is_linked = true;
    chain_push_back(by_address(ep, &c->peer), address_places(ep), c->slot);
    chain_push_back(by_cid(ep, &c->peer, c->peer_cid), cid_places(ep), c->slot);
}

void endpoint_unlink(struct rdt_endpoint *ep, struct conn *c)
{
    if (!c->is_linked)
        return;
    c->is_linked = false;
    chain_unlink(by_address(ep, &c->peer), address_places(ep), c->slot);
    chain_unlink(by_cid(ep, &c->peer, c->peer_cid), cid_places(ep), c->slot);
}

struct conn *endpoint_find_handshake(struct rdt_endpoint *ep, const struct handshake_init *init,
                                     const struct rdt_addr *from)
{
    uint32_t slot = by_cid(ep, from, init->cid)->head;

    for (; slot != NIL; slot = ep->conns[slot].cid_place.next) {
        struct conn *c = &ep->conns[slot];

        if (c->incoming && c->peer_cid == init->cid && rdt_addr_equal(&c->peer, from) &&
            memcmp(c->client_nonce, init->nonce, FRAME_NONCE) == 0)
            return c;
    }
    return NULL;
}

struct conn *endpoint_find_sender(struct rdt_endpoint *ep, uint32_t cid,
                                  const struct rdt_addr *from)
{
    uint32_t slot = by_cid(ep, from, cid)->head;

    for (; slot != NIL; slot = ep->conns[slot].cid_place.next) {
        struct conn *c = &ep->conns[slot];

        if (conn_has_key(c) && c->peer_cid == cid && rdt_addr_equal(&c->peer, from))
            return c;
    }
    return NULL;
}

/* The newest one but `c` that has proved the address; NULL: there is none. */
static struct conn *newest_proved(struct rdt_endpoint *ep, const struct rdt_addr *peer,
                                  const struct conn *c)
{
    uint32_t slot = by_address(ep, peer)->head;

    for (; slot != NIL; slot = ep->conns[slot].address_place.next) {
        struct conn *other = &ep->conns[slot];

        if ((!c || slot != c->slot) && rdt_addr_equal(&other->peer, peer))
            return other->has_proved ? other : NULL;
    }
    return NULL;
}

bool endpoint_has_former(struct rdt_endpoint *ep, const struct rdt_addr *peer, uint64_t instance)
{
    const struct conn *first = newest_proved(ep, peer, NULL);

    return first && first->peer_identity.instance != instance;
}

void endpoint_end_former(struct rdt_endpoint *ep, const struct rdt_addr *peer, uint64_t instance)
{
    uint32_t slot = by_address(ep, peer)->head;

    while (slot != NIL) {
        struct conn *c = &ep->conns[slot];

        slot = c->address_place.next; /* settling may take it out of the chain */
        if (c->peer_identity.instance == instance || !rdt_addr_equal(&c->peer, peer))
            continue;
        conn_on_reset(c, ep->now_ns);
        endpoint_settle(ep, c);
    }
}

static void move_to_front(struct rdt_endpoint *ep, struct conn *c)
{
    struct chain *chain = by_address(ep, &c->peer);

    c->has_proved = true;
    chain_unlink(chain, address_places(ep), c->slot);
    chain_push_front(chain, address_places(ep), c->slot);
}

void endpoint_on_proved(struct rdt_endpoint *ep, struct conn *c)
{
    const struct conn *first = newest_proved(ep, &c->peer, c);

    if (!first || first->peer_identity.instance != c->peer_identity.instance || ep->peers.is_mixed)
        endpoint_end_former(ep, &c->peer, c->peer_identity.instance);
    move_to_front(ep, c);
}

void endpoint_on_moved(struct rdt_endpoint *ep, struct conn *c)
{
    const struct conn *first;

    endpoint_link(ep, c);
    first = newest_proved(ep, &c->peer, c);
    if (first && first->peer_identity.instance != c->peer_identity.instance)
        ep->peers.is_mixed = true;
    move_to_front(ep, c);
}
