/* SPDX-License-Identifier: MIT */
#ifndef RDT_BLOCKING_RXQUEUE_H
#define RDT_BLOCKING_RXQUEUE_H

/*
 * Messages of one socket that the program has not read yet, on the heap.  While buffer_bytes are
 * unread, pooled messages keep their credit and offered ones get no buffer, which stops the sender.
 */

#include "list.h"

#include <rdt/rdt.h>

struct rxmsg {
    struct list_link link;
    const void *pooled; /* the original, until its credit is returned */
    uint64_t tag;
    size_t len;
    uint16_t channel;
    uint8_t bytes[];
};

struct rxqueue {
    struct rdt_endpoint *ep;
    struct rdt_conn conn;
    uint64_t buffer_bytes;
    uint64_t message_max;
    struct list offered; /* without `bytes` */
    struct list posted;
    struct list ready;
    uint32_t holding_count; /* ready messages that hold credit */
    uint64_t posted_bytes;
    uint64_t ready_bytes;
    uint64_t delivered_count; /* also the tag of the next message, if the peer is a socket */
};

/* The first four fields are the caller's to set.  fini follows the end of the connection. */
void rxqueue_init(struct rxqueue *q);
void rxqueue_fini(struct rxqueue *q);

/* RDT_ELIMIT or RDT_ENOMEM: the message is lost, so the connection must end. */
int rxqueue_on_message(struct rxqueue *q, const struct rdt_event *event, uint64_t now_ns);
int rxqueue_on_offer(struct rxqueue *q, const struct rdt_event *event);
void rxqueue_on_cancelled(struct rxqueue *q, const struct rdt_event *event);
void rxqueue_on_closed(struct rxqueue *q, uint64_t now_ns);

/* Returns credit and posts buffers as far as capacity allows.  RDT_ENOMEM. */
int rxqueue_admit(struct rxqueue *q, uint64_t now_ns);

/* Removes the first ready message, which the caller frees. */
struct rxmsg *rxqueue_pop(struct rxqueue *q, uint64_t now_ns);

#endif
