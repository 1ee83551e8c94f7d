/* SPDX-License-Identifier: MIT */
#include "reorder.h"

#include <assert.h>
#include <rdt/rdt.h>
#include <stdlib.h>
#include <string.h>

static_assert(2 * sizeof(struct chunk) <= TUNNEL_DATA_OVERHEAD, "credit covers malloc's part too");

void reorder_close(struct reorder *r)
{
    while (r->head) {
        struct chunk *next = r->head->next;

        free(r->head);
        r->head = next;
    }
    r->tail = r->last_ready = NULL;
}

/* Sequence numbers wrap, so they are compared by this.  It is negative for ready chunks. */
static int32_t distance(const struct reorder *r, uint32_t seq)
{
    return (int32_t)(seq - r->next_seq);
}

static struct chunk **first_unready(struct reorder *r)
{
    return r->last_ready ? &r->last_ready->next : &r->head;
}

/* A new frame belongs at the tail, and a retransmitted one near the first gap. */
static struct chunk **find_place(struct reorder *r, uint32_t seq)
{
    struct chunk **place = first_unready(r);

    if (*place && distance(r, r->tail->seq) < distance(r, seq))
        return &r->tail->next;
    while (*place && distance(r, (*place)->seq) < distance(r, seq))
        place = &(*place)->next;
    return place;
}

int reorder_insert(struct reorder *r, const struct tunnel_frame *frame)
{
    struct chunk **place = find_place(r, frame->value);

    assert(frame->type == TUNNEL_DATA);
    if (distance(r, frame->value) < 0 || (*place && (*place)->seq == frame->value))
        return RDT_EINVAL;
    struct chunk *chunk = malloc(sizeof *chunk + frame->data_len);

    if (!chunk)
        return RDT_ENOMEM;
    *chunk = (struct chunk){.next = *place, .seq = frame->value, .len = (uint32_t)frame->data_len};
    memcpy(chunk->bytes, frame->data, frame->data_len);
    *place = chunk;
    if (!chunk->next)
        r->tail = chunk;
    for (chunk = *first_unready(r); chunk && chunk->seq == r->next_seq; chunk = chunk->next) {
        r->last_ready = chunk;
        r->next_seq++;
    }
    return 0;
}

const struct chunk *reorder_peek(const struct reorder *r)
{
    return r->last_ready ? r->head : NULL;
}

size_t reorder_gather(struct reorder *r, struct iovec *parts, size_t cap)
{
    const struct chunk *end = *first_unready(r);
    size_t count = 0;

    for (struct chunk *chunk = r->head; chunk != end && count < cap; chunk = chunk->next)
        parts[count++] = (struct iovec){.iov_base = chunk->bytes, .iov_len = chunk->len};
    return count;
}

void reorder_pop(struct reorder *r)
{
    struct chunk *chunk = r->head;

    assert(r->last_ready);
    r->head = chunk->next;
    if (r->last_ready == chunk)
        r->last_ready = NULL;
    if (r->tail == chunk)
        r->tail = NULL;
    free(chunk);
}
