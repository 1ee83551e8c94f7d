/* SPDX-License-Identifier: MIT */
#include "common.h"
#include "hash_jobs.h"

enum { PAIRS = HASH_LANES / 2, CHUNK_FLOATS = HASH_CHUNK_BLOCKS * HASH_SUM_FLOATS, AT_ONCE = 16 };

INLINE GLOBAL const struct hash_constants *constants_of(GLOBAL const float *memory,
                                                        const struct hash_job job)
{
    return (GLOBAL const struct hash_constants *)(GLOBAL const void *)(memory + job.constants);
}

INLINE GLOBAL struct hash_result *results_of(GLOBAL float *memory, const struct hash_job job)
{
    return (GLOBAL struct hash_result *)(GLOBAL void *)(memory + job.result);
}

/* A thread sums two neighbouring lanes of a block, since each also takes the other's input. */
KERNEL(hash_blocks, hash_job, HASH_THREADS, 2)
{
    const uint32_t idx = BLOCK_X * HASH_THREADS + THREAD, block = idx / PAIRS,
                   lane = idx % PAIRS * 2;
    const uint32_t tail = least(job.count, HASH_BLOCK_FLOATS);
    uint64_t sums[2] = {0, 0};

    if (idx < tail)
        results_of(memory, job)->tail[idx] = memory[job.weights + job.count - tail + idx];
    if (block >= job.blocks)
        return;
    EACH_INDEX (stripe, HASH_STRIPES) {
        const uint32_t offset = block * HASH_BLOCK_FLOATS + stripe * HASH_SUM_FLOATS + 2 * lane;
        float words[4];

        load4(words, memory + (job.weights + offset));
        EACH_INDEX (k, 2) {
            const uint64_t value =
                (uint64_t)bits_of(words[2 * k + 1]) << 32 | bits_of(words[2 * k]);
            const uint64_t keyed = value ^ constants_of(memory, job)->secret[stripe + lane + k];

            sums[k] += (keyed & 0xffffffffu) * (keyed >> 32);
            sums[1 - k] += value;
        }
    }
    EACH_INDEX (k, 2)
        ((GLOBAL uint64_t *)(GLOBAL void *)(memory + job.sums))[2 * idx + k] = sums[k];
}

INLINE void fetch_chunk(SHARED float *shared, GLOBAL const float *memory, const struct hash_job job,
                        uint32_t chunk)
{
    const uint32_t floats = job.blocks * HASH_SUM_FLOATS;

    EACH_INDEX (k, CHUNK_FLOATS / 4 / HASH_THREADS) {
        const uint32_t within = (k * HASH_THREADS + THREAD) * 4, at = chunk * CHUNK_FLOATS + within;

        if (at < floats) {
            copy_floats_async(shared + chunk % 2 * CHUNK_FLOATS + within,
                              memory + (job.sums + BLOCK_X * floats + at), 4, true);
        }
    }
    COPIES_COMMIT();
}

INLINE uint64_t scramble(uint64_t lane, uint64_t key)
{
    return (lane ^ lane >> 47 ^ key) * 0x9e3779b1u;
}

/* The chain is serial, so the other threads only keep it supplied. */
KERNEL(hash_chain, hash_job, HASH_THREADS, 1)
{
    const uint64_t key = constants_of(memory, job)->secret[HASH_STRIPES + THREAD % HASH_LANES];
    uint64_t lane = constants_of(memory, job)->start[THREAD % HASH_LANES];

    fetch_chunk(shared, memory, job, 0);
    for (uint32_t chunk = 0; chunk * HASH_CHUNK_BLOCKS < job.blocks; chunk++) {
        const uint32_t left = job.blocks - chunk * HASH_CHUNK_BLOCKS;
        const uint32_t count = THREAD < HASH_LANES ? least(left, HASH_CHUNK_BLOCKS) : 0;
        SHARED const uint64_t *sums =
            (SHARED const uint64_t *)(SHARED const void *)(shared + chunk % 2 * CHUNK_FLOATS);
        uint32_t block = 0;

        COPIES_WAIT(0);
        BARRIER();
        fetch_chunk(shared, memory, job, chunk + 1);
        for (; block + AT_ONCE <= count; block += AT_ONCE) {
            EACH_INDEX (k, AT_ONCE)
                lane = scramble(lane + sums[(block + k) * HASH_LANES + THREAD], key);
        }
        for (; block < count; block++)
            lane = scramble(lane + sums[block * HASH_LANES + THREAD], key);
    }
    if (THREAD < HASH_LANES)
        results_of(memory, job)[BLOCK_X].lanes[THREAD] = lane;
}
