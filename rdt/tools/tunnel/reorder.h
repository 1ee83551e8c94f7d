/* SPDX-License-Identifier: MIT */
#ifndef RDT_TOOLS_TUNNEL_REORDER_H
#define RDT_TOOLS_TUNNEL_REORDER_H

/*
 * The received DATA frames of one stream, put back in order.  No I/O.
 *
 * Each frame is copied to a block of its own, so an idle stream holds no memory.  The stream's
 * window bounds the total.
 */

#include "frame.h"

#include <sys/uio.h>

struct chunk {
    struct chunk *next;
    uint32_t seq;
    uint32_t len;
    uint8_t bytes[];
};

/* All zero is empty. */
struct reorder {
    struct chunk *head; /* sorted by seq: first the chunks without a gap, and then the others */
    struct chunk *tail;
    struct chunk *last_ready; /* NULL: the head is not ready */
    uint32_t next_seq;        /* the first frame that is missing */
};

void reorder_close(struct reorder *r);

/* RDT_EINVAL: the frame has arrived before.  RDT_ENOMEM. */
int reorder_insert(struct reorder *r, const struct tunnel_frame *frame);

/* The next chunk in order, which is valid until reorder_pop, or NULL. */
const struct chunk *reorder_peek(const struct reorder *r);

/* Points `parts` to the next chunks in order, and returns their count. */
size_t reorder_gather(struct reorder *r, struct iovec *parts, size_t cap);

void reorder_pop(struct reorder *r);

#endif
