/* SPDX-License-Identifier: MIT */
#include "predict.h"

#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

static uint8_t zeros[UINT16_MAX];

/* Moves what is due into the next link, or prints it if there is none. */
static void pass_on(struct rdt_link *link, struct rdt_link *next, uint64_t until_ns)
{
    struct rdt_arrival packet;

    for (;;) {
        const uint64_t due_ns = rdt_link_deadline(link);

        if (due_ns > until_ns || !rdt_link_next(link, due_ns, &packet))
            return;
        if (next)
            rdt_link_put(next, &packet, due_ns);
        else if (memcmp(packet.bytes, zeros, packet.len) == 0)
            printf("%" PRIu32 " %" PRIu64 "\n", packet.from.scope_id, due_ns);
    }
}

static void advance(struct rdt_link *up, struct rdt_link *down, uint64_t until_ns)
{
    pass_on(up, down, until_ns);
    if (down)
        pass_on(down, NULL, until_ns);
}

bool predict(struct rdt_link *up, struct rdt_link *down)
{
    uint64_t previous_ns = 0;
    char line[64];

    for (uint32_t number = 0; fgets(line, sizeof line, stdin); number++) {
        char *end;
        const uint64_t sent_ns = strtoull(line, &end, 10);
        const size_t len = strtoul(end, &end, 10);
        const struct rdt_arrival packet = {.bytes = zeros, .len = len, .from.scope_id = number};

        if (*end != '\n' || sent_ns < previous_ns || sent_ns > INT64_MAX || len > sizeof zeros)
            return false;
        advance(up, down, sent_ns);
        rdt_link_put(up, &packet, sent_ns);
        previous_ns = sent_ns;
    }
    advance(up, down, UINT64_MAX);
    return true;
}
