/* SPDX-License-Identifier: MIT */
#ifndef LIB_MAILBOX_H
#define LIB_MAILBOX_H

/* Point-to-point messages: sent in fragments, matched by source and tag, and stored if they arrive
 * before their receive. */

#include "links.h"
#include "request.h"

struct mailbox {
    struct links *links;
    struct requests *done; /* takes finished requests */
    struct requests sends;
    size_t sent_len;          /* of the first send */
    struct requests receives; /* without a message yet */
    struct requests filling;  /* whose message is arriving */
    struct incoming *unclaimed, **unclaimed_end;
    struct incoming *arriving[GRADWIRE_RANKS_MAX];
};

void mailbox_init(struct mailbox *mailbox, struct links *links, struct requests *done);

/* Fails all its requests with the group's failure.  May be repeated. */
void mailbox_close(struct mailbox *mailbox);

void mailbox_receive(struct mailbox *mailbox, struct gradwire_request *request);
void mailbox_on_fragment(struct mailbox *mailbox, uint32_t rank, const uint8_t *bytes, size_t len);

/* Sends one fragment.  false: there was none, or it has to wait. */
bool mailbox_advance(struct mailbox *mailbox);

/* Fails the group if a receive waits for a rank that has left. */
void mailbox_check_sources(struct mailbox *mailbox);

#endif
