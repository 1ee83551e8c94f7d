/* SPDX-License-Identifier: MIT */
#include <train/segment/steps.h>

#include <math.h>
#include <stdlib.h>

enum { CACHE_LINE = 64 };

void steps_end(struct segment *segment, enum segment_outcome outcome)
{
    if (segment->outcome == SEGMENT_RUNNING)
        segment->outcome = outcome;
}

void *steps_zeros(struct segment *segment, size_t len)
{
    uint8_t *block = calloc(len + CACHE_LINE, 1);

    assert(segment->blocks_count < SEGMENT_BLOCKS_MAX);
    if (!block) {
        steps_end(segment, SEGMENT_NO_MEMORY);
        return NULL;
    }
    segment->blocks[segment->blocks_count++] = block;
    return block + CACHE_LINE - (uintptr_t)block % CACHE_LINE;
}

struct slice steps_slice(const struct segment_config *config, uint32_t first, uint32_t end)
{
    const struct schedule *schedule = &leaves_config(config->leaves)->schedule;
    const uint64_t position = schedule_step(schedule, config->step + first).slice.position;
    const struct slice last = schedule_step(schedule, config->step + end - 1).slice;

    return (struct slice){position, (uint32_t)(last.position + last.count - position)};
}

uint32_t steps_rank_of(const struct segment *segment, uint32_t worker)
{
    uint32_t rank = 0;

    while (segment->config.cuts[rank + 1] <= worker)
        rank++;
    return rank;
}

float *steps_worker_state(const struct segment *segment, uint32_t worker)
{
    return segment->workers.floats +
           (worker - segment->workers.span.first) * segment->layout.floats;
}

double steps_gradient(struct segment *segment, uint32_t worker, struct leaves_work work, float *out)
{
    struct leaves *leaves = segment->config.leaves;
    struct leaves_sum sum;

    work.epoch = segment->epoch;
    work.span = (struct span){0, schedule_pieces(&segment->run->schedule, work.batch)};
    if (leaves_reserve(leaves, &work) < 0) {
        steps_end(segment, SEGMENT_NO_MEMORY);
        return 0;
    }
    leaves_begin(leaves, &work, &out);
    leaves_advance(leaves, 0, &sum);
    segment->samples += work.batch.count;
    segment->ready -= work.batch.count;
    if (!sum.finite || !isfinite(sum.loss)) {
        segment->bad = sum.bad >> 32 << 32 | worker;
        steps_end(segment, SEGMENT_BAD_GRADIENT);
    }
    return sum.loss;
}

uint64_t steps_weights_hash(const struct segment *segment)
{
    return nn_hash64(segment->state, segment->parameters * sizeof(float));
}
