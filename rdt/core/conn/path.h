/* SPDX-License-Identifier: MIT */
#ifndef RDT_CORE_PATH_H
#define RDT_CORE_PATH_H

/*
 * Where the peer is: its packets may come from another address one day - a NAT that gave it another
 * port, a laptop that changed networks.  The new one is asked with a token first; until the answer
 * comes from there, everything else goes to the old one.
 *
 *     PATH    kind u8 (0 question, 1 answer) | 0 0 0 0 0 0 0 | token u64
 */

#include <rdt/rdt.h>

#include "../util/bytes.h"
#include "../wire/frame.h"

enum {
    PATH_BODY = 16,
    PATH_BYTES = FRAME_PREFIX + PATH_BODY,
};

enum path_kind {
    PATH_QUESTION = 0,
    PATH_ANSWER = 1,
};

struct path {
    struct rdt_addr to; /* where the peer seems to be now */
    struct rdt_addr local;
    uint64_t token;    /* asked for there */
    uint64_t asked_ns; /* when last */
    uint64_t answer;   /* what the peer asked */
    bool is_asked;
    bool question_due;
    bool answer_due;
    bool is_answered; /* rightly; from where is for the caller to see */
};

void path_encode(struct writer *w, enum path_kind kind, uint64_t token);

/* Takes a PATH.  false: malformed. */
bool path_on_body(struct path *path, struct reader body);

/* A new packet came from elsewhere: asks there, with `token` if it is a new place, but no more
 * often than every `wait_ns`. */
void path_on_elsewhere(struct path *path, const struct rdt_arrival *arrival, uint64_t token,
                       uint64_t wait_ns, uint64_t now_ns);

#endif
