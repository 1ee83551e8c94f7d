/* SPDX-License-Identifier: MIT */
#include "sweep.h"

#include "contribution.h"

bool sweep_begin(struct sweep *sweep, enum sweep_kind kind, const struct rounds *rounds)
{
    const struct buckets *buckets = rounds->buckets;
    const size_t floats = buckets->tensors ? buckets->largest : buckets->floats;

    assert(sweep->kind == SWEEP_NONE);
    assert(!rounds->is_stale || rounds->unsent == 0);
    if (!sweep->weights && !(sweep->weights = block_new(floats * sizeof(float))))
        return false;
    sweep->kind = kind;
    sweep->gets = kind != SWEEP_MERGE || rounds->unsent > 0;
    sweep->sets &= kind == SWEEP_MERGE;
    sweep->stage = sweep->gets ? SWEEP_GET : SWEEP_WORK;
    sweep->bucket = sweep->hash = 0;
    sweep->is_finite = true;
    return true;
}

void sweep_fini(struct sweep *sweep)
{
    block_release(sweep->weights);
    *sweep = (struct sweep){.kind = SWEEP_NONE};
}

/* Of the buckets of the current stage. */
static size_t end_of_stage(const struct sweep *sweep, const struct buckets *buckets)
{
    return buckets->tensors ? sweep->bucket + 1 : buckets->count;
}

static void go_on(struct sweep *sweep, const struct buckets *buckets)
{
    sweep->bucket = end_of_stage(sweep, buckets);
    sweep->stage = sweep->gets ? SWEEP_GET : SWEEP_WORK;
    if (sweep->bucket == buckets->count)
        sweep->kind = SWEEP_NONE;
}

bool sweep_describe(struct sweep *sweep, const struct rounds *rounds, struct gradwire_task *task)
{
    const struct buckets *buckets = rounds->buckets;

    assert(sweep->kind != SWEEP_NONE);
    if (sweep->stage == SWEEP_WORK)
        return false;
    task->kind = sweep->stage == SWEEP_GET ? GRADWIRE_TASK_GET_WEIGHTS : GRADWIRE_TASK_SET_WEIGHTS;
    task->vector = block_floats(sweep->weights, 0);
    task->first = buckets->list[sweep->bucket].first;
    task->floats = buckets->list[end_of_stage(sweep, buckets)].first - task->first;
    if (sweep->stage == SWEEP_GET)
        sweep->stage = SWEEP_WORK;
    else
        go_on(sweep, buckets);
    task->more_follow = buckets->tensors && sweep->kind != SWEEP_NONE;
    return true;
}

static void work_on_bucket(struct sweep *sweep, struct rounds *rounds, size_t idx, float *weights)
{
    const struct bucket *bucket = &rounds->buckets->list[idx];

    if (sweep->gets)
        buckets_clear_gaps(rounds->buckets, idx, weights);
    switch (sweep->kind) {
    case SWEEP_START:
    case SWEEP_RESTART:
        rounds_start_bucket(rounds, idx, weights, sweep->kind == SWEEP_RESTART);
        sweep->hash =
            hash_mix(sweep->hash,
                     floats_hash(block_floats(rounds->agreed, 0) + bucket->first, bucket->count));
        break;
    case SWEEP_MERGE:
        sweep->is_finite &= rounds_merge_bucket(rounds, &sweep->merge, idx,
                                                sweep->gets || sweep->sets ? weights : NULL);
        break;
    case SWEEP_CHECK:
        sweep->is_finite &= floats_are_finite(weights, bucket->count);
        break;
    case SWEEP_NONE:
        break;
    }
}

enum sweep_kind sweep_work(struct sweep *sweep, struct rounds *rounds)
{
    const struct buckets *buckets = rounds->buckets;
    const size_t end = end_of_stage(sweep, buckets), first = buckets->list[sweep->bucket].first;
    const enum sweep_kind completed = end == buckets->count ? sweep->kind : SWEEP_NONE;

    assert(sweep->stage == SWEEP_WORK);
    for (size_t idx = sweep->bucket; idx < end; idx++) {
        work_on_bucket(sweep, rounds, idx,
                       block_floats(sweep->weights, 0) + (buckets->list[idx].first - first));
    }
    if (completed == SWEEP_MERGE) {
        rounds_end_merge(rounds, &sweep->merge);
        rounds->is_stale = !sweep->sets && (rounds->is_stale || sweep->merge.total);
    } else if (completed == SWEEP_START || completed == SWEEP_RESTART) {
        rounds_discard(rounds);
        rounds->is_stale = false;
    }
    if (sweep->sets)
        sweep->stage = SWEEP_SET;
    else
        go_on(sweep, buckets);
    return completed;
}

bool sweep_has_untouched_total(const struct sweep *sweep)
{
    return sweep->kind == SWEEP_MERGE && sweep->merge.total && sweep->bucket == 0 &&
           sweep->stage != SWEEP_SET;
}
