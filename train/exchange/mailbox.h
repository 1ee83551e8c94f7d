/* SPDX-License-Identifier: MIT */
#ifndef TRAIN_EXCHANGE_MAILBOX_H
#define TRAIN_EXCHANGE_MAILBOX_H

/*
 * The messages between parameter servers and workers, and a table of those not yet used.  Mail to
 * the sender's own rank is encoded like any other, so the bits do not depend on where the workers
 * are.  A failure ends the segment.
 */

#include <train/exchange/segment.h>

enum mail_kind {
    MAIL_PUSH,   /* a chunk of a worker's gradient, to its server */
    MAIL_PULL,   /* a chunk of the weights, from its server */
    MAIL_ORDER,  /* from the first server: the worker whose gradient is applied next */
    MAIL_STATE,  /* a chunk of a server's final state; `worker` numbers the vector */
    MAIL_RESULT, /* what is needed to report the steps */
    MAIL_KINDS
};

enum { MAIL_ANY = INT32_MAX, MAIL_ALL_RANKS = INT32_MAX };

struct mail_key {
    uint32_t kind, chunk, worker;
    uint32_t index; /* of the batch or step within the segment */
};

/* As on the wire. */
struct mail_header {
    struct mail_key key;
    double loss, clip; /* of a gradient */
};

struct mailbox {
    struct segment *segment;
    uint32_t chunks, workers;
    uint64_t arrivals;
    struct mail **slots; /* (MAIL_KINDS, chunks, workers) lists */
};

void mailbox_open(struct mailbox *box, struct segment *segment, uint32_t chunks, uint32_t workers);
void mailbox_close(struct mailbox *box);

/* Takes the segment's inbox. */
void mailbox_receive(struct mailbox *box);

void mailbox_send(struct mailbox *box, uint32_t rank, struct mail_header header, const void *body,
                  size_t len);

/* NULL: it has not arrived.  key.index may be MAIL_ANY. */
const struct mail *mailbox_peek(const struct mailbox *box, struct mail_key key);
struct mail_header mail_header_of(const struct mail *mail);

/* Both consume the mail.  false: it has not arrived or is malformed. */
bool mailbox_take(struct mailbox *box, struct mail_key key, void *out, size_t len);
bool mailbox_take_encoded(struct mailbox *box, struct mail_key key, struct vector_range chunk,
                          float *out);

#endif
