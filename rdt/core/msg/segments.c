/* SPDX-License-Identifier: MIT */
/*
 * The queue of segments; see segments.h.
 */
#include "segments.h"

#include <assert.h>

void segments_init(struct segments *segments, struct segment *ring)
{
    *segments = (struct segments){.ring = ring};
}

uint32_t segments_room(const struct segments *segments)
{
    return SEGMENTS_MAX - segments->count;
}

void segments_push(struct segments *segments, struct segment segment)
{
    assert(segments->count < SEGMENTS_MAX);
    segments->ring[(segments->head + segments->count) % SEGMENTS_MAX] = segment;
    segments->count++;
    segments->borrowed += segment.borrowed;
}

struct segment segments_pop(struct segments *segments)
{
    struct segment *oldest = &segments->ring[segments->head];
    const struct segment segment = *oldest;

    assert(segments->count > 0);
    if (segment.more == 0)
        return segments_pop_run(segments);
    oldest->bytes += segment.stride;
    oldest->offset += segment.len;
    oldest->more--;
    segments->is_in_run = true;
    return segment;
}

struct segment segments_pop_run(struct segments *segments)
{
    const struct segment segment = segments->ring[segments->head];

    assert(segments->count > 0);
    segments->head = (segments->head + 1) % SEGMENTS_MAX;
    segments->count--;
    segments->borrowed -= segment.borrowed;
    segments->is_in_run = false;
    return segment;
}
