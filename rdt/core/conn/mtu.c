/* SPDX-License-Identifier: MIT */

/* How large datagrams may be on the way to a peer. */

#include "mtu.h"

#include <assert.h>

/*
 * UDP payloads that networks have room for, over IPv4 and IPv6: tunnels, Ethernet, clouds and large
 * frames.  Between two of them nothing is looked for.
 */
static const uint16_t steps[] = {748,  1024, 1200, 1232, 1252, 1272,  1332,  1352, 1372, 1392,
                                 1402, 1412, 1422, 1432, 1444, 1452,  1464,  1472, 2020, 4068,
                                 8152, 8868, 8952, 8972, 9172, 16356, 32740, 65488};

enum {
    STEPS = sizeof steps / sizeof steps[0],
};

static const uint64_t wait_first_ns = 10000000000; /* between two searches */
static const uint64_t wait_last_ns = 640000000000;

static uint32_t least(uint32_t a, uint32_t b)
{
    return a < b ? a : b;
}

void mtu_init(struct mtu *mtu, const struct mtu_config *config)
{
    assert(config->most >= MTU_LEAST);
    *mtu = (struct mtu){
        .size = config->is_fixed ? config->most : least(config->first, config->most),
        .most = config->most,
        .is_fixed = config->is_fixed,
        .wait_ns = wait_first_ns,
    };
    assert(mtu->size >= MTU_LEAST);
}

void mtu_limit(struct mtu *mtu, uint32_t most)
{
    mtu->most = least(mtu->most, most);
    mtu->size = least(mtu->size, most);
}

void mtu_begin_at(struct mtu *mtu, uint32_t size)
{
    if (!mtu->is_fixed && size >= MTU_LEAST)
        mtu->size = least(mtu->size, size);
}

/* ---------- up ---------- */

static void search_from(struct mtu *mtu, uint32_t top, bool is_fresh)
{
    mtu->is_searching = true;
    mtu->top = top;
    mtu->is_top_fresh = is_fresh;
    mtu->tries = 0;
}

/* The next size to try; 0: there is none between what passes and what does not. */
static uint32_t choose(const struct mtu *mtu)
{
    unsigned low = 0;
    unsigned high = STEPS;

    if (mtu->is_top_fresh && mtu->top > mtu->size)
        return mtu->top;
    while (low < STEPS && steps[low] <= mtu->size)
        low++;
    while (high > low && steps[high - 1] > mtu->top)
        high--;
    return low < high ? steps[low + (high - low) / 2] : 0;
}

static void give_up_candidate(struct mtu *mtu)
{
    mtu->top = mtu->candidate - 1;
    mtu->is_top_fresh = false;
    mtu->tries = 0;
}

uint32_t mtu_next_probe(struct mtu *mtu, uint64_t now_ns, uint64_t wait_ns)
{
    if (mtu->is_fixed || mtu->size >= mtu->most) {
        mtu->is_searching = false;
        return 0;
    }
    if (!mtu->is_searching) {
        if (now_ns < mtu->again_ns)
            return 0;
        search_from(mtu, mtu->most, true);
    }
    if (mtu->tries > 0) {
        if (now_ns < mtu->probed_ns + (wait_ns << (mtu->tries - 1)))
            return 0;
        if (mtu->tries == MTU_TRIES)
            give_up_candidate(mtu);
    }
    if (mtu->tries == 0)
        mtu->candidate = choose(mtu);
    if (mtu->candidate > 0)
        return mtu->candidate;
    mtu->is_searching = false;
    mtu->again_ns = now_ns + mtu->wait_ns;
    if (mtu->wait_ns < wait_last_ns)
        mtu->wait_ns *= 2;
    return 0;
}

void mtu_postpone(struct mtu *mtu)
{
    if (mtu->is_searching && mtu->tries == 0)
        give_up_candidate(mtu);
}

void mtu_on_probe_sent(struct mtu *mtu, uint64_t seq, uint64_t now_ns)
{
    assert(mtu->tries < MTU_TRIES);
    mtu->seqs[mtu->tries++] = seq;
    mtu->probed_ns = now_ns;
}

void mtu_on_probe_range(struct mtu *mtu, uint64_t first, uint64_t last)
{
    for (uint32_t i = 0; i < mtu->tries; i++) {
        if (mtu->seqs[i] < first || mtu->seqs[i] > last)
            continue;
        mtu->size = mtu->candidate;
        mtu->tries = 0;
        mtu->bursts = 0;
        return;
    }
}

/* ---------- down ---------- */

uint32_t mtu_floor(const struct mtu *mtu)
{
    return mtu->size > MTU_BASE ? MTU_BASE : MTU_LEAST;
}

uint32_t mtu_careful(const struct mtu *mtu, uint32_t timeouts)
{
    if (mtu->is_fixed || (timeouts < 2 && mtu->bursts == 0))
        return mtu->size;
    return timeouts > 2 ? MTU_LEAST : mtu_floor(mtu);
}

static void fall_to(struct mtu *mtu, uint32_t size, uint32_t top)
{
    mtu->size = size;
    mtu->bursts = 0;
    mtu->wait_ns = wait_first_ns; /* if it was chance after all, that is soon found */
    search_from(mtu, top, false);
}

bool mtu_on_lost(struct mtu *mtu, uint64_t seq, uint32_t bytes, uint64_t next_seq)
{
    /* Larger than `size` are those that left before it was found too large. */
    if (mtu->is_fixed || bytes <= mtu_floor(mtu) || bytes > mtu->size)
        return false;
    if (seq >= mtu->burst_end) {
        if (mtu->bursts == 0) {
            mtu->suspects = 0;
            mtu->earlier_size = UINT32_MAX;
        } else {
            mtu->earlier_size = least(mtu->earlier_size, mtu->burst_size);
        }
        mtu->bursts++;
        mtu->burst_end = next_seq;
        mtu->burst_size = 0;
    } else if (mtu->bursts == 0) {
        return false; /* the rest of a burst that has been explained */
    }
    if (bytes > mtu->burst_size)
        mtu->burst_size = bytes;
    mtu->suspect_size = least(mtu->earlier_size, mtu->burst_size);
    if (++mtu->suspects < MTU_SUSPECTS || mtu->bursts < MTU_BURSTS)
        return false;
    fall_to(mtu, mtu_floor(mtu), mtu->size - 1);
    return true;
}

void mtu_on_route(struct mtu *mtu, uint32_t bytes)
{
    if (mtu->is_fixed || bytes >= mtu->most)
        return;
    if (bytes < MTU_LEAST)
        bytes = MTU_LEAST;
    if (bytes < mtu->size)
        fall_to(mtu, bytes, bytes);
    else if (mtu->is_searching && bytes < mtu->top)
        search_from(mtu, bytes, true);
}

void mtu_on_moved(struct mtu *mtu)
{
    if (mtu->is_fixed)
        return;
    fall_to(mtu, least(mtu->size, MTU_BASE), mtu->most);
    mtu->is_top_fresh = true;
}
