/* SPDX-License-Identifier: MIT */
#ifndef LIB_MAILBOX_H
#define LIB_MAILBOX_H

/* Point-to-point messages: sent in fragments, matched by source and tag, and stored if they arrive
 * before their receive.  A sender pauses while the receiver's store for it is full. */

#include "receipts.h"
#include "request.h"

struct mailbox {
    struct links *links;
    struct receipts *receipts;
    struct requests *done; /* takes finished requests */
    struct requests sends;
    struct requests unconfirmed; /* sends whose last fragment has left */
    struct requests receives;    /* without a message yet */
    struct requests filling;     /* whose message is arriving */
    struct incoming *unclaimed, **unclaimed_end;
    /* The lengths of streams include an overhead for each message. */
    struct mailbox_peer {
        size_t offset; /* in the first send to it */
        uint64_t sent_count, sent_len;
        uint64_t held_ns; /* when sends to it were last seen waiting for its store to grow */
        struct incoming *arriving;
        uint64_t received_len, extra_len; /* by which its store has been enlarged */
        uint64_t active_ns;               /* of the latest fragment or claim */
    } peers[GRADWIRE_RANKS_MAX];
};

void mailbox_init(struct mailbox *mailbox, struct receipts *receipts, struct requests *done);

/* Fails all its requests with the group's failure.  May be repeated. */
void mailbox_close(struct mailbox *mailbox);

void mailbox_receive(struct mailbox *mailbox, struct gradwire_request *request);
void mailbox_on_fragment(struct mailbox *mailbox, uint32_t rank, const uint8_t *bytes, size_t len);

/* Sends one fragment.  false: there was none, or it has to wait. */
bool mailbox_advance(struct mailbox *mailbox);

/* Whether the message that a receive would take has arrived whole. */
bool mailbox_has_message(struct mailbox *mailbox, const struct call *call);

/* The time since the rank's full store last held sends back.  A store does not count if the rank
 * is silent, or should have enlarged it by now. */
uint64_t mailbox_unheld_ns(struct mailbox *mailbox, uint32_t rank);

/* Moves confirmed sends to `done`. */
void mailbox_collect(struct mailbox *mailbox);

/* Fails the group if a receive waits for a rank that has left. */
void mailbox_check_sources(struct mailbox *mailbox);

/* Enlarges the stores that have been full for so long that the ranks may be waiting for each other.
 * `blocked_ns`: how long a caller on this rank has waited in vain.  true: a store is still full. */
bool mailbox_relieve(struct mailbox *mailbox, uint64_t blocked_ns);

#endif
