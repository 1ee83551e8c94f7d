/* SPDX-License-Identifier: MIT */
#ifndef LIB_ELASTIC_SILENCE_WATCH_H
#define LIB_ELASTIC_SILENCE_WATCH_H

/*
 * After Ctrl-C, a member still finishes its step or hands over its state, but only with peers that
 * answer.  This ends the connections to the others, much sooner than a run would give them up.
 */

#include <cluster/runtime/wire.h>

/* It starts zeroed. */
struct silence_watch {
    struct rdt_conn conns[WIRE_SLOTS];
};

void silence_watch_on_input(struct silence_watch *watch, const struct input *input);

/* Call it only after Ctrl-C.  Returns whether it has ended a connection. */
bool silence_watch_check(const struct silence_watch *watch, struct rdt_endpoint *ep,
                         uint64_t now_ns);

#endif
