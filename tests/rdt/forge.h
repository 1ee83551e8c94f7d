/* SPDX-License-Identifier: MIT */
#ifndef TESTS_RDT_FORGE_H
#define TESTS_RDT_FORGE_H

/*
 * Packets written by hand under the key of a connection: what a peer could send that knows all and
 * keeps to nothing.
 */

#include "rdt/core/endpoint/endpoint.h"
#include "sim_bulk.h"

enum {
    FORGE_BYTES = 2048,
};

struct forged {
    uint8_t bytes[FORGE_BYTES];
    struct frame frame;
    struct writer body;
};

/* Two endpoints that are connected over links of this delay and nothing else. */
struct bulk *forge_open(uint64_t delay_ns);

/* The one connection of a side. */
struct conn *forge_conn(struct bulk *b, int side);

/* Gives bytes to a side as if they came from the other.  They may be changed. */
void forge_put(struct bulk *b, int to, void *bytes, size_t len);

/* Begins a packet that is right in everything but what the test makes wrong; seals and gives it. */
void forge_begin(struct bulk *b, int to, enum frame_type type, struct forged *f);
void forge_inject(struct bulk *b, int to, struct forged *f);

#endif
