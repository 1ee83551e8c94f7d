/* SPDX-License-Identifier: MIT */
#ifndef RDT_CORE_SEGMENTS_H
#define RDT_CORE_SEGMENTS_H

/*
 * Stretches of messages that are told as they come and are kept by nobody: a queue beside that of
 * the events, one entry for each RDT_EV_SEGMENT in it, in the same order.  The segments of a run of
 * datagrams share one entry, and their event stays in its queue until the last has been taken.
 *
 * DESIGN: most lie in the datagram that was just taken in, so they are gone with the next one;
 * `borrowed` counts those.  The others came before the application asked for segments, and lie in
 * the pool.  When there is no room for another the datagram counts as lost, like any other limit.
 */

#include <stdbool.h>
#include <stdint.h>

enum {
    SEGMENTS_MAX = 1024, /* more than a message may have stretches, so one of any kind fits */
};

struct segment {
    const uint8_t *bytes;
    uint32_t offset;
    uint32_t len;
    bool borrowed;   /* from a datagram */
    uint32_t more;   /* segments of the same length that continue this one */
    uint32_t stride; /* from the bytes of one to those of the next */
};

struct segments {
    struct segment *ring; /* SEGMENTS_MAX */
    uint32_t head;
    uint32_t count;
    uint32_t borrowed;
    bool is_in_run; /* the oldest entry continues the segment that was taken last */
};

void segments_init(struct segments *segments, struct segment *ring);
uint32_t segments_room(const struct segments *segments);

/* There must be room. */
void segments_push(struct segments *segments, struct segment segment);

/* There must be one. */
struct segment segments_pop(struct segments *segments);

/* Takes the oldest entry with all that continue it.  There must be one. */
struct segment segments_pop_run(struct segments *segments);

#endif
