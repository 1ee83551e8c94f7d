/* SPDX-License-Identifier: MIT */

/* Records of the packets sent on one connection. */

#include "sent.h"

#include <assert.h>
#include <string.h>

enum {
    GROUP = 64,
    SPAN_FIRST = 2 * GROUP,
    REWIND_MIN = 4, /* records; a ring that is hardly used need not begin anew */
};

static const uint64_t quiet_ns = 100000000;        /* then late packets are not on their way */
static const uint64_t lost_quiet_ns = 10000000000; /* nor those that were given up */

static uint32_t first_span(const struct sent *sent)
{
    return sent->capacity < SPAN_FIRST ? sent->capacity : SPAN_FIRST;
}

size_t sent_bytes(uint32_t capacity)
{
    return capacity / GROUP * sizeof(struct sent_group);
}

void sent_init(struct sent *sent, void *memory, uint32_t capacity, uint64_t first_seq)
{
    assert(capacity >= GROUP);
    assert((capacity & (capacity - 1)) == 0);
    *sent = (struct sent){
        .groups = memory,
        .base = first_seq,
        .capacity = capacity,
        .next_seq = first_seq,
        .oldest = first_seq,
        .floor = first_seq,
    };
    sent->span = first_span(sent);
}

void sent_lend(struct sent *sent, void *memory)
{
    assert(!sent->groups);
    assert(sent->base == sent->next_seq);
    sent->groups = memory;
}

void sent_take_back(struct sent *sent)
{
    sent->groups = NULL;
    sent->base = sent->next_seq;
    sent->span = first_span(sent);
    sent->oldest = sent->next_seq;
    sent->in_flight_count = 0;
    sent->in_flight_bytes = 0;
    sent->lost_ns = 0;
}

bool sent_may_hear(const struct sent *sent, uint64_t now_ns)
{
    return sent->lost_ns > 0 && now_ns - sent->lost_ns < lost_quiet_ns;
}

static struct sent_group *group_of(const struct sent *sent, uint64_t seq)
{
    return &sent->groups[((seq - sent->base) & (sent->span - 1)) / GROUP];
}

static struct sent_record *record_of(const struct sent *sent, uint64_t seq)
{
    return &group_of(sent, seq)->records[(seq - sent->base) % GROUP];
}

static uint64_t bit_of(const struct sent *sent, uint64_t seq)
{
    return (uint64_t)1 << (seq - sent->base) % GROUP;
}

/* The lowest SEQ of first .. last - 1, none below base, whose bit is set; `last`: there is none. */
static uint64_t next_bit(const struct sent *sent, bool lost, uint64_t first, uint64_t last)
{
    while (first < last) {
        const struct sent_group *group = group_of(sent, first);
        const uint64_t at = (first - sent->base) % GROUP;
        const uint64_t word = (lost ? group->lost : group->in_flight) >> at;

        if (word != 0) {
            const uint64_t seq = first + (unsigned)__builtin_ctzll(word);

            return seq < last ? seq : last;
        }
        first += GROUP - at;
    }
    return last;
}

/* The lowest SEQ whose record is still in the ring, not counting the next one to be written. */
static uint64_t ring_first(const struct sent *sent)
{
    return sent->next_seq - sent->base > sent->span ? sent->next_seq - sent->span : sent->base;
}

bool sent_has_room(const struct sent *sent)
{
    return sent->next_seq - sent->oldest < sent->capacity;
}

/* Nothing is in flight or may still be heard of: the ring begins anew. */
static void rewind_ring(struct sent *sent, uint64_t now_ns)
{
    if (sent->in_flight_count > 0 || sent->next_seq - sent->base < REWIND_MIN)
        return;
    if (now_ns - record_of(sent, sent->next_seq - 1)->sent_ns < quiet_ns)
        return;
    if (sent_may_hear(sent, now_ns))
        return;
    sent->base = sent->next_seq;
    sent->span = first_span(sent);
    sent->lost_ns = 0;
}

/* The ring is twice as long from now on.  What stands before the next record moves behind the old
 * end, so that the rest may stay where it is. */
static void grow(struct sent *sent)
{
    const uint64_t first = sent->next_seq - sent->span;
    const uint64_t at = (sent->next_seq - sent->base) & (sent->span - 1);

    assert(at % GROUP == 0);
    memcpy(&sent->groups[sent->span / GROUP], sent->groups, at / GROUP * sizeof *sent->groups);
    for (uint64_t i = 0; i < at / GROUP; i++)
        sent->groups[i].in_flight = sent->groups[i].lost = 0;
    sent->base = first - at;
    sent->span *= 2;
    if (sent->floor < first)
        sent->floor = first; /* what was there is no more */
}

/* The group that comes next has records that somebody may yet ask for. */
static bool is_next_needed(const struct sent *sent)
{
    const uint64_t first = sent->next_seq - sent->span;

    return sent->oldest < first + GROUP || sent_next_lost(sent, first, first + GROUP - 1);
}

static void enter_group(struct sent *sent)
{
    struct sent_group *group;

    if (sent->next_seq - sent->base >= sent->span) {
        if (sent->span == sent->capacity || !is_next_needed(sent))
            return;
        grow(sent);
    }
    group = group_of(sent, sent->next_seq);
    group->in_flight = group->lost = 0; /* nobody has written there since the ring began */
}

static struct sent_record *take(struct sent *sent, uint64_t now_ns)
{
    struct sent_record *record;

    assert(sent_has_room(sent));
    rewind_ring(sent, now_ns);
    if ((sent->next_seq - sent->base) % GROUP == 0)
        enter_group(sent);
    record = record_of(sent, sent->next_seq);
    memset(record, 0, offsetof(struct sent_record, spans));
    record->seq = sent->next_seq;
    record->sent_ns = now_ns;
    group_of(sent, sent->next_seq)->lost &= ~bit_of(sent, sent->next_seq);
    if (sent->oldest == sent->next_seq)
        sent->oldest++;
    sent->next_seq++;
    return record;
}

struct sent_record *sent_add(struct sent *sent, uint32_t bytes, uint64_t now_ns)
{
    const bool first = sent->oldest == sent->next_seq;
    struct sent_record *record;

    assert(sent->groups);
    record = take(sent, now_ns);

    if (first)
        sent->oldest = record->seq;
    group_of(sent, record->seq)->in_flight |= bit_of(sent, record->seq);
    sent->in_flight_count++;
    sent->in_flight_bytes += bytes;
    record->state = SENT_IN_FLIGHT;
    record->bytes = bytes;
    return record;
}

uint64_t sent_add_untracked(struct sent *sent, uint64_t now_ns)
{
    if (sent->groups)
        return take(sent, now_ns)->seq;
    sent->base++;
    sent->oldest++;
    return sent->next_seq++;
}

bool sent_is_used(const struct sent *sent, uint64_t seq)
{
    return seq < sent->next_seq;
}

struct sent_record *sent_find(const struct sent *sent, uint64_t seq)
{
    struct sent_record *record;

    if (seq >= sent->next_seq || seq < ring_first(sent))
        return NULL;
    record = record_of(sent, seq);
    return record->seq == seq && record->state != SENT_UNTRACKED ? record : NULL;
}

static struct sent_record *next_record(const struct sent *sent, bool lost, uint64_t first,
                                       uint64_t last)
{
    const uint64_t end = last < sent->next_seq ? last + 1 : sent->next_seq;
    const uint64_t seq = next_bit(sent, lost, first, end);

    return seq < end ? record_of(sent, seq) : NULL;
}

struct sent_record *sent_next_in_flight(const struct sent *sent, uint64_t first, uint64_t last)
{
    return next_record(sent, false, first > sent->oldest ? first : sent->oldest, last);
}

struct sent_record *sent_next_lost(const struct sent *sent, uint64_t first, uint64_t last)
{
    uint64_t low = ring_first(sent);

    if (low < sent->floor)
        low = sent->floor;
    return next_record(sent, true, first > low ? first : low, last);
}

static void leave_flight(struct sent *sent, const struct sent_record *record)
{
    struct sent_group *group = group_of(sent, record->seq);

    assert(group->in_flight & bit_of(sent, record->seq));
    assert(sent->in_flight_count > 0);
    assert(sent->in_flight_bytes >= record->bytes);
    group->in_flight &= ~bit_of(sent, record->seq);
    sent->in_flight_count--;
    sent->in_flight_bytes -= record->bytes;
    if (sent->in_flight_count == 0)
        sent->oldest = sent->next_seq;
    else if (record->seq == sent->oldest)
        sent->oldest = next_bit(sent, false, sent->oldest, sent->next_seq);
}

void sent_on_acked(struct sent *sent, struct sent_record *record)
{
    if (record->state == SENT_LOST) {
        group_of(sent, record->seq)->lost &= ~bit_of(sent, record->seq);
    } else {
        assert(record->state == SENT_IN_FLIGHT);
        leave_flight(sent, record);
    }
    record->state = SENT_ACKED;
    if (record->seq >= sent->acked_end)
        sent->acked_end = record->seq + 1;
}

void sent_on_lost(struct sent *sent, struct sent_record *record)
{
    assert(record->state == SENT_IN_FLIGHT);
    leave_flight(sent, record);
    group_of(sent, record->seq)->lost |= bit_of(sent, record->seq);
    if (record->sent_ns >= sent->lost_ns)
        sent->lost_ns = record->sent_ns > 0 ? record->sent_ns : 1;
    record->state = SENT_LOST;
}

struct sent_record *sent_oldest(const struct sent *sent)
{
    return sent->in_flight_count > 0 ? record_of(sent, sent->oldest) : NULL;
}

uint64_t sent_floor(struct sent *sent, uint64_t keep_after_ns)
{
    if (sent->floor < ring_first(sent))
        sent->floor = ring_first(sent);
    while (sent->floor < sent->oldest) {
        const struct sent_record *record = record_of(sent, sent->floor);

        if (record->state != SENT_ACKED && record->sent_ns >= keep_after_ns)
            break;
        sent->floor++;
    }
    return sent->floor;
}
