/* SPDX-License-Identifier: MIT */
#include "trainer.h"

#include "local_steps.h"
#include "task.h"

#include <cluster/util/text.h>

#include <inttypes.h>
#include <math.h>

enum {
    PROGRESS_VERSION = 1,
    HASH_EVERY = 32, /* synchronous exchanges */
    WARM_UP_TASKS = 2,
    SLOW_FACTOR = 3
};

/* Valid ones, for a contribution that opens no pass. */
static const struct pass_settings no_settings = {
    .samples = 1, .epochs = 1, .batch = 1, .micro_batch = 1};

static void wire_checkpoint(struct wire_cursor *c, uint64_t *applied, uint64_t *own_used,
                            struct progress *progress)
{
    uint32_t version = PROGRESS_VERSION;

    wire_u32(c, &version);
    wire_u64(c, applied);
    wire_u64(c, own_used);
    wire_progress(c, progress);
    wire_check(c, version == PROGRESS_VERSION && !progress->is_local && *applied < UINT64_MAX / 2);
}

bool trainer_init(struct trainer *t, struct participant *participant,
                  const struct elastic_model *model, uint64_t instance, uint64_t state_hash,
                  struct wire_cursor *resumed)
{
    t->participant = participant;
    t->step.floats = t->rounds.floats = model->count;
    t->loss = (double)NAN;
    if (resumed)
        wire_checkpoint(resumed, &t->applied, &t->own.used, &t->progress);
    participant_init(participant, model, instance,
                     (struct history){t->applied, hash_mix(state_hash, t->progress.samples),
                                      t->progress.samples});
    return !resumed || read_done(resumed);
}

void trainer_fini(struct trainer *t)
{
    participant_fini(t->participant);
    block_release(t->held);
    block_release(t->saved);
    step_fini(&t->step);
    rounds_close(&t->rounds);
}

void trainer_write_progress(const struct trainer *t, struct wire_cursor *w)
{
    struct progress progress = t->progress;
    uint64_t applied = t->applied, own_used = t->own.used;

    progress_free_leases(&progress);
    wire_checkpoint(w, &applied, &own_used, &progress);
}

static void cancel_compute(struct trainer *t)
{
    if (t->task != GRADWIRE_TASK_COMPUTE)
        return;
    t->task = GRADWIRE_TASK_NONE;
    t->step.is_open = false;
}

void trainer_begin(struct trainer *t, const struct pass_settings *settings)
{
    cancel_compute(t);
    t->goal = GOAL_PASS;
    t->settings = *settings;
    t->settings.has_own_data &= !t->is_alone;
    t->own.epoch_len = settings->samples;
    t->may_be_edited = true;
    if (t->settings.has_own_data)
        t->settings.samples = t->settings.data_hash = 0;
    if (t->settings.has_own_data && settings->steps > 0)
        t->settings.epochs = 1; /* each member's number differs */
    if (t->is_alone && settings->has_own_data && t->progress.settings.has_own_data &&
        t->progress.is_open && t->progress.passes == t->pass) {
        progress_adopt_data(&t->progress, &t->settings, t->own.used);
        t->own.used = 0;
    }
}

void trainer_barrier(struct trainer *t)
{
    cancel_compute(t);
    t->goal = GOAL_BARRIER;
    t->barrier = t->progress.passes;
    t->has_passed_barrier = t->is_alone;
    t->may_be_edited = true;
}

void trainer_stop(struct trainer *t)
{
    cancel_compute(t);
    t->goal = GOAL_STOP;
}

void trainer_finish(struct trainer *t)
{
    cancel_compute(t);
    t->goal = GOAL_FINISH;
}

/* ---------- results and work, without the lock ---------- */

static void fail_not_finite(struct trainer *t, const char *what)
{
    failure_set(&t->failure, GRADWIRE_ENUMERIC,
                "this member's %s NaN or infinity at step %" PRIu64
                "; lower the learning rate, or check its data and hardware",
                what, t->step_number + 1);
}

/* One very slow task is a pause of the process.  Only a second in a row says that it is slower. */
static void note_time(uint64_t *mean_ns, bool *was_slow, uint64_t taken_ns)
{
    const bool is_slow = *mean_ns > 0 && taken_ns > SLOW_FACTOR * *mean_ns;

    if (!is_slow || *was_slow)
        *mean_ns = task_mean_ns(*mean_ns, taken_ns);
    *was_slow = is_slow;
}

static void take_leaf(struct trainer *t, const struct gradwire_task *task, uint64_t taken_ns)
{
    const uint32_t before = t->step.computed;

    if (!step_add_leaf(&t->step, task->loss, task->count))
        fail_not_finite(t, "gradient has");
    if (t->measured++ <= WARM_UP_TASKS)
        t->times.sample_ns = t->times.apply_ns = 0;
    note_time(&t->times.sample_ns, &t->was_compute_slow, taken_ns / (t->step.computed - before));
}

static void take_state(struct trainer *t, const struct gradwire_task *task)
{
    struct snapshot snapshot = {t->saved_history, t->rounds.agreed, task->state, task->state_len,
                                t->origin};

    t->saved = snapshot_write(&snapshot, &t->progress, t->step.floats);
    if (!t->saved)
        task_fail_memory(t);
}

void trainer_take(struct trainer *t, const struct gradwire_task *task, uint64_t now_ns)
{
    const bool is_timed = task->seconds > 0 && task->seconds < 1e6;
    const uint64_t taken_ns = is_timed ? (uint64_t)(1e9 * task->seconds) : now_ns - t->task_ns;

    switch (t->task) {
    case GRADWIRE_TASK_COMPUTE:
        take_leaf(t, task, taken_ns);
        break;
    case GRADWIRE_TASK_STEP:
        note_time(&t->times.apply_ns, &t->was_step_slow, taken_ns);
        break;
    case GRADWIRE_TASK_GET_WEIGHTS:
    case GRADWIRE_TASK_SET_WEIGHTS:
        t->round_cpu_ns += 2 * taken_ns; /* rounds_update takes about as long */
        break;
    case GRADWIRE_TASK_HASH:
        t->hash = task->hash | 1;
        t->hashed = t->applied + 1;
        break;
    case GRADWIRE_TASK_SAVE:
        take_state(t, task);
        break;
    case GRADWIRE_TASK_NONE:
    case GRADWIRE_TASK_DONE:
    case GRADWIRE_TASK_LOAD:
        break;
    }
    t->task = GRADWIRE_TASK_NONE;
}

static uint64_t hash_floats(const float *values, size_t count)
{
    uint64_t hash = 0;

    for (size_t i = 0; i < count; i++) {
        uint32_t bits;

        memcpy(&bits, &values[i], sizeof bits);
        hash = hash_mix(hash, bits);
    }
    return hash | 1;
}

void trainer_work(struct trainer *t)
{
    switch (t->work) {
    case WORK_NONE:
        break;
    case WORK_START:
        rounds_start(&t->rounds, t->source);
        t->has_agreed = true;
        if (t->origin == 0)
            t->origin = hash_floats(t->source, t->rounds.floats);
        break;
    case WORK_ADD:
        rounds_add(&t->rounds, t->source, t->scale);
        break;
    case WORK_UPDATE:
        t->must_set = t->rounds.is_stale;
        t->must_offer = t->scale > 0;
        if (!rounds_update(&t->rounds, t->scale))
            fail_not_finite(t, "weights have");
        break;
    case WORK_CHECK:
        t->is_checked = floats_are_finite(t->rounds.weights, t->rounds.floats);
        if (!t->is_checked)
            fail_not_finite(t, "weights have");
        break;
    case WORK_SUMS:
        t->sums.parts_count = t->step.subtrees_count;
        if (!step_list_sums(&t->step, t->sums.parts))
            task_fail_memory(t);
        break;
    }
    t->work = WORK_NONE;
}

/* ---------- the log ---------- */

static enum trainer_result fail_history(struct trainer *t)
{
    failure_set(&t->failure, GRADWIRE_EPEER,
                "update %" PRIu64 " of the group does not follow from this member's state",
                t->applied + 1);
    return TRAINER_FAILED;
}

static void discard_work(struct trainer *t)
{
    rounds_discard(&t->rounds);
    t->must_offer = false;
}

static enum trainer_result load(struct trainer *t, struct gradwire_task *task)
{
    const uint32_t passes = t->progress.passes;
    struct progress progress;
    struct snapshot snapshot;

    t->held = t->participant->snapshot;
    t->participant->snapshot = NULL;
    if (!snapshot_read(&snapshot, &progress, t->held, t->step.floats))
        return fail_history(t);
    if (snapshot.weights && !rounds_open(&t->rounds))
        return task_fail_memory(t);
    if (!snapshot.weights)
        rounds_close(&t->rounds);
    discard_work(t);
    t->progress = progress;
    t->applied = snapshot.history.position;
    t->own.used = progress.passes == passes ? t->own.used : 0;
    t->own.size = 0;
    t->step.is_open = t->has_agreed = false;
    t->hashed = 0;
    t->origin = snapshot.weights ? snapshot.origin : 0;
    t->work = snapshot.weights ? WORK_START : WORK_NONE;
    t->source = snapshot.weights;
    task->state = snapshot.state;
    task->state_len = snapshot.state_len;
    return task_give(task, GRADWIRE_TASK_LOAD, NULL);
}

/* Local steps that nobody has checked may have put NaN into the optimizer's state. */
static enum trainer_result save(struct trainer *t, struct gradwire_task *task)
{
    if (t->rounds.unsent > 0 && !t->is_checked) {
        t->work = WORK_CHECK;
        return task_give(task, GRADWIRE_TASK_GET_WEIGHTS, t->rounds.weights);
    }
    t->saved_history = t->participant->log.end;
    assert(t->applied == t->saved_history.position);
    return task_give(task, GRADWIRE_TASK_SAVE, t->rounds.agreed);
}

/* false: the contributions do not fit. */
static bool record(struct trainer *t, const struct contribution *list, uint32_t count)
{
    const struct elastic_totals before = progress_totals(&t->progress);
    const uint32_t passes = t->progress.passes;

    if (!progress_apply(&t->progress, list, count))
        return false;
    t->applied++;
    if (t->progress.loss.samples > before.loss.samples)
        t->loss = loss_mean_since(t->progress.loss, before.loss);
    if (t->progress.passes != passes)
        t->own.used = 0;
    return true;
}

static void settle_offer(struct trainer *t, const struct contribution *own)
{
    if (!own) {
        discard_work(t);
    } else if (own->serial == t->serial && own->samples > 0 && own->is_local) {
        t->own.used += own->samples;
        t->rounds.offered = 0;
    }
}

static void follow_own_data(struct trainer *t, const struct entry *entry,
                            const struct contribution *own)
{
    const uint64_t skipped =
        own_data_on_exchange(&t->own, &t->progress, entry->list, entry->count, own);

    if (skipped == 0)
        return;
    text_format(t->note, sizeof t->note,
                "skipping %" PRIu64 " of this member's samples, to end together with the others",
                skipped);
}

/* The caller's weights become the agreed ones. */
static enum trainer_result start_rounds(struct trainer *t, struct gradwire_task *task)
{
    if (!rounds_open(&t->rounds))
        return task_fail_memory(t);
    t->work = WORK_START;
    t->source = t->rounds.weights;
    t->origin = 0;
    t->may_be_edited = false;
    return task_give(task, GRADWIRE_TASK_GET_WEIGHTS, t->rounds.weights);
}

static void add_deltas(struct trainer *t, const struct entry *entry)
{
    double weight = 0;

    for (uint32_t i = 0; i < entry->count; i++)
        weight += entry->list[i].weight;
    if (weight == 0)
        return;
    t->work = WORK_ADD;
    t->source = entry->total;
    t->scale = (float)(1 / weight);
}

static enum trainer_result apply(struct trainer *t, struct gradwire_task *task)
{
    struct block *block = update_log_at(&t->participant->log, t->applied);
    struct entry entry;

    if (!block || !entry_read(&entry, block, t->step.floats))
        return fail_history(t);
    t->step.is_open = false; /* a synchronous one, of an earlier view */
    if (entry.list->is_local && !t->has_agreed)
        return start_rounds(t, task);
    if (t->goal == GOAL_BARRIER) {
        t->has_passed_barrier = true;
        if (!contribution_any_waits(entry.list, entry.count) &&
            !contribution_any_stops(entry.list, entry.count))
            return TRAINER_WORK; /* the others have opened the next pass without it */
    }
    const struct contribution *own =
        contribution_of(entry.list, entry.count, t->participant->instance);
    const bool was_stopped = t->progress.is_stopped;

    task->step = progress_steps(&t->progress, 0);
    settle_offer(t, own);
    if (!record(t, entry.list, entry.count))
        return fail_history(t);
    follow_own_data(t, &entry, own);
    t->held = block_hold(block);
    if (t->progress.is_stopped)
        discard_work(t);
    else if (entry.list->content == CONTENT_GRADIENT)
        return task_give(task, GRADWIRE_TASK_STEP, entry.total);
    if (entry.list->content == CONTENT_DELTA && !was_stopped)
        add_deltas(t, &entry);
    return TRAINER_WORK;
}

/* ---------- steps ---------- */

static struct span own_share(const struct elastic_view *view)
{
    struct span share = {0, view->members[view->rank].share};

    for (uint32_t rank = 0; rank < view->rank; rank++)
        share.first += view->members[rank].share;
    return share;
}

static enum trainer_result open_shared_step(struct trainer *t)
{
    const struct participant *p = t->participant;
    const struct pass_settings *settings = &t->progress.settings;
    const uint32_t leaves = elastic_leaves(settings->batch, settings->micro_batch);
    const struct step_shape shape = {.len = progress_step_len(&t->progress, 0),
                                     .leaf_len = settings->micro_batch,
                                     .leaves = leaves,
                                     .share = t->is_alone ? (struct span){0, leaves}
                                                          : own_share(&p->view),
                                     .adds = !t->is_alone || p->model.mode == ELASTIC_SYNC,
                                     .avoids_single_samples = settings->avoids_single_samples};

    if (!step_open(&t->step, shape))
        return task_fail_memory(t);
    progress_list_free(&t->progress, 0, shape.len, t->step.samples);
    t->step_view = p->views;
    t->step_number = progress_steps(&t->progress, 0);
    t->sums.parts_count = 0;
    return TRAINER_WORK;
}

static struct contribution step_contribution(const struct trainer *t)
{
    return (struct contribution){.content = CONTENT_GRADIENT,
                                 .samples = t->step.computed,
                                 .loss = t->step.loss,
                                 .weights_hash = t->hashed == t->applied + 1 ? t->hash : 0};
}

/* It has the content that the other members offer. */
static struct contribution stop_contribution(const struct trainer *t, bool is_local)
{
    const enum exchange_content in_pass = is_local ? CONTENT_DELTA : CONTENT_GRADIENT;

    return (struct contribution){.content = t->progress.is_open ? in_pass : CONTENT_SETTINGS,
                                 .stops = true,
                                 .settings = no_settings};
}

static enum trainer_result next_alone(struct trainer *t, struct gradwire_task *task)
{
    struct contribution own = {.content = CONTENT_SETTINGS, .settings = t->settings};

    if (t->goal == GOAL_STOP)
        own = stop_contribution(t, false);
    if (!t->progress.is_open || own.stops)
        return record(t, &own, 1) ? TRAINER_WORK : fail_history(t);
    if (!t->step.is_open)
        return open_shared_step(t);
    if (step_has_leaf(&t->step))
        return task_compute(t, task);
    own = step_contribution(t);
    if (!record(t, &own, 1))
        return fail_history(t);
    t->step.is_open = false;
    task->step = t->step_number;
    return task_give(task, GRADWIRE_TASK_STEP, t->step.shape.adds ? t->step.vectors[0] : NULL);
}

static enum trainer_result next_synchronous(struct trainer *t, struct gradwire_task *task,
                                            uint64_t now_ns)
{
    const struct participant *p = t->participant;
    const struct pass_settings *settings = &t->progress.settings;
    const bool stops = t->goal == GOAL_STOP;

    if (!participant_is_due(p) || t->progress.is_local || p->view.batch != settings->batch ||
        p->view.micro_batch != settings->micro_batch)
        return TRAINER_WAIT;
    if (p->view.size > 1 && t->applied % HASH_EVERY == 0 && t->hashed != t->applied + 1)
        return task_give(task, GRADWIRE_TASK_HASH, NULL);
    if (!t->step.is_open || t->step_view != p->views)
        return open_shared_step(t);
    if (stops)
        t->step.shape.len = 0; /* so all its leaves are empty */
    if (step_has_leaf(&t->step))
        return task_compute(t, task);
    if (t->sums.parts_count == 0) {
        t->work = WORK_SUMS;
        return TRAINER_WORK;
    }
    t->sums.contribution = stops ? stop_contribution(t, false) : step_contribution(t);
    task_offer(t, &t->sums, now_ns);
    return TRAINER_WAIT;
}

/* ---------- choosing the next task ---------- */

static enum trainer_result fail_settings(struct trainer *t)
{
    const struct pass_settings *own = &t->settings, *run = &t->progress.settings;
    const struct {
        const char *name;
        uint64_t own, run;
    } fields[] = {{"own_data", own->has_own_data, run->has_own_data},
                  {"number of samples", own->samples, run->samples},
                  {"batch", own->batch, run->batch},
                  {"micro_batch", own->micro_batch, run->micro_batch},
                  {"number of steps", own->steps, run->steps},
                  {"number of epochs", own->epochs, run->epochs}};

    for (size_t i = 0; i < sizeof fields / sizeof *fields; i++) {
        if (fields[i].own != fields[i].run)
            failure_set(&t->failure, GRADWIRE_EMISMATCH,
                        "this member's %s is %" PRIu64 ", but the run's is %" PRIu64,
                        fields[i].name, fields[i].own, fields[i].run);
    }
    failure_set(&t->failure, GRADWIRE_EMISMATCH,
                "this member's data set has other contents than the run's; if the samples differ "
                "only in form, give all members the same data_id (in C, data_hash)");
    return TRAINER_FAILED;
}

static enum trainer_result done(struct trainer *t, struct gradwire_task *task)
{
    t->pass += t->goal == GOAL_PASS;
    t->goal = t->goal == GOAL_FINISH ? GOAL_FINISH : GOAL_NONE;
    return task_give(task, GRADWIRE_TASK_DONE, NULL);
}

static enum trainer_result next_in_group(struct trainer *t, struct gradwire_task *task,
                                         uint64_t now_ns)
{
    const struct participant *p = t->participant;
    const uint64_t available = local_available(t);

    if (t->rounds.unsent > 0 && t->rounds.offered == 0 && local_is_round_over(t, available, now_ns))
        return local_merge(t, task, true);
    if (available > 0)
        return local_open_step(t, available);
    if (t->rounds.unsent > 0 && t->rounds.offered == 0 && participant_is_due(p))
        t->deadline_ns = t->offered_ns + t->period_ns;
    if (t->goal == GOAL_FINISH || t->rounds.unsent + t->rounds.offered > 0)
        return TRAINER_WAIT;
    if (t->progress.is_open && !p->view.is_local)
        return next_synchronous(t, task, now_ns);
    if (t->progress.is_open && t->goal == GOAL_PASS)
        return local_ask_for_samples(t, now_ns);
    struct offer offer = {.contribution = {.content = CONTENT_SETTINGS, .settings = t->settings}};

    if (t->goal == GOAL_STOP)
        offer.contribution = stop_contribution(t, true);
    if (t->goal == GOAL_BARRIER)
        offer.contribution = (struct contribution){
            .content = CONTENT_SETTINGS, .waits = true, .settings = no_settings};
    if (participant_is_due(p))
        task_offer(t, &offer, now_ns);
    return TRAINER_WAIT;
}

static bool is_on_standby(const struct participant *p)
{
    return p->view_number != 0 && p->view.rank == p->view.count;
}

/* Then the caller gets its turn before any later exchange, so that what it does between passes
 * meets the same state on every member. */
static bool has_reached_goal(const struct trainer *t)
{
    const struct progress *progress = &t->progress;

    if (!t->is_alone && !t->participant->has_state)
        return false;
    switch (t->goal) {
    case GOAL_JOIN:
        return true;
    case GOAL_PASS:
        return progress->is_stopped || progress->passes > t->pass;
    case GOAL_BARRIER:
        return t->has_passed_barrier || progress->is_stopped || progress->is_open ||
               progress->passes != t->barrier;
    case GOAL_STOP:
        return progress->is_stopped;
    case GOAL_NONE:
    case GOAL_FINISH:
        break;
    }
    return false;
}

static enum trainer_result next_for_goal(struct trainer *t, struct gradwire_task *task,
                                         uint64_t now_ns)
{
    const struct participant *p = t->participant;
    const bool has_state = t->is_alone || p->has_state;

    if (t->goal == GOAL_NONE || has_reached_goal(t) || (t->goal == GOAL_JOIN && is_on_standby(p)) ||
        (t->goal == GOAL_FINISH && t->is_alone))
        return done(t, task);
    if (!has_state)
        return TRAINER_WAIT;
    if (t->goal == GOAL_PASS && t->progress.passes < t->pass) {
        failure_set(&t->failure, GRADWIRE_EMISMATCH,
                    "this member is in pass %" PRIu32
                    " over its data, but the run is in pass %" PRIu32,
                    t->pass + 1, t->progress.passes + 1);
        return TRAINER_FAILED;
    }
    if (t->goal == GOAL_PASS && t->progress.is_open &&
        !pass_settings_equal(&t->settings, &t->progress.settings))
        return fail_settings(t);
    return t->is_alone ? next_alone(t, task) : next_in_group(t, task, now_ns);
}

static bool is_before_opening(const struct trainer *t)
{
    const bool is_next = t->goal == GOAL_PASS && t->pass == t->progress.passes;
    const bool is_at_barrier = t->goal == GOAL_BARRIER && !has_reached_goal(t);

    return (is_next || is_at_barrier) && !t->progress.is_open && !t->progress.is_stopped;
}

static enum trainer_result choose(struct trainer *t, struct gradwire_task *task, uint64_t now_ns)
{
    struct participant *p = t->participant;
    const bool is_behind = !t->is_alone && t->applied < p->log.end.position;

    if (t->must_set) {
        t->must_set = false;
        if (t->must_offer && !is_behind && !p->snapshot)
            local_offer(t, now_ns);
        return task_give(task, GRADWIRE_TASK_SET_WEIGHTS, t->rounds.weights);
    }
    if (p->snapshot)
        return load(t, task);
    if (t->step.is_open && t->has_agreed)
        return local_continue_step(t, task);
    if (is_before_opening(t) && t->has_agreed && t->may_be_edited && !t->rounds.is_stale)
        return start_rounds(t, task);
    if (is_behind && has_reached_goal(t))
        return rounds_can_merge(&t->rounds) ? local_merge(t, task, false) : done(t, task);
    if (is_behind)
        return apply(t, task);
    if (t->must_offer)
        local_offer(t, now_ns);
    if (rounds_can_merge(&t->rounds))
        return local_merge(t, task, t->rounds.unsent > 0 && local_is_round_over(t, 1, now_ns));
    /* A snapshot between passes includes what the caller does there. */
    if (donor_needs_snapshot(&p->donor) && (t->goal == GOAL_JOIN || !has_reached_goal(t)))
        return save(t, task);
    return next_for_goal(t, task, now_ns);
}

static void publish(struct trainer *t, enum trainer_result result, uint64_t now_ns)
{
    struct participant *p = t->participant;
    struct caller *caller = &p->caller;
    const struct caller before = *caller;
    const bool is_waiting = result == TRAINER_WAIT;
    const bool has_work = t->rounds.unsent + t->rounds.offered > 0 || p->has_offer;

    caller->totals = progress_totals(&t->progress);
    caller->totals.applied = t->applied;
    caller->times = t->times;
    if (t->task == GRADWIRE_TASK_STEP) {
        caller->step_ns = caller->stepped_ns > 0 ? now_ns - caller->stepped_ns : 0;
        caller->stepped_ns = now_ns;
    }
    caller->origin = t->origin;
    caller->is_waiting = is_waiting;
    caller->busy_ns = now_ns;
    caller->is_in_pass =
        !t->progress.is_stopped && (t->goal == GOAL_STOP || t->goal == GOAL_BARRIER ||
                                    (t->goal == GOAL_PASS && t->pass == t->progress.passes));
    caller->is_idle = (is_waiting || t->goal != GOAL_PASS) && t->rounds.unsent == 0;
    caller->is_finished = t->goal == GOAL_FINISH && !has_work && (is_waiting || before.is_finished);
    text_format(caller->failure, sizeof caller->failure, "%s", t->failure.text);
    p->has_news |= is_waiting != before.is_waiting || caller->is_in_pass != before.is_in_pass ||
                   caller->is_finished != before.is_finished || t->applied != before.totals.applied;
}

enum trainer_result trainer_poll(struct trainer *t, struct gradwire_task *task, uint64_t now_ns)
{
    struct participant *p = t->participant;
    enum trainer_result result = TRAINER_FAILED;

    assert(t->task == GRADWIRE_TASK_NONE);
    *task = (struct gradwire_task){.size = task->size};
    if (t->work != WORK_NONE) /* even after a failure, since a checkpoint may follow */
        return TRAINER_WORK;
    if (t->saved && update_log_continues(&p->log, t->saved_history)) {
        donor_on_snapshot(&p->donor, t->saved, t->applied);
        p->has_news = true;
    }
    block_release(t->saved);
    block_release(t->held);
    t->saved = t->held = NULL;
    t->deadline_ns = UINT64_MAX;
    local_follow_plan(t);
    p->caller.wanted = local_wanted(t, t->rounds.offered + t->rounds.unsent);
    p->caller.unit = t->unit;
    p->caller.own_left = t->settings.has_own_data ? own_data_left(&t->own, &t->progress, 0) : 0;
    p->caller.own_size = t->own.size;
    if (t->failure.code == 0)
        result = choose(t, task, now_ns);
    t->task = result == TRAINER_TASK ? task->kind : GRADWIRE_TASK_NONE;
    t->task_ns = now_ns;
    publish(t, result, now_ns);
    participant_take_change(p); /* the trainer has seen all of it, and has caused some */
    return result;
}
