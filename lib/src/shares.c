/* SPDX-License-Identifier: MIT */
#include "shares.h"

#include <assert.h>

enum {
    WEIGHT_MAX = 1024,                 /* of the fastest stripe */
    WEIGHT_EQUAL = WEIGHT_MAX * 4 / 5, /* a smaller difference is taken for noise */
    WEIGHT_USEFUL = WEIGHT_MAX / 32,
    RATE_FRACTION_BITS = 24,
    HISTORY_DECAY = 4 /* each update forgets one part in so many */
};

void shares_init(struct shares *shares, uint32_t count)
{
    assert(count <= GRADWIRE_IO_THREADS_MAX);
    *shares = (struct shares){.count = count};
    for (uint32_t i = 0; i < count; i++)
        shares->weights[i] = WEIGHT_MAX;
}

static uint64_t rate_of(const struct work *work)
{
    assert(work->taken_us > 0);
    return (work->len_kib << RATE_FRACTION_BITS) / work->taken_us;
}

static uint32_t weight_of(uint64_t rate, uint64_t highest_rate)
{
    const uint64_t weight = rate / (highest_rate / WEIGHT_MAX + 1);

    if (weight >= WEIGHT_EQUAL || rate == highest_rate)
        return WEIGHT_MAX;
    return weight > 0 ? (uint32_t)weight : 1;
}

void shares_update(struct shares *shares, const struct work *latest)
{
    uint64_t highest_rate = 0;

    for (uint32_t i = 0; i < shares->count; i++) {
        struct work *history = &shares->history[i];

        if (latest[i].taken_us > 0) {
            history->len_kib += latest[i].len_kib - history->len_kib / HISTORY_DECAY;
            history->taken_us += latest[i].taken_us - history->taken_us / HISTORY_DECAY;
        }
        if (history->taken_us > 0 && rate_of(history) > highest_rate)
            highest_rate = rate_of(history);
    }
    for (uint32_t i = 0; i < shares->count; i++)
        if (shares->history[i].taken_us > 0)
            shares->weights[i] = weight_of(rate_of(&shares->history[i]), highest_rate);
}

void shares_omit_slow(struct shares *shares)
{
    for (uint32_t i = 0; i < shares->count; i++)
        if (shares->weights[i] < WEIGHT_USEFUL)
            shares->weights[i] = 0;
}

size_t shares_border(const struct shares *shares, uint32_t ranges_count, uint32_t idx, size_t count)
{
    uint64_t before = 0, total = 0;

    assert(ranges_count <= shares->count);
    for (uint32_t i = 0; i < ranges_count; i++) {
        before += i < idx ? shares->weights[i] : 0;
        total += shares->weights[i];
    }
    if (total == 0) /* The first stripe has a part of every call, so it takes the whole. */
        return idx == 0 ? 0 : count;
    return (size_t)(count * before / total);
}
