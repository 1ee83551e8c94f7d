/* SPDX-License-Identifier: MIT */
/* Finds handshakes that work in only one direction. */
#include "endpoint.h"

/* A client sends so many more INITs within a second.  Random loss rarely takes every answer. */
enum { REPEATS_MIN = 6 };

size_t rdt_unreached_peers(const struct rdt_endpoint *ep, struct rdt_addr *out, size_t cap)
{
    size_t count = 0;

    for (uint32_t slot = 0; ep->half_open > 0 && slot < ep->touched && count < cap; slot++) {
        const struct conn *c = &ep->conns[slot];

        if (c->state == CONN_ACCEPTING && c->init_repeats >= REPEATS_MIN)
            out[count++] = c->peer;
    }
    return count;
}
