/* SPDX-License-Identifier: MIT */
#ifndef TRAIN_SEGMENT_MAILBOX_H
#define TRAIN_SEGMENT_MAILBOX_H

/* The messages that the ranks of a segment exchange, and a table of those not yet used. */

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

enum mail_kind {
    MAIL_PUSH,     /* a chunk of a worker's update, to the chunk's owner */
    MAIL_PULL,     /* a chunk of the total or of the weights, from its owner */
    MAIL_ORDER,    /* from the first server: the worker whose gradient is applied next */
    MAIL_STATE,    /* a chunk of a server's final state; `worker` numbers the vector */
    MAIL_RESULT,   /* what is needed to report the steps */
    MAIL_PROGRESS, /* of the rank in `worker`, at the start of a round */
    MAIL_KINDS
};

enum { MAIL_ANY = INT32_MAX };

struct mail_key {
    uint32_t kind, chunk, worker;
    uint32_t index; /* of the exchange, batch or step within the segment */
};

/* As on the wire. */
struct mail_header {
    struct mail_key key;
    double loss, clip; /* of a gradient for servers */
};

struct mail {
    struct mail *next;
    uint32_t rank;    /* to send it to */
    uint64_t arrival; /* counts from 1 */
    size_t len;       /* of the body */
    struct mail_header header;
    uint8_t body[];
};

/* Starts zeroed. */
struct mail_queue {
    struct mail *head, *tail;
};

/* NULL: out of memory.  free() it. */
struct mail *mail_new(const struct mail_header *header, const void *body, size_t len);

void mail_push(struct mail_queue *queue, struct mail *mail);
struct mail *mail_pop(struct mail_queue *queue); /* NULL: it is empty */
void mail_move_all(struct mail_queue *to, struct mail_queue *from);
void mail_free_all(struct mail_queue *queue);

struct mailbox {
    uint32_t chunks, workers;
    uint64_t arrivals;
    struct mail **slots; /* (MAIL_KINDS, chunks, workers) lists */
};

/* false: out of memory. */
bool mailbox_open(struct mailbox *box, uint32_t chunks, uint32_t workers);
void mailbox_close(struct mailbox *box);

/* Takes ownership.  false: its key is out of range or already there. */
bool mailbox_put(struct mailbox *box, struct mail *mail);

/* NULL: it has not arrived.  key.index may be MAIL_ANY.  The second passes ownership. */
const struct mail *mailbox_peek(const struct mailbox *box, struct mail_key key);
struct mail *mailbox_take(struct mailbox *box, struct mail_key key);

#endif
