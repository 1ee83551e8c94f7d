/* SPDX-License-Identifier: MIT */
#ifndef CLUSTER_GROUP_HELLO_H
#define CLUSTER_GROUP_HELLO_H

/* The first message on a connection between peers.  Layout: docs/protocol.md, section 13.8. */

#include <stddef.h>
#include <stdint.h>

enum { HELLO_LEN = 44 };

struct identity {
    uint32_t version;  /* of the protocol on top of the group */
    uint32_t size;     /* the ids are 0 to size - 1; 0: any */
    uint32_t id;       /* stays the same in every view */
    uint64_t run_id;   /* the same for all members */
    uint64_t instance; /* distinguishes two processes with one id */
};

struct hello {
    struct identity from;
    uint32_t to;
    uint64_t to_instance; /* 0: unknown */
};

enum hello_result {
    HELLO_OK,
    HELLO_MALFORMED,
    HELLO_WRONG_VERSION,
    HELLO_MISDIRECTED, /* it is for a different instance, whose address leads here */
    HELLO_WRONG_GROUP, /* size or run_id */
    HELLO_WRONG_ID,    /* of the sender or the receiver */
    HELLO_DUPLICATE    /* a different process has the sender's id; only from peers_on_hello */
};

void hello_write(const struct hello *hello, uint8_t out[HELLO_LEN]);

/* Checks a HELLO that `self` has received.  `out` is also filled in when the check fails. */
enum hello_result hello_read(struct hello *out, const struct identity *self, const uint8_t *bytes,
                             size_t len);

/* Its to_instance, or 0 if it is malformed. */
uint64_t hello_receiver(const uint8_t *bytes, size_t len);

#endif
