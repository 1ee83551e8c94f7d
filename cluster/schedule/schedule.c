/* SPDX-License-Identifier: MIT */
#include <cluster/schedule/schedule.h>

#include <assert.h>

static uint64_t pieces(uint64_t whole, uint64_t piece)
{
    return whole / piece + (whole % piece != 0);
}

/* The idx-th piece of a whole that is cut into equal pieces, the last one short. */
static struct slice piece_of(uint64_t whole, uint32_t piece, uint64_t idx)
{
    uint64_t start = idx * piece;
    uint64_t rest;

    assert(start < whole);
    rest = whole - start;
    return (struct slice){.position = start, .count = rest < piece ? (uint32_t)rest : piece};
}

struct slice schedule_part(struct slice whole, uint32_t parts, uint32_t idx)
{
    uint32_t each = whole.count / parts;
    uint32_t longer = whole.count % parts;

    assert(idx < parts);
    return (struct slice){.position =
                              whole.position + (uint64_t)idx * each + (idx < longer ? idx : longer),
                          .count = each + (idx < longer)};
}

uint64_t schedule_epoch_batches(const struct schedule *schedule)
{
    assert(schedule->batch > 0);
    return schedule->drop_last ? schedule->samples / schedule->batch
                               : pieces(schedule->samples, schedule->batch);
}

uint64_t schedule_epoch_steps(const struct schedule *schedule)
{
    uint64_t batches = schedule_epoch_batches(schedule);

    return schedule->workers > 0 ? pieces(batches, schedule->sync_every) : batches;
}

uint64_t schedule_steps(const struct schedule *schedule)
{
    return schedule_epoch_steps(schedule) * schedule->epochs;
}

static struct slice round_of(const struct schedule *schedule, uint64_t idx)
{
    uint64_t used = schedule->drop_last ? schedule_epoch_batches(schedule) * schedule->batch
                                        : schedule->samples;
    uint64_t size = (uint64_t)schedule->sync_every * schedule->batch;

    assert(size <= UINT32_MAX);
    return piece_of(used, (uint32_t)size, idx);
}

struct schedule_step schedule_step(const struct schedule *schedule, uint64_t step)
{
    uint64_t steps = schedule_epoch_steps(schedule);
    struct schedule_step out;

    assert(step < schedule_steps(schedule));
    out.epoch = (uint32_t)(step / steps);
    out.last_of_epoch = step % steps == steps - 1;
    if (schedule->workers > 0) {
        out.slice = round_of(schedule, step % steps);
        out.leaves = schedule->workers < out.slice.count ? schedule->workers : out.slice.count;
    } else {
        out.slice = piece_of(schedule->samples, schedule->batch, step % steps);
        out.leaves = schedule_pieces(schedule, out.slice);
    }
    return out;
}

struct slice schedule_leaf(const struct schedule *schedule, uint64_t step, uint32_t leaf)
{
    struct schedule_step at = schedule_step(schedule, step);

    if (schedule->workers > 0)
        return schedule_part(at.slice, at.leaves, leaf);
    return schedule_piece(schedule, at.slice, leaf);
}

/* Of a full batch, or of the whole set if that is less. */
static uint32_t batch_max(const struct schedule *schedule)
{
    return schedule->batch < schedule->samples ? schedule->batch : (uint32_t)schedule->samples;
}

uint32_t schedule_leaves_max(const struct schedule *schedule)
{
    if (schedule->workers == 0)
        return schedule_pieces_max(schedule);
    return schedule->workers < schedule->samples ? schedule->workers : (uint32_t)schedule->samples;
}

uint32_t schedule_pieces(const struct schedule *schedule, struct slice batch)
{
    return (uint32_t)pieces(batch.count, schedule->leaf);
}

struct slice schedule_piece(const struct schedule *schedule, struct slice batch, uint32_t idx)
{
    struct slice out = piece_of(batch.count, schedule->leaf, idx);

    out.position += batch.position;
    return out;
}

uint32_t schedule_pieces_max(const struct schedule *schedule)
{
    return (uint32_t)pieces(schedule_gradient_max(schedule), schedule->leaf);
}

uint32_t schedule_gradient_max(const struct schedule *schedule)
{
    uint32_t batch = batch_max(schedule);

    return schedule->workers > 0 ? (uint32_t)pieces(batch, schedule->workers) : batch;
}

struct schedule_work schedule_work(const struct schedule *schedule, uint64_t round, uint32_t worker)
{
    struct schedule_step at = schedule_step(schedule, round);
    uint64_t in_epoch = round % schedule_epoch_steps(schedule);
    uint64_t batches = pieces(at.slice.count, schedule->batch);
    struct schedule_work work;

    assert(schedule->workers > 0);
    work.first =
        at.epoch * schedule_epoch_batches(schedule) + in_epoch * (uint64_t)schedule->sync_every;
    work.slice = schedule_part(at.slice, at.leaves, worker);
    /* In the last round of an epoch there may be fewer samples than that. */
    work.steps = batches < work.slice.count ? (uint32_t)batches : work.slice.count;
    return work;
}

struct slice schedule_local(const struct schedule_work *work, uint32_t idx)
{
    return schedule_part(work->slice, work->steps, idx);
}

uint64_t schedule_eval_leaves(uint64_t samples)
{
    return pieces(samples, SCHEDULE_EVAL_LEAF);
}

struct slice schedule_eval_leaf(uint64_t samples, uint32_t leaf)
{
    return piece_of(samples, SCHEDULE_EVAL_LEAF, leaf);
}

uint32_t schedule_leaf_max(const struct schedule *schedule, uint64_t test_samples)
{
    const uint32_t eval =
        test_samples < SCHEDULE_EVAL_LEAF ? (uint32_t)test_samples : SCHEDULE_EVAL_LEAF;

    return schedule->leaf > eval ? schedule->leaf : eval;
}
