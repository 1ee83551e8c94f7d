/* SPDX-License-Identifier: MIT */
#include "trainer.h"

#include "handover.h"
#include "local_steps.h"
#include "loss_check.h"
#include "recovery.h"
#include "rehearsal.h"
#include "result.h"
#include "sync_steps.h"
#include "task.h"

#include <cluster/util/text.h>

#include <inttypes.h>
#include <math.h>

enum { PROGRESS_VERSION = 2, UNNAMED_RUN = 1 /* of all progress of version 1 */ };

static void wire_checkpoint(struct wire_cursor *c, uint64_t *run, uint64_t *applied,
                            uint64_t *own_used, struct progress *progress)
{
    uint32_t version = PROGRESS_VERSION;

    wire_u32(c, &version);
    if (version == 1)
        *run = UNNAMED_RUN;
    else
        wire_u64(c, run);
    wire_u64(c, applied);
    wire_u64(c, own_used);
    wire_progress(c, progress);
    wire_check(c, version >= 1 && version <= PROGRESS_VERSION);
    wire_check(c, *run != 0 || progress->samples == 0);
    wire_check(c, !progress->is_local && *applied < UINT64_MAX / 2);
}

int trainer_init(struct trainer *t, struct participant *participant,
                 const struct trainer_config *config)
{
    t->participant = participant;
    t->is_alone = config->is_alone;
    t->uses_files = config->uses_files;
    t->planned_steps = config->planned_steps;
    t->step.buckets = &participant->buckets;
    t->step.outliers = &participant->exchange.outliers;
    participant->exchange.outliers.floats =
        config->model.parameters > 0 ? config->model.parameters : config->model.count;
    t->rounds.buckets = &participant->round_buckets;
    t->loss = (double)NAN;
    if (!buckets_open(&participant->buckets, config->model.count, config->tensors,
                      config->tensors_count, config->bucket_floats) ||
        !buckets_open(&participant->round_buckets, config->model.count, config->tensors,
                      config->tensors_count,
                      buckets_limit_in_rounds(config->model.count, config->bucket_floats)) ||
        !buckets_open_fine(&participant->fine_buckets, &participant->buckets,
                           config->model.parameters, config->model.hands_in_early))
        return GRADWIRE_ENOMEM;
    t->sweep.task_floats = participant->buckets.largest;
    text_format(participant->log.directory, sizeof participant->log.directory, "%s",
                config->directory ? config->directory : "");
    if (config->resumed)
        wire_checkpoint(config->resumed, &participant->run, &t->applied, &t->own.used,
                        &t->progress);
    t->own.resumed_passes = t->progress.passes;
    if (participant->run == 0)
        participant->run = config->run;
    t->run = participant->run;
    t->has_matched = t->progress.samples > 0;
    t->recovery.is_enabled = config->can_recover && config->model.mode == ELASTIC_AUTO;
    t->recovery.is_announced = t->progress.setback.alarm != ALARM_NONE;
    t->recovery.is_comparison_announced = t->progress.comparison.status.result.are_rounds_worse;
    participant_init(participant, &config->model, config->instance,
                     (struct history){t->applied, hash_mix(config->state_hash, t->progress.samples),
                                      t->progress.samples});
    participant->caller.totals.steps = progress_totals(&t->progress).steps;
    if (config->resumed && !read_done(config->resumed))
        return GRADWIRE_EINVAL;
    recovery_publish(t);
    return 0;
}

void trainer_fini(struct trainer *t)
{
    participant_fini(t->participant);
    block_unmap(t->held, t->mapped);
    block_release(t->held);
    block_release(t->saved);
    block_release(t->spilled);
    step_fini(&t->step);
    division_close(&t->division);
    recovery_close(t);
    local_close(t);
    buckets_close(&t->participant->buckets);
    buckets_close(&t->participant->round_buckets);
    buckets_close(&t->participant->fine_buckets);
}

static void get_position(const struct trainer *t, struct run_position *out)
{
    out->applied = t->applied;
    out->own_used = t->own.used;
    out->progress = t->progress;
}

bool trainer_write_progress(const struct trainer *t, struct wire_cursor *w)
{
    struct run_position position;
    uint64_t run = t->run;

    if (t->has_lost_position || (t->sweep.kind != SWEEP_NONE && t->participant->buckets.tensors))
        return false;
    if (sweep_has_untouched_total(&t->sweep))
        position = t->before_merge;
    else
        get_position(t, &position);
    progress_free_leases(&position.progress);
    /* The script may be edited meanwhile. */
    comparison_interrupt(&position.progress.comparison);
    position.progress.settings.is_whole = false;
    wire_checkpoint(w, &run, &position.applied, &position.own_used, &position.progress);
    return true;
}

static void cancel_compute(struct trainer *t)
{
    loss_check_end(t);
    if (t->task != GRADWIRE_TASK_COMPUTE)
        return;
    t->task = GRADWIRE_TASK_NONE;
    t->step.is_open = t->is_rehearsing = t->may_hand_in = false;
}

void trainer_begin(struct trainer *t, const struct pass_settings *settings)
{
    cancel_compute(t);
    t->goal = GOAL_PASS;
    if (settings->batch != t->settings.batch) /* its samples may be of a different kind too */
        t->timing.fit.tasks_count = 0;
    t->settings = *settings;
    t->attachment.is_set = false;
    division_close(&t->division);
    t->settings.has_own_data &= !t->is_alone;
    t->own.epoch_len = settings->samples;
    t->own.has_seen_pass = false;
    t->may_be_edited = t->timing.is_pass_new = true;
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

void trainer_use_costs(struct trainer *t, const struct division *division)
{
    assert(!t->settings.has_costs);
    t->division = *division;
    t->plain_settings = t->settings;
    t->settings = costs_settings(&division->costs, t->settings);
}

void trainer_keep_whole(struct trainer *t)
{
    cancel_compute(t);
    t->settings.is_whole = true;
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

void trainer_finish(struct trainer *t, bool can_save)
{
    cancel_compute(t);
    t->goal = GOAL_FINISH;
    t->can_save = can_save;
}

void trainer_leave(struct trainer *t)
{
    cancel_compute(t);
    t->goal = GOAL_LEAVE;
    if (t->is_alone)
        failure_set(&t->failure, GRADWIRE_ESTOPPED, "stopped by the user");
}

/* ---------- results and work, without the lock ---------- */

static void fail_not_finite(struct trainer *t, const char *what)
{
    if (recovery_raise_alarm(t, ALARM_NOT_FINITE))
        return;
    failure_set(&t->failure, GRADWIRE_ENUMERIC,
                "this member's %s NaN or infinity at step %" PRIu64
                "; lower the learning rate, or check its data and hardware",
                what, t->step_number + 1);
}

static void fail_if_rejected(struct trainer *t)
{
    const double peak = t->participant->exchange.outliers.rejected;

    if (peak > 0) {
        failure_set(&t->failure, GRADWIRE_ENUMERIC,
                    "this member's update at step %" PRIu64 " reaches %.2g, over a million times "
                    "what the others' do, so it was not sent; check its hardware and data",
                    t->step_number + 1, peak);
    }
}

static void take_leaf(struct trainer *t, const struct gradwire_task *task, uint64_t taken_ns)
{
    const struct timed_leaf leaf = {.samples =
                                        step_leaf_samples(&t->step.shape, t->step.leaf).count,
                                    .taken_ns = taken_ns,
                                    .has_siblings = t->step.shape.share.count > 1};

    if (!step_add_leaf(&t->step, task->loss, task->count))
        fail_not_finite(t, "gradient has");
    if (isinf(task->loss) && task->count > 0)
        recovery_raise_alarm(t, ALARM_NOT_FINITE);
    timing_on_leaf(&t->timing, &t->times, leaf);
    t->unapplied_compute_ns += taken_ns;
}

static void take_bucket(struct trainer *t)
{
    if (!step_take_bucket(&t->step))
        fail_not_finite(t, "gradient has");
}

static void take_step(struct trainer *t, uint64_t taken_ns)
{
    timing_on_step(&t->timing, &t->times, taken_ns);
    t->times.overhead_ns = timing_mean_ns(t->times.overhead_ns, t->step_overhead_ns);
    t->step_overhead_ns = 0;
}

static uint64_t seconds_to_ns(double seconds, uint64_t otherwise_ns)
{
    return seconds > 0 && seconds < 1e6 ? (uint64_t)(1e9 * seconds) : otherwise_ns;
}

void trainer_take(struct trainer *t, const struct gradwire_task *task, uint64_t now_ns)
{
    const uint64_t taken_ns = seconds_to_ns(task->seconds, now_ns - t->task_ns);
    const uint64_t stated_ns = seconds_to_ns(task->overhead_seconds, 0);
    const bool computes = t->task == GRADWIRE_TASK_COMPUTE || t->task == GRADWIRE_TASK_STEP;
    const uint64_t compute_ns = computes && stated_ns < taken_ns ? taken_ns - stated_ns : 0;

    if (t->task != GRADWIRE_TASK_NONE && t->task != GRADWIRE_TASK_DONE)
        t->overhead_ns += taken_ns - compute_ns;
    if (computes || t->task == GRADWIRE_TASK_GET_GRADIENT)
        t->step_overhead_ns += taken_ns - compute_ns;
    t->compute_ns += compute_ns;
    if (t->may_hand_in)
        overlap_on_task_end(&t->overlap, &t->times, now_ns);
    t->may_hand_in = false;
    if (t->task == GRADWIRE_TASK_GET_GRADIENT)
        take_bucket(t);
    if (t->task == GRADWIRE_TASK_SAVE_RESULT)
        result_take(t, task);
    if (t->task == GRADWIRE_TASK_KEEP)
        recovery_take_state(t, task, taken_ns);
    switch (t->task) {
    case GRADWIRE_TASK_COMPUTE:
        if (loss_check_is_running(t))
            loss_check_take(t, task);
        else if (t->is_rehearsing)
            rehearsal_take(t, compute_ns);
        else
            take_leaf(t, task, compute_ns);
        break;
    case GRADWIRE_TASK_STEP:
        take_step(t, compute_ns);
        break;
    case GRADWIRE_TASK_GET_WEIGHTS:
    case GRADWIRE_TASK_SET_WEIGHTS:
        t->round_cpu_ns += taken_ns;
        break;
    case GRADWIRE_TASK_HASH:
        t->hash = task->hash | 1;
        t->hashed = t->applied + 1;
        break;
    case GRADWIRE_TASK_SAVE:
        handover_take_state(t, task);
        break;
    case GRADWIRE_TASK_NONE:
    case GRADWIRE_TASK_DONE:
    case GRADWIRE_TASK_LOAD:
        break;
    }
    t->task = GRADWIRE_TASK_NONE;
}

static void work_on_sweep(struct trainer *t)
{
    const double flops = t->rounds.rule.flops;

    t->is_timing_merge = t->sweep.kind == SWEEP_MERGE;
    const enum sweep_kind completed = sweep_work(&t->sweep, &t->rounds);

    t->is_timing_rule = t->rounds.rule.flops > flops;
    if (completed == SWEEP_START || completed == SWEEP_RESTART) {
        t->has_agreed = true;
        t->origin = t->sweep.hash | 1;
    }
    if (completed == SWEEP_RESTART && t->sweep.is_edited)
        recovery_on_edit(t);
    recovery_raise_alarm(t, t->rounds.guard.alarm);
    const bool has_offer = completed == SWEEP_MERGE && t->sweep.merge.weight > 0;

    t->must_offer |= has_offer;
    if (completed == SWEEP_CHECK || (has_offer && !rounds_has_own_steps(&t->rounds)))
        t->has_unchecked_steps = false;
    if (completed != SWEEP_NONE && !t->sweep.is_finite)
        fail_not_finite(t, "weights have");
}

void trainer_work(struct trainer *t)
{
    switch (t->work) {
    case WORK_NONE:
        break;
    case WORK_BUCKET:
        take_bucket(t);
        break;
    case WORK_DECODE:
        entry_decode_total(t->update.total, &t->participant->fine_buckets, t->update.decoded);
        break;
    case WORK_SWEEP:
        work_on_sweep(t);
        break;
    case WORK_LOAD:
        handover_read(t);
        break;
    case WORK_SPILL:
        handover_spill(t);
        break;
    }
    t->work = WORK_NONE;
}

/* ---------- the log ---------- */

static void count_own_data(struct trainer *t)
{
    if (!t->settings.has_own_data || !t->progress.is_open || t->progress.passes != t->pass)
        return;
    t->own.left = own_data_left(&t->own, &t->progress, 0);
    t->own.has_seen_pass = true;
}

/* false: the contributions do not fit. */
static bool record(struct trainer *t, const struct contribution *list, uint32_t count)
{
    const struct elastic_totals before = progress_totals(&t->progress);
    const uint32_t passes = t->progress.passes;

    count_own_data(t);
    repeats_on_exchange(&t->repeats, &t->progress, list, count);
    if (!progress_apply(&t->progress, list, count))
        return false;
    t->applied++;
    t->is_tilt_wanted = contribution_any_wants_tilt(list, count);
    if (t->progress.loss.samples > before.loss.samples)
        t->loss = loss_mean_since(t->progress.loss, before.loss);
    else if (t->progress.samples > before.samples)
        t->loss = (double)NAN;
    if (t->progress.passes != passes)
        t->own.used = 0;
    t->pass_end = t->progress.passes != passes ? PASS_END_REACHED : PASS_END_NONE;
    return true;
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

static void count_work(struct trainer *t, const struct contribution *own)
{
    struct elastic_work *work = &t->participant->caller.work;

    if (!own || own->samples == 0 || t->progress.is_stopped)
        return;
    work->samples += own->samples;
    work->exchanges++;
    work->compute_ns += t->unapplied_compute_ns;
    t->unapplied_compute_ns = 0;
}

static enum trainer_result give_attachment(struct trainer *t, const struct entry *entry,
                                           struct gradwire_task *task)
{
    const struct contribution *sender = contribution_with_attachment(entry->list, entry->count);
    const bool has_opened_own_pass = t->goal == GOAL_PASS && t->progress.is_open &&
                                     t->pass == t->progress.passes &&
                                     pass_settings_equal(&t->settings, &t->progress.settings);

    if (!sender || sender->instance == t->participant->instance || !has_opened_own_pass)
        return TRAINER_WORK;
    t->attachment = sender->attachment;
    task->state = t->attachment.bytes;
    task->state_len = sizeof t->attachment.bytes;
    return task_give(task, GRADWIRE_TASK_ATTACHMENT, NULL);
}

/* The entry that is in `held` has been recorded. */
static enum trainer_result apply_total(struct trainer *t, const struct entry *entry, bool settles,
                                       struct gradwire_task *task, uint64_t now_ns)
{
    const bool has_total = entry_has_total(entry);
    uint8_t *total = has_total ? t->mapped + entry_head_len(entry->count) : NULL;
    const double weight = contribution_total_weight(entry->list, entry->count);

    if (entry->list->content == CONTENT_GRADIENT)
        return sync_apply_entry(t, task, entry, total);
    if (entry->list->content == CONTENT_SETTINGS && !settles)
        return give_attachment(t, entry, task);
    if (!has_total || weight == 0)
        return settles ? task_fail_history(t) : TRAINER_WORK;
    return local_merge(t, (struct total){total, entry->codec, (float)(1 / weight)}, settles,
                       now_ns);
}

static enum trainer_result apply(struct trainer *t, struct gradwire_task *task, uint64_t now_ns)
{
    struct participant *p = t->participant;
    struct block *block = update_log_at(&p->log, t->applied);
    struct entry entry;

    if (!block || !entry_read(&entry, block, &p->round_buckets, &p->fine_buckets))
        return task_fail_history(t);
    step_close(&t->step); /* a synchronous one: this, or one of an earlier view */
    if (entry.list->is_local && !t->has_agreed)
        return local_start(t);
    if (t->goal == GOAL_BARRIER) {
        t->has_passed_barrier = true;
        if (!contribution_any_waits(entry.list, entry.count) &&
            !contribution_any_stops(entry.list, entry.count))
            return TRAINER_WORK; /* the others have opened the next pass without it */
    }
    const struct contribution *own = contribution_of(entry.list, entry.count, p->instance);
    const bool was_stopped = t->progress.is_stopped;
    const uint64_t samples_before = t->progress.samples;
    const bool settles = own && own->serial == t->serial && own->samples > 0 && own->is_local;

    t->held = block_hold(block);
    t->mapped = block_map(block);
    if (!t->mapped)
        return task_fail_memory(t);
    if (entry.list->is_local)
        get_position(t, &t->before_merge);
    task->step = progress_steps(&t->progress, 0);
    t->own.used += settles ? own->samples : 0;
    recovery_on_entry(t, &entry, settles);
    if (!record(t, entry.list, entry.count))
        return task_fail_history(t);
    const bool is_dropped =
        entry.list->content == CONTENT_GRADIENT && t->progress.samples == samples_before;

    t->must_end_rounds = t->has_agreed && !t->progress.is_local;
    if (t->must_end_rounds)
        t->has_unshared_state = entry.count > 1;
    else /* It may take steps alone until the others have asked for its state. */
        t->has_unshared_state &= own && entry.count == 1;
    if (contribution_alarm(entry.list, entry.count) != ALARM_NONE) {
        local_discard(t);
        return recovery_restore(t);
    }
    follow_own_data(t, &entry, own);
    if (!is_dropped)
        count_work(t, own);
    t->may_spill = true;
    if (!own || t->progress.is_stopped)
        local_discard(t);
    if (was_stopped || is_dropped)
        return TRAINER_WORK;
    return apply_total(t, &entry, settles && !t->progress.is_stopped, task, now_ns);
}

static enum trainer_result next_alone(struct trainer *t, struct gradwire_task *task)
{
    struct contribution own = {.content = CONTENT_SETTINGS, .settings = t->settings};

    if (t->goal == GOAL_STOP)
        own = task_stop_contribution(t, false);
    if (!t->progress.is_open || own.stops)
        return record(t, &own, 1) ? TRAINER_WORK : task_fail_history(t);
    t->progress.settings.is_whole = t->settings.is_whole;
    if (!t->step.is_open)
        return sync_open_step(t);
    if (step_has_leaf(&t->step))
        return task_compute(t, task);
    own = sync_contribution(t);
    if (!record(t, &own, 1))
        return task_fail_history(t);
    step_close(&t->step);
    task->step = t->step_number;
    return sync_apply(t, task, NULL);
}

/* ---------- choosing the next task ---------- */

static enum trainer_result fail_settings(struct trainer *t)
{
    const struct pass_settings *run = &t->progress.settings;
    const bool has_unused_costs = t->settings.has_costs && !run->has_costs;
    const struct pass_settings *own = has_unused_costs ? &t->plain_settings : &t->settings;
    const struct {
        const char *name;
        uint64_t own, run;
    } fields[] = {{"own_data", own->has_own_data, run->has_own_data},
                  {"number of samples", own->samples, run->samples},
                  {"batch", own->batch, run->batch},
                  {"micro_batch", own->micro_batch, run->micro_batch},
                  {"number of steps", own->steps, run->steps},
                  {"number of epochs", own->epochs, run->epochs}};

    if (run->has_costs && !own->has_costs)
        failure_set(&t->failure, GRADWIRE_EMISMATCH,
                    "the run's samples have costs, but this member gives none");
    for (size_t i = 0; i < sizeof fields / sizeof *fields; i++) {
        if (fields[i].own != fields[i].run)
            failure_set(&t->failure, GRADWIRE_EMISMATCH,
                        "this member's %s is %" PRIu64 ", but the run's is %" PRIu64,
                        fields[i].name, fields[i].own, fields[i].run);
    }
    if (run->has_costs)
        failure_set(&t->failure, GRADWIRE_EMISMATCH,
                    "this member's costs or data set differ from the run's; give all members "
                    "the same of both");
    failure_set(&t->failure, GRADWIRE_EMISMATCH,
                "this member's data set has other contents than the run's; if the samples differ "
                "only in form, give all members the same data_id (in C, data_hash)");
    return TRAINER_FAILED;
}

static void note_unused_data(struct trainer *t)
{
    if (t->own.has_seen_pass && t->own.left > 0) {
        text_format(t->note, sizeof t->note,
                    "the loop has ended without up to %" PRIu64
                    " of this member's samples, since it was late",
                    t->own.left);
    } else if (!t->own.has_seen_pass && t->pass >= t->own.resumed_passes) {
        text_format(t->note, sizeof t->note,
                    "the group has ended this loop before this process could add its samples");
    }
}

static enum trainer_result done(struct trainer *t, struct gradwire_task *task)
{
    if (handover_needs_pass_end(t))
        return handover_save_pass_end(t, task);
    t->pass_end = PASS_END_NONE;
    if (t->goal == GOAL_PASS && t->settings.has_own_data && !t->progress.is_stopped)
        note_unused_data(t);
    t->pass += t->goal == GOAL_PASS;
    t->goal = GOAL_NONE;
    return task_give(task, GRADWIRE_TASK_DONE, NULL);
}

static enum trainer_result next_in_group(struct trainer *t, struct gradwire_task *task,
                                         uint64_t now_ns)
{
    const struct participant *p = t->participant;
    const uint64_t available = local_available(t);

    if (rehearsal_is_due(t))
        return rehearsal_begin(t, task);
    if (t->rounds.unsent > 0 && t->rounds.offered == 0 && local_is_round_over(t, available, now_ns))
        return local_make_offer(t);
    if (available > 0)
        return local_open_step(t, available);
    if (t->rounds.unsent > 0 && t->rounds.offered == 0 && participant_is_due(p))
        t->deadline_ns = t->offered_ns + t->period_ns;
    if (t->goal == GOAL_FINISH || t->rounds.unsent + t->rounds.offered > 0)
        return TRAINER_WAIT;
    if (t->progress.is_open && !p->view.is_local)
        return sync_next(t, task, now_ns);
    if (t->progress.is_open && t->goal == GOAL_PASS)
        return local_ask_for_samples(t, now_ns);
    struct offer offer = {.contribution = {.content = CONTENT_SETTINGS,
                                           .is_new = !t->has_matched,
                                           .settings = t->settings,
                                           .attachment = t->attachment}};

    if (t->goal == GOAL_STOP)
        offer.contribution = task_stop_contribution(t, true);
    if (t->goal == GOAL_BARRIER)
        offer.contribution = (struct contribution){
            .content = CONTENT_SETTINGS, .waits = true, .settings = task_no_settings};
    if (participant_is_due(p))
        task_offer(t, &offer, now_ns);
    return TRAINER_WAIT;
}

/* By the caller's wish, or because it is drained. */
static bool is_leaving(const struct trainer *t)
{
    return t->goal == GOAL_LEAVE || t->participant->leaving != LEAVING_NOT;
}

static bool is_on_standby(const struct participant *p)
{
    return p->view_number != 0 && elastic_view_is_standby(&p->view);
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
    case GOAL_LEAVE:
        break;
    }
    return false;
}

/* A pass that began without costs continues so, as from the checkpoint of an earlier script. */
static void drop_unused_costs(struct trainer *t)
{
    if (!t->settings.has_costs || !t->progress.is_open || t->pass != t->progress.passes ||
        !pass_settings_equal(&t->plain_settings, &t->progress.settings))
        return;
    t->plain_settings.is_whole = t->settings.is_whole;
    t->settings = t->plain_settings;
    division_close(&t->division);
    text_format(t->note, sizeof t->note,
                "this loop began without costs, so it continues with its micro-batches");
}

static enum trainer_result next_for_goal(struct trainer *t, struct gradwire_task *task,
                                         uint64_t now_ns)
{
    const struct participant *p = t->participant;
    const bool has_state = t->is_alone || p->has_state;

    if (t->goal == GOAL_NONE || has_reached_goal(t) || (t->goal == GOAL_JOIN && is_on_standby(p)))
        return done(t, task);
    if (!has_state || is_leaving(t) || (t->goal == GOAL_FINISH && t->is_alone))
        return TRAINER_WAIT;
    if (t->goal == GOAL_PASS && t->progress.passes < t->pass) {
        failure_set(&t->failure, GRADWIRE_EMISMATCH,
                    "this member is in pass %" PRIu32
                    " over its data, but the run is in pass %" PRIu32,
                    t->pass + 1, t->progress.passes + 1);
        return TRAINER_FAILED;
    }
    drop_unused_costs(t);
    if (t->goal == GOAL_PASS && t->progress.is_open &&
        !pass_settings_equal(&t->settings, &t->progress.settings))
        return fail_settings(t);
    t->has_matched |= t->goal == GOAL_PASS && t->progress.is_open;
    t->settings.is_whole |= t->progress.is_open && t->progress.settings.is_whole;
    return t->is_alone ? next_alone(t, task) : next_in_group(t, task, now_ns);
}

static bool is_before_opening(const struct trainer *t)
{
    const bool is_next = t->goal == GOAL_PASS && t->pass == t->progress.passes;
    const bool is_at_barrier = t->goal == GOAL_BARRIER && !has_reached_goal(t);

    return (is_next || is_at_barrier) && !t->progress.is_open && !t->progress.is_stopped;
}

/* Leaves the agreed weights with the caller, and then closes. */
static enum trainer_result end_rounds(struct trainer *t)
{
    local_discard(t);
    if (t->rounds.is_stale)
        return local_refresh(t);
    recovery_close(t);
    local_close(t);
    return TRAINER_WORK;
}

/* In the order of urgency.  Each line may assume that nothing above it is left to do. */
static enum trainer_result choose(struct trainer *t, struct gradwire_task *task, uint64_t now_ns)
{
    struct participant *p = t->participant;
    const bool is_behind = !t->is_alone && t->applied < p->log.end.position;

    if (t->pass_end == PASS_END_LOADED && t->goal == GOAL_PASS)
        return t->rounds.is_stale ? local_refresh(t) : done(t, task);
    if (p->snapshot)
        return handover_start_load(t);
    if (sync_is_handing_in(t) && !is_leaving(t))
        return sync_hand_in(t, task);
    if (loss_check_is_running(t))
        return recovery_continue_check(t, task);
    if (t->recovery.alarm != ALARM_NONE)
        step_close(&t->step);
    if (t->step.is_open && t->has_agreed)
        return local_continue_step(t, task);
    if (t->must_end_rounds)
        return end_rounds(t);
    if (is_before_opening(t) && t->has_agreed && t->may_be_edited && !t->rounds.is_stale)
        return local_start(t);
    if (is_behind && has_reached_goal(t))
        return t->rounds.is_stale ? local_refresh(t) : done(t, task);
    if (is_behind)
        return apply(t, task, now_ns);
    if (recovery_must_check(t))
        return loss_check_begin(t);
    if (t->must_offer) {
        local_offer(t, now_ns);
        recovery_on_offer(t);
    }
    if (t->rounds.is_stale)
        return local_refresh(t);
    if (local_plan_turn(t))
        return local_sweep(t, SWEEP_MERGE);
    /* A snapshot before or between passes includes what the caller does there. */
    if (donor_needs_snapshot(&p->donor) && !has_reached_goal(t))
        return handover_save(t, task);
    if (recovery_must_keep(t, now_ns))
        return recovery_keep(t, task);
    return next_for_goal(t, task, now_ns);
}

static void publish(struct trainer *t, enum trainer_result result, uint64_t now_ns)
{
    struct participant *p = t->participant;
    struct caller *caller = &p->caller;
    const struct caller before = *caller;
    const bool is_waiting = result == TRAINER_WAIT;
    const bool has_work = t->rounds.unsent + t->rounds.offered > 0 || p->has_offer;
    const bool is_moving_state = t->task == GRADWIRE_TASK_SAVE || t->task == GRADWIRE_TASK_LOAD ||
                                 t->task == GRADWIRE_TASK_SAVE_RESULT || t->work == WORK_LOAD ||
                                 t->work == WORK_SPILL || t->task == GRADWIRE_TASK_KEEP ||
                                 t->task == GRADWIRE_TASK_RESTORE || loss_check_is_running(t);

    count_own_data(t);
    caller->totals = task_totals(t);
    caller->totals.applied = t->applied;
    p->has_news |= (caller->times.sample_ns > 0) != (t->times.sample_ns > 0);
    caller->times = t->times;
    caller->origin = t->origin;
    participant_note_activity(p, t->task, is_waiting, is_moving_state, now_ns);
    caller->must_rehearse = rehearsal_is_owed(t);
    caller->is_in_pass = !t->progress.is_stopped && !is_leaving(t) &&
                         (t->goal == GOAL_STOP || t->goal == GOAL_BARRIER ||
                          (t->goal == GOAL_PASS && t->pass == t->progress.passes));
    caller->is_idle =
        (is_waiting || t->goal != GOAL_PASS) && t->rounds.unsent == 0 && !t->must_offer;
    caller->is_finished = t->goal == GOAL_FINISH && !has_work && (is_waiting || before.is_finished);
    caller->is_leaving = t->goal == GOAL_LEAVE;
    caller->may_end_pass = progress_may_end_pass(&t->progress);
    caller->asked_end = handover_awaits_pass_end(t) ? t->pass + 1 : 0;
    caller->wants_stop = t->goal == GOAL_STOP && caller->is_in_pass;
    caller->can_save = t->can_save;
    caller->saving = t->saving;
    caller->saved_history = t->saved_history;
    p->has_news |= caller->saving != before.saving || caller->is_leaving != before.is_leaving;
    t->run = p->run;
    text_format(caller->failure, sizeof caller->failure, "%s", t->failure.text);
    p->has_news |= is_waiting != before.is_waiting || caller->is_in_pass != before.is_in_pass ||
                   caller->is_finished != before.is_finished || t->applied != before.totals.applied;
}

/* After a loss in sync, the step is repeated as the first of a view, perhaps by a newcomer. */
static void publish_repeat(struct trainer *t, struct gradwire_task *task)
{
    struct participant *p = t->participant;
    const bool had_text = p->caller.repeated[0] != '\0';

    if (t->task == GRADWIRE_TASK_COMPUTE && !t->is_alone)
        task->is_repeated =
            t->has_agreed ? repeats_include(&t->repeats, &t->progress, task) : p->exchanges == 0;
    if (task->is_repeated)
        repeats_describe(&t->progress, task, p->caller.repeated);
    else if (t->failure.code == 0)
        p->caller.repeated[0] = '\0';
    p->has_news |= had_text || task->is_repeated;
}

static void check_invariants(const struct trainer *t)
{
    const struct participant *p = t->participant;

    assert(t->is_alone || p->snapshot || t->applied <= p->log.end.position);
    assert(!t->progress.is_local || t->has_agreed);
    assert(!t->has_agreed || t->rounds.agreed);
    assert(t->has_agreed || t->rounds.offered + t->rounds.unsent == 0);
    assert(!t->rounds.is_stale || !rounds_has_own_steps(&t->rounds));
    assert(t->rounds.previewed <= t->rounds.taken);
    assert(t->rounds.previewed == 0 || t->previewed);
    assert((t->rounds.taken > 0) == (t->rounds.offered > 0));
    assert(!t->must_offer || t->rounds.offered > 0);
    assert(!t->step.is_open || !t->step.shape.is_synchronous || !t->has_agreed);
}

static void describe_needs(struct trainer *t)
{
    struct caller *caller = &t->participant->caller;

    local_follow_plan(t);
    caller->wanted = local_wanted(t, t->rounds.offered + t->rounds.unsent);
    caller->unit = task_lease_unit(t);
    caller->own_left = t->settings.has_own_data ? own_data_left(&t->own, &t->progress, 0) : 0;
    caller->own_size = t->own.size;
}

/* A step, a load or a sweep is completed even after a failure, since a checkpoint may follow. */
static enum trainer_result resume_or_choose(struct trainer *t, struct gradwire_task *task,
                                            uint64_t now_ns)
{
    if (t->update.decoded)
        return sync_apply_decoded(t, task);
    if (t->load != GRADWIRE_TASK_NONE)
        return handover_load(t, task);
    if (t->sweep.kind != SWEEP_NONE && sweep_describe(&t->sweep, &t->rounds, task))
        return TRAINER_TASK;
    if (t->sweep.kind != SWEEP_NONE) {
        t->work = WORK_SWEEP;
        return TRAINER_WORK;
    }
    if (!handover_release(t))
        return TRAINER_WORK;
    describe_needs(t);
    fail_if_rejected(t);
    if (t->failure.code != 0)
        return TRAINER_FAILED;
    check_invariants(t);
    local_end_turn(t);
    const enum trainer_result result = choose(t, task, now_ns);

    return result == TRAINER_WAIT ? result_next(t, task) : result;
}

enum trainer_result trainer_poll(struct trainer *t, struct gradwire_task *task, uint64_t now_ns)
{
    assert(t->task == GRADWIRE_TASK_NONE);
    assert(t->work == WORK_NONE);
    *task = (struct gradwire_task){.size = task->size, .file = -1};
    t->deadline_ns = UINT64_MAX;
    t->rounds.rule.spent_ns += t->is_timing_rule ? (double)(now_ns - t->task_ns) : 0;
    t->round_cpu_ns += t->is_timing_merge ? now_ns - t->task_ns : 0;
    t->is_timing_rule = t->is_timing_merge = false;
    const enum trainer_result result = resume_or_choose(t, task, now_ns);

    t->task = result == TRAINER_TASK ? task->kind : GRADWIRE_TASK_NONE;
    t->task_ns = now_ns;
    publish(t, result, now_ns);
    publish_repeat(t, task);
    recovery_publish(t);
    task->may_recover = recovery_is_armed(t);
    task->may_save = donor_awaits_request(&t->participant->donor);
    participant_take_change(t->participant); /* the trainer has seen all of it, and caused some */
    return result;
}
