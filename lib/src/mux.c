/* SPDX-License-Identifier: MIT */
#include "mux.h"

#include <assert.h>

static const uint64_t hello_wait_ns = 60000000000; /* its dialler usually gives up sooner */

void mux_add(struct mux *mux, struct member *member, bool is_default)
{
    assert(!is_default || !mux->default_member);
    member->next = mux->members;
    mux->members = member;
    if (is_default)
        mux->default_member = member;
}

void mux_remove(struct mux *mux, struct member *member)
{
    struct member **at = &mux->members;

    while (*at != member)
        at = &(*at)->next;
    *at = member->next;
    if (mux->default_member == member)
        mux->default_member = NULL;
}

/* NULL: nobody takes the connection that begins with this message. */
static struct member *receiver_of(const struct mux *mux, const struct rdt_event *event)
{
    const uint64_t instance = hello_receiver(event->bytes, event->len);
    struct member *member = instance == 0 ? mux->default_member : mux->members;

    while (instance != 0 && member && member->links.peers.self.instance != instance)
        member = member->next;
    return member && !member->is_disconnecting ? member : NULL;
}

/* Takes an event of a connection that belongs to no member yet. */
static void on_unclaimed(struct mux *mux, struct rdt_endpoint *ep, const struct rdt_event *event,
                         uint64_t now_ns)
{
    struct mux_arrival *arrival = &mux->arrivals[event->conn.slot];
    const bool is_first = event->kind == RDT_EV_MESSAGE && arrival->conn.generation != 0;
    struct member *member = is_first ? receiver_of(mux, event) : NULL;

    assert(event->kind != RDT_EV_RELEASED);
    if (event->kind == RDT_EV_CONNECTED) {
        *arrival = (struct mux_arrival){event->conn, event->peer, now_ns + hello_wait_ns};
        if (arrival->expires_ns < mux->expiry_ns)
            mux->expiry_ns = arrival->expires_ns;
        return;
    }
    if (event->kind == RDT_EV_MOVED) {
        arrival->addr = event->peer;
        return;
    }
    arrival->conn.generation = 0;
    if (member) {
        peers_on_connected(&member->links.peers, event->conn, &arrival->addr, NULL);
        member_on_event(member, event);
        return;
    }
    if (event->kind == RDT_EV_MESSAGE)
        rdt_release(ep, event->bytes, now_ns);
    if (event->kind != RDT_EV_CLOSED)
        rdt_abort(ep, event->conn, now_ns);
}

static void expire_arrivals(struct mux *mux, struct rdt_endpoint *ep, uint64_t now_ns)
{
    mux->expiry_ns = UINT64_MAX;
    for (struct mux_arrival *at = mux->arrivals; at < mux->arrivals + PEERS_LINKS_MAX; at++) {
        if (at->conn.generation == 0)
            continue;
        if (now_ns >= at->expires_ns) {
            rdt_abort(ep, at->conn, now_ns);
            at->conn.generation = 0;
        } else if (at->expires_ns < mux->expiry_ns) {
            mux->expiry_ns = at->expires_ns;
        }
    }
}

void mux_take_events(struct mux *mux, struct rdt_endpoint *ep, uint64_t now_ns)
{
    for (struct member *member = mux->members; member; member = member->next)
        member_set_clock(member, ep, now_ns);
    for (struct rdt_event event; rdt_next_event(ep, &event);) {
        struct member *owner = mux->members;

        assert(event.conn.slot < PEERS_LINKS_MAX);
        while (owner && !peers_link(&owner->links.peers, event.conn))
            owner = owner->next;
        if (owner)
            member_on_event(owner, &event);
        else
            on_unclaimed(mux, ep, &event, now_ns);
    }
}

uint64_t mux_step(struct mux *mux, struct rdt_endpoint *ep, uint64_t now_ns)
{
    for (struct member *member = mux->members; member; member = member->next)
        member_begin_step(member);
    mux_take_events(mux, ep, now_ns);
    if (now_ns >= mux->expiry_ns)
        expire_arrivals(mux, ep, now_ns);
    uint64_t next_ns = mux->expiry_ns;

    for (struct member *member = mux->members; member; member = member->next) {
        const uint64_t step_ns = member_end_step(member);

        next_ns = step_ns < next_ns ? step_ns : next_ns;
    }
    return next_ns;
}
