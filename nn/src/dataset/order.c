/* SPDX-License-Identifier: MIT */
/*
 * The order of the samples of an epoch, without memory: any node knows which sample stands at any
 * position.
 *
 * DESIGN: a balanced Feistel network is a bijection of [0, 4^half) whatever its round function is.
 * We take the smallest one that covers [0, count) and walk: an image outside is fed in again until
 * it falls inside.  The walk follows a cycle of the larger bijection, so it ends, and the result
 * is a bijection of [0, count).  The domain is below four times count: fewer than four turns are
 * expected.
 */
#include "nn/internal/order.h"

#include "../base/sizes.h"

#include <assert.h>

enum {
    WALKS = 256,          /* that order_samples advances together */
    ORDER_DOMAIN = 0x6f72 /* keeps these counters apart from those of other uses of the seed */
};

static_assert(ORDER_ROUNDS % 2 == 0, "feistel_by_table takes two at a time");

/* Half the bits, rounded up, that numbers below count need. */
static unsigned half_bits(uint64_t count)
{
    unsigned bits = 0;

    while (bits < 64 && (count - 1) >> bits != 0)
        bits++;
    return (bits + 1) / 2;
}

static uint32_t round_bits(uint64_t seed, uint64_t epoch, unsigned round, uint32_t half)
{
    uint32_t words[4];
    uint64_t low = (uint64_t)ORDER_DOMAIN << 48 | (uint64_t)round << 32 | half;

    nn_philox(seed, low, epoch, words);
    return words[0];
}

static uint64_t feistel(uint64_t seed, uint64_t epoch, unsigned half, uint64_t value)
{
    uint32_t mask = (uint32_t)((UINT64_C(1) << half) - 1);
    uint32_t left = (uint32_t)(value >> half);
    uint32_t right = (uint32_t)value & mask;

    for (unsigned round = 0; round < ORDER_ROUNDS; round++) {
        uint32_t next = left ^ (round_bits(seed, epoch, round, right) & mask);

        left = right;
        right = next;
    }
    return (uint64_t)left << half | right;
}

uint64_t nn_order(uint64_t seed, uint64_t epoch, uint64_t count, uint64_t position)
{
    unsigned half;
    uint64_t value = position;

    assert(position < count);
    if (count == 1)
        return 0;
    half = half_bits(count);
    do
        value = feistel(seed, epoch, half, value);
    while (value >= count);
    return value;
}

void order_init(struct order *order, uint64_t seed, uint64_t count)
{
    order->seed = seed;
    order->count = count;
    order->has_table = false;
}

static void fill_table(struct order *order, uint64_t epoch, unsigned half)
{
    const uint32_t mask = (1u << half) - 1;

    for (unsigned round = 0; round < ORDER_ROUNDS; round++) {
        for (uint32_t right = 0; right <= mask; right++)
            order->table[round << half | right] =
                (uint16_t)(round_bits(order->seed, epoch, round, right) & mask);
    }
    order->epoch = epoch;
    order->has_table = true;
}

void order_prepare(struct order *order, uint64_t epoch)
{
    const unsigned half = half_bits(order->count);

    if (half <= ORDER_TABLE_BITS && (!order->has_table || order->epoch != epoch))
        fill_table(order, epoch, half);
}

static uint64_t feistel_by_table(const struct order *order, unsigned half, uint64_t value)
{
    const uint16_t *table = order->table;
    uint32_t left = (uint32_t)(value >> half);
    uint32_t right = (uint32_t)value & ((1u << half) - 1);

    for (unsigned round = 0; round < ORDER_ROUNDS; round += 2) {
        left ^= table[round << half | right];
        right ^= table[(round + 1) << half | left];
    }
    return (uint64_t)left << half | right;
}

/* Every walk takes a turn before any takes the next.  The lookups then overlap, and no branch
 * depends on where a walk ends. */
static void walk_together(const struct order *order, unsigned half, uint64_t position, size_t count,
                          uint64_t *ids)
{
    uint32_t unfinished[WALKS];

    for (uint32_t i = 0; i < count; i++) {
        ids[i] = position + i;
        unfinished[i] = i;
    }
    while (count > 0) {
        size_t outside = 0;

        for (size_t k = 0; k < count; k++) {
            const uint32_t i = unfinished[k];
            const uint64_t image = feistel_by_table(order, half, ids[i]);

            ids[i] = image;
            unfinished[outside] = i;
            outside += image >= order->count;
        }
        count = outside;
    }
}

void order_samples(struct order *order, uint64_t epoch, uint64_t position, size_t count,
                   uint64_t *ids)
{
    const unsigned half = half_bits(order->count);

    assert(position <= order->count);
    assert(count <= order->count - position);
    if (half > ORDER_TABLE_BITS) {
        for (size_t i = 0; i < count; i++)
            ids[i] = nn_order(order->seed, epoch, order->count, position + i);
        return;
    }
    order_prepare(order, epoch);
    for (size_t first = 0; first < count; first += WALKS)
        walk_together(order, half, position + first, size_min(count - first, WALKS), ids + first);
}
