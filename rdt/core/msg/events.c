/* SPDX-License-Identifier: MIT */
/*
 * The queue of events; see events.h.
 */
#include "events.h"

#include <assert.h>
#include <string.h>

void events_init(struct events *events, struct event_note *ring, uint32_t capacity)
{
    *events = (struct events){.ring = ring, .capacity = capacity};
}

void events_extend(struct events *events, uint32_t capacity)
{
    const uint32_t until_end = events->capacity - events->head;

    assert(capacity >= events->capacity);
    if (events->count > until_end) { /* The notes wrap around, so the oldest move to the new end. */
        memmove(events->ring + capacity - until_end, events->ring + events->head,
                until_end * sizeof *events->ring);
        events->head = capacity - until_end;
    }
    events->capacity = capacity;
}

void events_push(struct events *events, struct event_note note)
{
    uint32_t tail = events->head + events->count;

    assert(events->count < events->capacity);
    events->ring[tail < events->capacity ? tail : tail - events->capacity] = note;
    events->count++;
}

bool events_pop(struct events *events, struct event_note *out)
{
    if (events->count == 0)
        return false;
    *out = events->ring[events->head];
    events->head = events->head + 1 < events->capacity ? events->head + 1 : 0;
    events->count--;
    if (events->count == 0)
        events->head = 0; /* stay in the part of the ring that is in the cache */
    return true;
}

void events_put_back(struct events *events, struct event_note note)
{
    assert(events->count < events->capacity);
    if (events->count > 0)
        events->head = (events->head > 0 ? events->head : events->capacity) - 1;
    events->ring[events->head] = note;
    events->count++;
}
