/* SPDX-License-Identifier: MIT */
#ifndef RDT_CORE_REPLIES_H
#define RDT_CORE_REPLIES_H

/*
 * Answers to datagrams that belong to no connection: written under the public key, sent once, and
 * forgotten.  Each is smaller than what it answers.  When too many wait, the rest is not answered:
 * who needs one asks again.
 *
 * DESIGN: all peers of an endpoint that was started anew may ask in one moment, and there are no
 * more of them than connections: so many answers may wait.  VERSION and RESET answer datagrams that
 * are cheap to forge, so they also come out of a bucket: as many at once, then one every
 * REPLIES_INTERVAL_NS: less than a twentieth of a processor's time, however many strays come.
 */

#include <rdt/rdt.h>

#include "../wire/cookie.h"
#include "../wire/handshake.h"
#include "../wire/reset.h"

enum {
    REPLIES_LEAST = 64, /* may wait, however few the connections */
    REPLIES_INTERVAL_NS = 100000,
};

enum reply_kind {
    REPLY_REFUSAL, /* an ACCEPT that says no */
    REPLY_COOKIE,
    REPLY_VERSION,
    REPLY_RESET,
};

struct reply {
    enum reply_kind kind;
    struct rdt_addr to;
    struct rdt_addr local;
    uint32_t cid;
    enum rdt_closed reason;         /* REFUSAL */
    uint8_t nonce[FRAME_NONCE];     /* of the INIT; all but RESET */
    uint8_t cookie[COOKIE_BYTES];   /* COOKIE */
    uint8_t token[HANDSHAKE_TOKEN]; /* RESET */
};

struct replies {
    struct reply *ring;
    uint32_t capacity;
    uint32_t first;
    uint32_t count;
    uint32_t allowance; /* VERSION and RESET that may be queued at once */
    uint64_t refill_ns; /* up to when it was counted */
};

/* For an endpoint of so many connections.  The memory is borrowed, and not touched before use. */
size_t replies_bytes(uint32_t connections);
void replies_init(struct replies *replies, void *memory, uint32_t connections);

/* Queues it, unless there is no room or its kind is too frequent. */
void replies_put(struct replies *replies, const struct reply *reply, uint64_t now_ns);

/* Writes the oldest to `buf` (at least 548 bytes) and counts it.  false: none waits. */
bool replies_next(struct replies *replies, const struct frame_key *key, uint8_t *buf,
                  struct rdt_train *out, struct rdt_stats *stats);

#endif
