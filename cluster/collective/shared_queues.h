/* SPDX-License-Identifier: MIT */
#ifndef CLUSTER_COLLECTIVE_SHARED_QUEUES_H
#define CLUSTER_COLLECTIVE_SHARED_QUEUES_H

/*
 * Two message queues in memory that two ranks share, one for each direction.  A collective writes a
 * chunk straight into a queue, and the receiver adds or copies it from there.  Nothing here waits,
 * allocates or makes a system call.  Layout: docs/protocol.md, section 13.8.
 *
 * Each side has private positions, and the other side sees them only after shared_queues_publish.
 * A side that dies therefore never leaves half a message, and what it has published stays readable.
 * Positions and lengths from the other side are checked before they are used.
 */

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

enum {
    SHARED_QUEUE_LEN_MIN = 256 << 10, /* a queue's length is a power of two in this range */
    SHARED_QUEUE_LEN_MAX = 2 << 20
};

/* As in the queue, before the message's bytes.  The last three fields are the user's. */
struct shared_header {
    uint32_t len;
    uint32_t tag; /* not 0 */
    uint64_t run_id, view;
};

/* One side's view.  Positions count the bytes since the start, and never wrap. */
struct shared_queues {
    struct shared_side *own, *other;
    uint8_t *outgoing;
    const uint8_t *incoming;
    uint32_t queue_len;
    uint64_t written, read;
    uint64_t published_written, published_read;
    uint64_t visible;  /* how far the other side had written at shared_queues_look */
    bool is_malformed; /* the other side has broken the rules, and nothing more is read */
};

bool shared_queues_len_is_valid(uint32_t queue_len);
size_t shared_queues_memory_len(uint32_t queue_len);

/* `memory` is borrowed, aligned to 64 bytes, and zeroed before its first use.  `side` is 0 or 1. */
void shared_queues_init(struct shared_queues *queues, void *memory, uint32_t queue_len,
                        uint32_t side);

/* Returns the message's bytes, to be filled before the next publication.  NULL: it does not fit. */
uint8_t *shared_queues_add(struct shared_queues *queues, struct shared_header header);

/* Makes the messages that have been published so far available to shared_queues_next. */
void shared_queues_look(struct shared_queues *queues);

/* Returns the bytes of the next message, which are valid until the next publication, or NULL. */
const uint8_t *shared_queues_next(struct shared_queues *queues, struct shared_header *out);

/* Hands over the messages added, and frees those read.  true: the other side must be woken. */
bool shared_queues_publish(struct shared_queues *queues, uint64_t now_ns);

/* The bytes of this side's messages that the other has not read, and when it last read any. */
uint64_t shared_queues_unread_len(const struct shared_queues *queues);
uint64_t shared_queues_read_ns(const struct shared_queues *queues);

/* Bulk data should wait while this many bytes are unread.  The rest of a queue is for replies. */
uint32_t shared_queues_bulk_len(const struct shared_queues *queues);

/* Asks to be woken for the next message, and with `needs_capacity` also when bulk data may follow.
 * Afterwards this side may sleep whenever shared_queues_is_due is false. */
void shared_queues_request_wake(struct shared_queues *queues, bool needs_capacity);
bool shared_queues_is_due(const struct shared_queues *queues);

/* In place of shared_queues_request_wake: only when the other side's bulk data has to wait. */
void shared_queues_request_backlog_wake(struct shared_queues *queues);

/* Saves the other side the system call while this one is busy anyway. */
void shared_queues_cancel_wake(struct shared_queues *queues);

#endif
