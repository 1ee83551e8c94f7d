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
    const struct segment segment = segments->ring[segments->head];

    assert(segments->count > 0);
    segments->head = (segments->head + 1) % SEGMENTS_MAX;
    segments->count--;
    segments->borrowed -= segment.borrowed;
    return segment;
}
