/* SPDX-License-Identifier: MIT */
/* The names of the constants and of the steps are those of xxHash's specification. */
#include "weights_hash.h"

#include "../base/hash.h"
#include "../base/sizes.h"

#include <string.h>

enum {
    STRIPE_LEN = HASH_LANES * sizeof(uint64_t),
    BLOCK_LEN = HASH_BLOCK_FLOATS * sizeof(float),
    LAST_STRIPE_SECRET = HASH_SECRET_WORDS * sizeof(uint64_t) - STRIPE_LEN - 7, /* offsets */
    MERGE_SECRET = 11
};

static const uint64_t prime64_1 = UINT64_C(0x9e3779b185ebca87);
static const uint64_t prime_mx1 = UINT64_C(0x165667919e3779f9);

struct hash_constants weights_hash_constants(void)
{
    struct hash_constants constants = {
        .start = {0xc2b2ae3d, prime64_1, UINT64_C(0xc2b2ae3d27d4eb4f), UINT64_C(0x165667b19e3779f9),
                  UINT64_C(0x85ebca77c2b2ae63), 0x85ebca77, UINT64_C(0x27d4eb2f165667c5),
                  0x9e3779b1}};

    static_assert(sizeof constants.secret == HASH_SECRET_LEN, "it has the whole secret");
    hash_default_secret(constants.secret);
    return constants;
}

static uint64_t blocks_of(uint64_t parameters)
{
    return (parameters - 1) / HASH_BLOCK_FLOATS;
}

uint64_t weights_hash_floats(uint64_t parameters)
{
    return blocks_of(parameters) * HASH_SUM_FLOATS;
}

static struct hash_job job_of(struct recorder *recorder, const struct weights_hash *hash)
{
    return (struct hash_job){.constants = recorder_reads(recorder, hash->constants),
                             .count = (uint32_t)hash->weights.count,
                             .blocks = (uint32_t)blocks_of(hash->weights.count)};
}

void weights_hash_record_step(struct recorder *recorder, const struct weights_hash *hash,
                              uint32_t step)
{
    const uint64_t sums = hash->sums.count / hash->steps,
                   result = hash->results.count / hash->steps;
    struct hash_job job = job_of(recorder, hash);
    const size_t blocks = div_ceil((size_t)job.blocks * HASH_LANES / 2, HASH_THREADS);

    static_assert((int)HASH_THREADS >= (int)HASH_BLOCK_FLOATS, "one block copies the tail");
    job.weights = recorder_reads(recorder, hash->weights);
    job.sums = recorder_writes(recorder, region_part(hash->sums, step * sums, sums));
    job.result = recorder_writes(recorder, region_part(hash->results, step * result, result));
    recorder_launch(recorder, "hash_blocks", (struct grid){{blocks}, HASH_THREADS, 0}, &job,
                    sizeof job);
}

void weights_hash_record_end(struct recorder *recorder, const struct weights_hash *hash)
{
    struct hash_job job = job_of(recorder, hash);

    job.sums = recorder_reads(recorder, hash->sums);
    job.result = recorder_writes(recorder, hash->results);
    recorder_launch(recorder, "hash_chain",
                    (struct grid){{hash->steps}, HASH_THREADS, HASH_CHAIN_SHARED}, &job,
                    sizeof job);
}

static uint64_t word_at(const uint8_t *bytes, size_t idx)
{
    uint64_t word;

    memcpy(&word, bytes + idx * sizeof word, sizeof word);
    return word;
}

static void accumulate(uint64_t lanes[HASH_LANES], const uint8_t *stripe, const uint8_t *secret)
{
    for (size_t i = 0; i < HASH_LANES; i++) {
        const uint64_t value = word_at(stripe, i), keyed = value ^ word_at(secret, i);

        lanes[i ^ 1] += value;
        lanes[i] += (keyed & UINT32_MAX) * (keyed >> 32);
    }
}

static uint64_t merge(const uint64_t lanes[HASH_LANES], const uint8_t *secret, size_t len)
{
    __extension__ typedef unsigned __int128 wide;
    uint64_t hash = len * prime64_1;

    for (size_t i = 0; i < HASH_LANES; i += 2) {
        const wide product =
            (wide)(lanes[i] ^ word_at(secret, i)) * (lanes[i + 1] ^ word_at(secret, i + 1));

        hash += (uint64_t)product ^ (uint64_t)(product >> 64);
    }
    hash = (hash ^ hash >> 37) * prime_mx1;
    return hash ^ hash >> 32;
}

uint64_t weights_hash_finish(const struct hash_constants *constants,
                             const struct hash_result *result, size_t parameters)
{
    const size_t len = parameters * sizeof(float), rest = len - blocks_of(parameters) * BLOCK_LEN;
    const uint8_t *secret = (const uint8_t *)constants->secret;
    const uint8_t *end = (const uint8_t *)result->tail + BLOCK_LEN;
    uint64_t lanes[HASH_LANES];

    if (len <= BLOCK_LEN)
        return nn_hash64(result->tail, len);
    memcpy(lanes, result->lanes, sizeof lanes);
    for (size_t stripe = 0; (stripe + 1) * STRIPE_LEN < rest; stripe++)
        accumulate(lanes, end - rest + stripe * STRIPE_LEN, secret + stripe * sizeof(uint64_t));
    accumulate(lanes, end - STRIPE_LEN, secret + LAST_STRIPE_SECRET);
    return merge(lanes, secret + MERGE_SECRET, len);
}
