/* SPDX-License-Identifier: MIT */
#include "medium.h"

#include <assert.h>
#include <stdlib.h>
#include <string.h>

struct medium_packet {
    struct medium_packet *next;
    uint64_t put_ns;
    struct rdt_arrival arrival;
    uint8_t bytes[];
};

struct medium_queue *medium_add(struct medium *medium, uint64_t rate_bps, uint64_t limit_bytes)
{
    assert(medium->count < MEDIUM_QUEUES_MAX);
    assert(rate_bps > 0);
    medium->queues[medium->count] =
        (struct medium_queue){.rate_bps = rate_bps, .limit_bytes = limit_bytes};
    return &medium->queues[medium->count++];
}

void medium_close(struct medium *medium)
{
    struct rdt_arrival packet;

    while (medium_next(medium, UINT64_MAX, &packet))
        continue;
}

void medium_put(struct medium_queue *queue, const struct rdt_arrival *packet, uint64_t now_ns)
{
    const bool fits = !queue->head || queue->bytes + packet->len <= queue->limit_bytes;
    struct medium_packet *copy = fits ? malloc(sizeof *copy + packet->len) : NULL;

    if (!copy) {
        queue->dropped++;
        return;
    }
    *copy = (struct medium_packet){.put_ns = now_ns, .arrival = *packet};
    copy->arrival.bytes = memcpy(copy->bytes, packet->bytes, packet->len);
    *(queue->head ? &queue->tail->next : &queue->head) = copy;
    queue->tail = copy;
    queue->bytes += packet->len;
}

/* The queue that can start first, and among those the next in turn; -1: all are empty.  The choice
 * depends on when packets were put, not on how late the caller is. */
static int next_sender(const struct medium *medium, uint64_t *end_ns)
{
    uint64_t first_ns = UINT64_MAX;
    int sender = -1;

    *end_ns = UINT64_MAX;
    for (int i = 1; i <= medium->count && first_ns > medium->free_ns; i++) {
        const int idx = (medium->last + i) % medium->count;
        const struct medium_queue *queue = &medium->queues[idx];

        if (!queue->head || queue->head->put_ns >= first_ns)
            continue;
        sender = idx;
        first_ns = queue->head->put_ns > medium->free_ns ? queue->head->put_ns : medium->free_ns;
        *end_ns = first_ns + queue->head->arrival.len * 8 * UINT64_C(1000000000) / queue->rate_bps;
    }
    return sender;
}

struct medium_queue *medium_next(struct medium *medium, uint64_t now_ns, struct rdt_arrival *out)
{
    uint64_t end_ns;
    const int sender = next_sender(medium, &end_ns);

    free(medium->lent);
    medium->lent = NULL;
    if (sender < 0 || end_ns > now_ns)
        return NULL;
    struct medium_queue *queue = &medium->queues[sender];

    medium->last = sender;
    medium->free_ns = end_ns;
    medium->lent = queue->head;
    *out = queue->head->arrival;
    queue->head = queue->head->next;
    queue->bytes -= out->len;
    return queue;
}

uint64_t medium_deadline(const struct medium *medium)
{
    uint64_t end_ns;

    next_sender(medium, &end_ns);
    return end_ns;
}
