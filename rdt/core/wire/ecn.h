/* SPDX-License-Identifier: MIT */
#ifndef RDT_CORE_ECN_H
#define RDT_CORE_ECN_H

/*
 * Explicit congestion notification (RFC 3168): packets leave as ECT(0), a queue that fills makes
 * some of them CE instead of dropping them, and the receiver counts both in its ACK blocks.
 *
 * DESIGN: a path may wipe the mark off, or eat whatever is marked (RFC 9000, section 13.4).  So the
 * first packets test it.  Until the peer has counted one of them, no more than these are marked;
 * when all of them are lost, or fewer are counted than were acknowledged, none ever are again - but
 * for another path, which is tested like the first.
 *
 *     TESTING -- ten sent, or a PTO --> WAITING
 *     TESTING, WAITING -- one acknowledged and counted --> CAPABLE
 *     WAITING -- all lost --> OFF
 *     any -- acknowledged and not counted, or more counted than sent --> OFF
 *     CAPABLE -- three PTOs --> PAUSED -- anything acknowledged --> TESTING
 */

#include <stdbool.h>
#include <stdint.h>

enum {
    ECN_ECT0 = 2, /* the two bits of the IP header: may be marked ... */
    ECN_CE = 3,   /* ... and was */
    ECN_TESTS = 10,
};

enum ecn_state {
    ECN_OFF,
    ECN_TESTING,
    ECN_WAITING,
    ECN_CAPABLE,
    ECN_PAUSED,
};

/* Packets received as such since the handshake, modulo 2^32. */
struct ecn_counts {
    uint32_t ect0;
    uint32_t ce;
};

struct ecn {
    struct ecn_counts received; /* from the peer: for our ACK blocks */
    struct ecn_counts known;    /* of ours, in the newest of its blocks */
    uint32_t sent;              /* as ECT(0), modulo 2^32 */
    uint32_t acked;             /* of these, by the block that is being read */
    uint64_t test_from_seq;
    uint32_t tested;
    uint32_t tested_lost;
    uint8_t state; /* an enum ecn_state */
    bool is_wanted;
    bool is_marking; /* the train that is being written */
};

/* is_wanted: false when nobody would answer to CE. */
void ecn_init(struct ecn *ecn, bool is_wanted);

/* A packet that was taken arrived with these two bits. */
void ecn_on_received(struct ecn *ecn, uint8_t bits);

/* Between the two lies a train whose datagrams all carry the bits returned. */
uint8_t ecn_begin_train(struct ecn *ecn);
void ecn_end_train(struct ecn *ecn);

/* A datagram is written; is_tracked: it asks for an acknowledgement.  Returns whether it is marked,
 * which its record keeps for ecn_on_acked and ecn_on_lost. */
bool ecn_on_sent(struct ecn *ecn, bool is_tracked);

/* For each marked packet that a block acknowledges for the first time; then ecn_on_ack once for the
 * block.  is_newest: it acknowledges a later packet than all blocks before.  next_seq begins
 * another test, if one is to begin.  Returns how many more packets were marked CE. */
void ecn_on_acked(struct ecn *ecn, uint64_t seq);
uint32_t ecn_on_ack(struct ecn *ecn, struct ecn_counts counts, bool is_newest, uint64_t next_seq);

/* A marked packet is lost. */
void ecn_on_lost(struct ecn *ecn, uint64_t seq);

/* A probe timeout; is_persistent: so many that the path may have changed. */
void ecn_on_pto(struct ecn *ecn, bool is_persistent);

/* The peer is somewhere else now. */
void ecn_on_path_changed(struct ecn *ecn, uint64_t next_seq);

#endif
