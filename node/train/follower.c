/* SPDX-License-Identifier: MIT */
/*
 * DESIGN: a worker's residual and optimizer state change with every gradient, so no log brings a
 * copy up to date.  The follower instead computes the workers that it is to take over, alongside
 * their owners.  The plan wants it because it needs less time for them than the group does for a
 * step, so it gains on the group.  Only the residuals of their slices of the total depend on other
 * workers; those come last, while the group waits.
 */
#include <node/train/follower.h>

#include <stdlib.h>
#include <string.h>

struct follower_record {
    struct follower_record *next;
    struct message head;
    uint32_t untaken; /* of its pieces */
    size_t len, filled;
    uint8_t bytes[];
};

void follower_start(struct follower *follower, struct span workers)
{
    const struct strategy_settings *settings = &follower->executor->engine->welcome.strategy;
    const bool has_fixed_workers = !strategy_is_adaptive(settings) && !strategy_is_plain(settings);

    assert(!follower->first);
    *follower =
        (struct follower){.executor = follower->executor,
                          .is_active = span_contains(
                              (struct span){0, has_fixed_workers ? settings->workers : 0}, workers),
                          .workers = workers,
                          .lacks_run = follower->lacks_run,
                          .lacks_slices = follower->lacks_slices};
    /* The ranks wait for this, or their pieces could overtake the HALT. */
    if (follower->is_active)
        uplink_send(follower->executor->uplink, (struct message){.kind = MSG_TAKEN});
}

static void drop_first(struct follower *follower)
{
    struct follower_record *record = follower->first;

    follower->first = record->next;
    free(record);
}

void follower_stop(struct follower *follower)
{
    if (follower->is_active)
        executor_halt(follower->executor);
    follower_close(follower);
}

void follower_close(struct follower *follower)
{
    while (follower->first)
        drop_first(follower);
    follower->is_active = false;
}

/* Of its workers; zeros if it has none. */
static struct worker_layout layout_of(const struct follower *follower)
{
    const struct engine *engine = follower->executor->engine;

    if (follower->workers.count == 0)
        return (struct worker_layout){.floats = 0};
    return engine_worker_layout(engine, engine->welcome.strategy.workers);
}

/* The record that the piece continues or starts.  NULL: it is too long. */
static struct follower_record *record_for(struct follower *follower, const struct input *piece)
{
    /* An encoded total may carry each value twice. */
    const size_t floats = 2 * follower->executor->engine->parameters + layout_of(follower).floats;

    if (piece->head.piece.remaining_bytes > floats * sizeof(float) + TRAINING_BODY_MAX)
        return NULL;
    if (follower->first && follower->last->filled < follower->last->len)
        return follower->last;
    const size_t len = piece->body_len + (size_t)piece->head.piece.remaining_bytes;
    struct follower_record *record = malloc(sizeof *record + len);

    if (!record)
        return NULL;
    *record = (struct follower_record){.head = piece->head, .len = len};
    *(follower->first ? &follower->last->next : &follower->first) = record;
    follower->last = record;
    return record;
}

void follower_on_piece(struct follower *follower, const struct input *input)
{
    const bool is_welcome =
        follower->is_active && input->body_len > 0 && follower->untaken < TRAINING_PIECES_MAX;
    struct follower_record *record = is_welcome ? record_for(follower, input) : NULL;

    if (!record ||
        input->body_len + input->head.piece.remaining_bytes != record->len - record->filled) {
        follower_stop(follower);
        return;
    }
    memcpy(record->bytes + record->filled, input->body, input->body_len);
    record->filled += input->body_len;
    record->untaken++;
    follower->untaken++;
}

/* ---------- records: these return false for one that does not continue the feed ---------- */

static bool copy_floats(const struct follower_record *record, float *to, size_t floats)
{
    if (record->len != floats * sizeof *to)
        return false;
    memcpy(to, record->bytes, record->len);
    return true;
}

static bool is_next_worker(const struct follower *follower, const struct follower_record *record,
                           uint32_t taken)
{
    return taken < follower->workers.count &&
           record->head.piece.worker == follower->workers.first + taken;
}

static bool take_worker(struct follower *follower, const struct follower_record *record)
{
    struct engine *engine = follower->executor->engine;

    if (!is_next_worker(follower, record, follower->worker_count))
        return false;
    engine->has_state = false;
    if (follower->worker_count++ == 0 &&
        !engine_open_workers(engine, follower->workers, engine->welcome.strategy.workers))
        return false;
    return copy_floats(record, worker_set_state(&engine->workers, record->head.piece.worker),
                       engine->workers.worker_floats);
}

static bool take_vector(struct follower *follower, const struct follower_record *record)
{
    struct engine *engine = follower->executor->engine;
    const size_t first = follower->vectors * engine->parameters;

    if (follower->run_end > 0 || record->head.piece.vector != follower->vectors ||
        first == engine->state_floats)
        return false;
    engine->has_state = false;
    follower->vectors++;
    if (record->len != engine->parameters * sizeof(float))
        return false;
    replica_store(engine->replica, (struct vector_range){first, engine->parameters}, record->bytes);
    return true;
}

/* The donor leaves out the vectors that the first RUN makes obsolete, so the state is whole only
 * after that. */
static bool adopt_state(struct follower *follower, const struct message *head)
{
    struct engine *engine = follower->executor->engine;

    if (follower->vectors == 0 || follower->worker_count < follower->workers.count ||
        head->run.step > schedule_steps(&engine->schedule))
        return false;
    if (follower->workers.count == 0)
        engine_drop_workers(engine);
    engine_set_state(engine, head->run.step, head->run.weights_hash, &(struct scores){.stale = 0});
    follower->lacks_run = true;
    return true;
}

static bool take_run(struct follower *follower, const struct follower_record *record)
{
    struct engine *engine = follower->executor->engine;
    const struct input run = {.head = record->head, .body = record->bytes, .body_len = record->len};

    if (follower->run_end == 0 && !adopt_state(follower, &run.head))
        return false;
    if (engine_report(engine, engine->step)->hash != run.head.run.weights_hash ||
        !executor_follow(follower->executor, &run, follower->workers))
        return false;
    follower->run_end = run.head.run.step + run.head.run.step_count;
    follower->slices = 0;
    follower->lacks_slices = layout_of(follower).total_residual > 0;
    return true;
}

static bool take_slice(struct follower *follower, const struct follower_record *record)
{
    const struct worker_set *workers = &follower->executor->engine->workers;
    const struct worker_layout layout = layout_of(follower);

    if (follower->run_end == 0 || !is_next_worker(follower, record, follower->slices) ||
        !copy_floats(record, worker_set_state(workers, record->head.piece.worker) + layout.residual,
                     layout.total_residual))
        return false;
    follower->lacks_slices = ++follower->slices < follower->workers.count;
    return true;
}

static bool take_total(const struct follower *follower, const struct follower_record *record)
{
    if (follower->run_end == 0 || !follower->executor->exchange)
        return false;
    executor_on_total(follower->executor, record->bytes, record->len);
    return true;
}

static bool take(struct follower *follower, const struct follower_record *record)
{
    switch (record->head.piece.record) {
    case PIECE_WORKER:
        return take_worker(follower, record);
    case PIECE_VECTOR:
        return take_vector(follower, record);
    case PIECE_RUN:
        return take_run(follower, record);
    case PIECE_TOTAL:
        return take_total(follower, record);
    case PIECE_SLICE:
        return take_slice(follower, record);
    default:
        return false;
    }
}

/* ---------- progress ---------- */

static bool is_idle(const struct follower *follower)
{
    return !follower->executor->exchange && follower->executor->uplink->jobs == 0;
}

static bool is_due(const struct follower *follower, const struct follower_record *record)
{
    const struct exchange *exchange = follower->executor->exchange;

    if (!record || record->filled < record->len)
        return false;
    return is_idle(follower) ||
           (record->head.piece.record == PIECE_TOTAL && exchange && exchange->awaits_total);
}

/* The end of a RUN counts only when it is in the replica.  0: it has no state yet. */
static uint64_t step_reached(const struct follower *follower)
{
    const struct exchange *exchange = follower->executor->exchange;

    if (follower->run_end == 0 || !exchange)
        return follower->run_end;
    const uint64_t step = exchange->config.step + exchange->reached;

    return step < follower->run_end ? step : follower->run_end - 1;
}

/* The pieces of the first record count as taken, so that one whole record can arrive in advance. */
static void report(struct follower *follower)
{
    const struct message head = {
        .kind = MSG_TAKEN,
        .taken = {.piece_count = follower->first ? follower->first->untaken : 0,
                  .step = step_reached(follower)}};

    if (head.taken.piece_count == 0 && head.taken.step == follower->reported)
        return;
    uplink_send(follower->executor->uplink, head);
    follower->reported = head.taken.step;
    follower->untaken -= head.taken.piece_count;
    if (follower->first)
        follower->first->untaken = 0;
}

static void give_up_incomplete_state(struct follower *follower)
{
    struct engine *engine = follower->executor->engine;

    engine->has_state &= !follower->lacks_run;
    if (follower->lacks_slices)
        engine_drop_workers(engine);
    follower->lacks_run = follower->lacks_slices = false;
}

bool follower_advance(struct follower *follower)
{
    if (follower->is_active && follower->run_end > 0 && is_idle(follower)) {
        if (engine_holds(follower->executor->engine, follower->run_end))
            follower->lacks_run = false;
        else
            follower_stop(follower);
    }
    if (!follower->is_active) {
        if (is_idle(follower))
            give_up_incomplete_state(follower);
        return false;
    }
    report(follower);
    if (!is_due(follower, follower->first))
        return false;
    if (take(follower, follower->first))
        drop_first(follower);
    else
        follower_stop(follower);
    return true;
}
