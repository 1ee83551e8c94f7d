/* SPDX-License-Identifier: MIT */
/* Finds handshakes that work in only one direction. */
#include "endpoint.h"

/* A client sends so many more INITs within a second.  Random loss rarely takes every answer. */
enum { REPEATS_MIN = 6, REMEMBER_NS = 1000000000, REPEAT_GAP_MIN_NS = 1000000 };

void endpoint_on_uncookied(struct rdt_endpoint *ep, const struct rdt_addr *peer, uint32_t cid)
{
    struct uncookied *entry = &ep->uncookied[(cid >> 24) % UNCOOKIED_MAX];
    const uint64_t until_ns = ep->now_ns + REMEMBER_NS;

    /* INITs that queued up while this process paused were sent before any answer. */
    if (entry->cid == cid && rdt_addr_equal(&entry->peer, peer))
        entry->repeats += until_ns >= entry->until_ns + REPEAT_GAP_MIN_NS;
    else
        *entry = (struct uncookied){.peer = *peer, .cid = cid};
    entry->until_ns = until_ns;
}

size_t rdt_unreached_peers(const struct rdt_endpoint *ep, struct rdt_addr *out, size_t cap)
{
    size_t count = 0;

    for (uint32_t slot = 0; ep->half_open > 0 && slot < ep->touched && count < cap; slot++) {
        const struct conn *c = &ep->conns[slot];

        if (c->state == CONN_ACCEPTING && c->init_repeats >= REPEATS_MIN)
            out[count++] = c->peer;
    }
    for (size_t i = 0; i < UNCOOKIED_MAX && count < cap; i++)
        if (ep->uncookied[i].repeats >= REPEATS_MIN && ep->now_ns < ep->uncookied[i].until_ns)
            out[count++] = ep->uncookied[i].peer;
    return count;
}
