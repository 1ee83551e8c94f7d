/* SPDX-License-Identifier: MIT */
#include "silence_watch.h"

static const uint64_t silence_max_ns = 1000000000; /* five PINGs */

void silence_watch_on_input(struct silence_watch *watch, const struct input *input)
{
    if (input->kind == IN_CONNECTED)
        watch->conns[input->conn.slot % WIRE_SLOTS] = input->conn;
}

bool silence_watch_check(const struct silence_watch *watch, struct rdt_endpoint *ep,
                         uint64_t now_ns)
{
    bool has_ended_one = false;

    for (size_t i = 0; i < WIRE_SLOTS; i++) {
        const struct rdt_conn conn = watch->conns[i];

        if (conn.generation != 0 && step_silence_ns(ep, conn, now_ns) >= silence_max_ns)
            has_ended_one |= rdt_abort(ep, conn, now_ns) == 0;
    }
    return has_ended_one;
}
