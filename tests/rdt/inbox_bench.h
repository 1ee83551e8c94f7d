/* SPDX-License-Identifier: MIT */
#ifndef TESTS_RDT_INBOX_BENCH_H
#define TESTS_RDT_INBOX_BENCH_H

/* An inbox by itself, in memory that begins as 0xCC, and bytes to put into it: none of them is 0.
 */

#include "rdt/core/msg/inbox.h"
#include "suite.h"

enum {
    INCOMING = 4,
    POSTS = 3,
    MESSAGE_BYTES = 1024, /* of the pool, per message */
    POOL = 16384,
    EVENTS = 64,
};

static struct pool pool;
static struct credit_bank bank;
static struct events events;
static struct segments segments;
static struct segment segment_ring[SEGMENTS_MAX];
static struct event_note ring[EVENTS];
static struct rdt_gap gaps[INBOX_GAPS_MAX];
static struct inbox inbox;
static uint8_t payload[4096];
static uint8_t landing_bytes[4096];
static void *memory;
static void *pool_memory;

static void set_up(void)
{
    struct inbox_config config = {.connection = 5,
                                  .incoming_max = INCOMING,
                                  .posts_max = POSTS,
                                  .message_max = MESSAGE_BYTES,
                                  .largest_cost = 8192,
                                  .credit_base = 8192,
                                  .pool = &pool,
                                  .bank = &bank,
                                  .events = &events,
                                  .segments = &segments,
                                  .gaps = gaps};

    bank.left = 0;
    pool_memory = aligned_alloc(64, (pool_bytes(POOL) + 63) / 64 * 64);
    memory = aligned_alloc(64, (inbox_bytes(&config) + 63) / 64 * 64);
    memset(pool_memory, 0xCC, pool_bytes(POOL));
    memset(memory, 0xCC, inbox_bytes(&config));
    memset(landing_bytes, 0xCC, sizeof landing_bytes);
    pool_init(&pool, pool_memory, POOL);
    events_init(&events, ring, EVENTS);
    segments_init(&segments, segment_ring);
    inbox_init(&inbox, memory, &config);
    for (size_t i = 0; i < sizeof payload; i++)
        payload[i] = (uint8_t)(1 + (i * 5 + i / 256) % 255);
}

static void tear_down(void)
{
    free(memory);
    free(pool_memory);
}

#endif
