/* SPDX-License-Identifier: MIT */
/*
 * Places for messages that have not begun; see promises.h.
 */
#include "promises.h"

#include "../wire/message.h"

#include <string.h>

enum {
    NUMBERS = 512,
    NUMBER_SHIFT = 4, /* above the channel */
    CHANNEL_MASK = 15,
};

static uint32_t name_of(uint64_t tag)
{
    return (uint32_t)(tag * 0x9E3779B97F4A7C15u >> 32);
}

static void drop(struct promises *promises, unsigned idx)
{
    promises->count--;
    memmove(&promises->at[idx], &promises->at[idx + 1],
            (promises->count - idx) * sizeof promises->at[0]);
}

static void add(struct promises *promises, struct promise promise)
{
    if (promises->count == PROMISES_MAX)
        drop(promises, 0);
    promises->at[promises->count++] = promise;
}

void promises_add(struct promises *promises, unsigned channel, uint64_t tag, size_t cap)
{
    add(promises, (struct promise){.name = name_of(tag),
                                   .upto = cap < UINT32_MAX ? (uint32_t)cap : UINT32_MAX,
                                   .channel = (uint8_t)channel,
                                   .copies = PROMISE_COPIES});
}

bool promises_take(struct promises *promises, unsigned channel, uint64_t tag, uint32_t len)
{
    const uint32_t name = promises->count > 0 ? name_of(tag) : 0;

    for (unsigned i = 0; i < promises->count; i++) {
        const struct promise *p = &promises->at[i];

        if (p->name == name && p->channel == channel && p->upto >= len) {
            drop(promises, i);
            return true;
        }
    }
    return false;
}

/* A promise has its number when it is told: one that made room untold leaves no hole, and too many
 * of these would be an old number. */
static uint16_t next_number(struct promises *promises)
{
    const uint16_t number = promises->next;

    promises->next = (uint16_t)((number + 1) % NUMBERS);
    return number;
}

void promises_tell(struct promises *promises, struct ack *ack, size_t most)
{
    if (most > ACK_GRANTS_MAX)
        most = ACK_GRANTS_MAX;
    for (unsigned i = 0; i < promises->count && ack->grant_count < most;) {
        struct promise *p = &promises->at[i];

        if (p->copies == PROMISE_COPIES)
            p->number = next_number(promises);
        ack->grants[ack->grant_count++] = (struct ack_grant){
            .channel = (uint16_t)(LANE_PROMISE_BIT | p->number << NUMBER_SHIFT | p->channel),
            .message_id = p->name,
            .upto = p->upto};
        if (--p->copies == 0)
            drop(promises, i);
        else
            i++;
    }
}

void promises_hear(struct promises *promises, const struct ack_grant *grant)
{
    const uint16_t number = grant->channel >> NUMBER_SHIFT & (NUMBERS - 1);

    if ((uint16_t)(number - promises->next) % NUMBERS >= NUMBERS / 2)
        return; /* heard before */
    promises->next = (uint16_t)((number + 1) % NUMBERS);
    add(promises, (struct promise){.name = grant->message_id,
                                   .upto = grant->upto,
                                   .channel = grant->channel & CHANNEL_MASK});
}
