/* SPDX-License-Identifier: MIT */
#ifndef RDT_BLOCKING_BUFFERS_H
#define RDT_BLOCKING_BUFFERS_H

/*
 * Memory for the queued messages of one service.  Any thread may make these calls.
 *
 * DESIGN: malloc returns the pages of a draining queue to the system and faults them in again, yet
 * keeps a fragmented heap for ever.  So blocks are mapped here.  A free block is kept for the next
 * message of about its size, until it has been unused for BUFFERS_IDLE_NS or the newer ones total
 * BUFFERS_SPARE_MAX.  Short messages share a block, but only within one queue: they leave it at
 * about the same time, so a stalled socket pins no more than its own messages need.
 */

#include "list.h"

#include <pthread.h>
#include <stdatomic.h>
#include <stdint.h>

enum {
    BUFFERS_SPARE_MAX = 128 << 20,
    BUFFERS_IDLE_NS = 1000000000, /* a block is unmapped after once to twice this time */
    BUFFERS_CLASSES = 80,         /* four sizes per doubling, from 8 KiB to 7 GiB */
};

struct buffers {
    pthread_mutex_t lock;
    struct list spare[BUFFERS_CLASSES]; /* free blocks of each size, the newest last */
    struct list by_age;                 /* all of those, the newest last */
    uint64_t spare_bytes;
    atomic_size_t mapped_bytes; /* may be read without the lock */
    uint64_t trim_count;
    uint64_t trim_ns; /* when the next trim is due; only the thread that trims uses it */
};

/* Where one queue's next short message goes.  It starts as zero, and must outlive its buffers. */
struct buffer_cursor {
    struct buffer_block *block;
};

/* Every buffer must be given back before buffers_close. */
void buffers_open(struct buffers *b);
void buffers_close(struct buffers *b);

/* `len` bytes, aligned to 16.  NULL: out of memory. */
void *buffers_take(struct buffers *b, struct buffer_cursor *cursor, uint64_t len);
void buffers_give(struct buffers *b, void *buffer);

/* Unmaps idle blocks, and returns when to call it again: UINT64_MAX while nothing is mapped. */
uint64_t buffers_trim(struct buffers *b, uint64_t now_ns);

#endif
