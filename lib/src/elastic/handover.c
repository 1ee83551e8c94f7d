/* SPDX-License-Identifier: MIT */
#include "handover.h"

#include "local_steps.h"
#include "recovery.h"
#include "task.h"

#include <cluster/util/text.h>

#include <errno.h>

static enum trainer_result give_save(struct trainer *t, struct gradwire_task *task)
{
    task->file = t->uses_files ? t->saved->file : -1;
    task->floats = t->participant->buckets.floats;
    return task_give(task, GRADWIRE_TASK_SAVE,
                     t->progress.is_local ? block_floats(t->rounds.agreed, 0) : NULL);
}

/* Steps that nobody has checked may have put NaN into the optimizer's state. */
enum trainer_result handover_save(struct trainer *t, struct gradwire_task *task)
{
    const struct participant *p = t->participant;

    if (t->has_unchecked_steps)
        return local_sweep(t, SWEEP_CHECK);
    assert(t->applied == p->log.end.position);
    t->snapshot = (struct snapshot){.history = p->log.end, .origin = t->origin};
    t->saved = t->has_failed_to_save ? block_new_file(0, NULL)
                                     : update_log_new_file(&p->log, p->log.usual_snapshot_len);
    if (!t->saved)
        return task_fail_memory(t);
    /* The whole group waits for this snapshot, and no other member has a state to disagree with. */
    task->may_round_state = t->has_unshared_state && elastic_may_compress(&p->model);
    t->has_unshared_state = false;
    return give_save(t, task);
}

bool handover_needs_pass_end(const struct trainer *t)
{
    const struct participant *p = t->participant;

    return t->pass_end == PASS_END_REACHED && t->goal == GOAL_PASS && p->ends_passes &&
           p->view.rank < p->view.size && donor_needs_pass_end(&p->donor, t->pass);
}

/* The run does not need it, so it goes on if there is no room. */
enum trainer_result handover_save_pass_end(struct trainer *t, struct gradwire_task *task)
{
    const struct update_log *log = &t->participant->log;
    const size_t len = log->usual_snapshot_len;

    t->snapshot = (struct snapshot){
        .history = {.position = t->applied, .samples = t->progress.samples}, .origin = t->origin};
    t->saved = update_log_prefers_file(log, len) ? block_new_disk_file(len, log->directory)
                                                 : block_new_file(len, NULL);
    t->pass_end = t->saved ? PASS_END_SAVING : PASS_END_NONE;
    return t->saved ? give_save(t, task) : TRAINER_WORK;
}

bool handover_awaits_pass_end(const struct trainer *t)
{
    return t->participant->ends_passes && (t->goal == GOAL_PASS || t->goal == GOAL_NONE) &&
           t->progress.passes == t->pass;
}

/* After a failure the next poll asks again, for a file in memory. */
void handover_take_state(struct trainer *t, const struct gradwire_task *task)
{
    const bool has_state =
        t->uses_files ? task->file >= 0 : block_write(t->saved, 0, task->state, task->state_len);

    t->snapshot.state_len = task->state_len;
    if (has_state && snapshot_write(t->saved, &t->snapshot, &t->progress,
                                    t->progress.is_local ? block_floats(t->rounds.agreed, 0) : NULL,
                                    t->participant->buckets.floats)) {
        t->has_failed_to_save = false;
        return;
    }
    block_release(t->saved);
    t->saved = NULL;
    if (t->pass_end == PASS_END_SAVING)
        return;
    if (t->has_failed_to_save) {
        failure_set(
            &t->failure, GRADWIRE_ENOMEM,
            "cannot store the state for another member, in a file or in memory; set TMPDIR to a "
            "directory with enough space");
    }
    t->has_failed_to_save = true;
}

/* Returns the end of the caller's pass if that has come with the snapshot, and drops any other. */
static struct block *take_pass_end(struct trainer *t)
{
    struct block *end = t->participant->pass_end;
    struct snapshot snapshot;
    struct progress progress;

    t->participant->pass_end = NULL;
    if (end && t->goal == GOAL_PASS && t->progress.passes == t->pass &&
        snapshot_read(&snapshot, &progress, end, t->participant->buckets.floats) &&
        progress.passes == t->pass + 1 && !progress.is_open)
        return end;
    block_release(end);
    return NULL;
}

/* The snapshot with this progress is about to be loaded. */
static void note_missed_passes(struct trainer *t, const struct progress *progress)
{
    const bool has_waited =
        t->goal == GOAL_PASS && t->progress.is_open && handover_awaits_pass_end(t);
    const bool is_later = progress->passes + progress->is_open > t->pass + 1;

    if (t->settings.has_own_data && t->goal == GOAL_BARRIER && progress->passes > t->pass) {
        text_format(t->note, sizeof t->note,
                    "the group has ended %u loops without this member's samples, since it was late",
                    progress->passes - t->pass);
    } else if (has_waited && is_later) {
        text_format(t->note, sizeof t->note,
                    "no member has the weights with which this loop ended, so the code after it "
                    "sees later ones, as after resuming");
    }
}

enum trainer_result handover_start_load(struct trainer *t)
{
    const uint32_t passes = t->progress.passes;
    struct progress progress;

    t->held = take_pass_end(t);
    t->pass_end = t->held ? PASS_END_LOADED : PASS_END_NONE;
    if (!t->held) {
        t->held = t->participant->snapshot;
        t->participant->snapshot = NULL;
    }
    if (!snapshot_read(&t->snapshot, &progress, t->held, t->participant->buckets.floats))
        return task_fail_history(t);
    if (progress.is_local && !rounds_open(&t->rounds))
        return task_fail_memory(t);
    if (!t->uses_files && !(t->mapped = block_map(t->held)))
        return task_fail_memory(t);
    note_missed_passes(t, &progress);
    local_discard(t);
    if (!progress.is_local)
        local_close(t);
    step_close(&t->step);
    recovery_close(t);
    t->recovery.is_unproven = progress.is_local;
    if (progress.samples != t->progress.samples) /* after a last round, it has missed nothing */
        t->recovery.watch = (struct loss_watch){.count = 0};
    t->progress = progress;
    t->applied = t->snapshot.history.position;
    t->own.used = progress.passes == passes ? t->own.used : 0;
    t->own.size = 0;
    t->hashed = 0;
    t->has_agreed = t->rounds.is_stale = progress.is_local;
    t->origin = progress.is_local ? t->snapshot.origin : 0;
    t->must_end_rounds = t->has_unchecked_steps = t->has_unshared_state = false;
    t->load = GRADWIRE_TASK_LOAD;
    t->work = WORK_LOAD;
    return TRAINER_WORK;
}

void handover_read(struct trainer *t)
{
    const struct block *agreed = t->rounds.agreed;

    if (!t->has_agreed || block_read(t->held, t->snapshot.state_len, agreed->bytes, agreed->len))
        return;
    failure_set(&t->failure, GRADWIRE_ESYS, "cannot read the group's state from its file: %s",
                strerror(errno));
    t->load = GRADWIRE_TASK_NONE;
    t->has_lost_position = true;
}

enum trainer_result handover_load(struct trainer *t, struct gradwire_task *task)
{
    const enum gradwire_task_kind kind = t->load;

    t->load = GRADWIRE_TASK_NONE;
    task->more_follow = kind == GRADWIRE_TASK_RESTORE;
    task->file = t->uses_files ? t->held->file : -1;
    task->state = t->mapped;
    task->state_len = t->snapshot.state_len;
    return task_give(task, kind, NULL);
}

/* If that fails, the entry stays in memory. */
void handover_spill(struct trainer *t)
{
    t->spilled = update_log_new_file(&t->participant->log, t->held->len);
    if (t->spilled && !block_write(t->spilled, 0, t->held->bytes, t->held->len)) {
        block_release(t->spilled);
        t->spilled = NULL;
    }
}

bool handover_release(struct trainer *t)
{
    struct participant *p = t->participant;
    const bool must_spill = t->may_spill && update_log_prefers_file(&p->log, t->held->len) &&
                            t->held->bytes && donor_needs_entry(&p->donor, t->applied - 1, t->held);

    t->may_spill = false;
    if (must_spill) {
        t->work = WORK_SPILL;
        return false;
    }
    if (t->spilled) {
        update_log_replace(&p->log, t->applied - 1, t->held, t->spilled);
        donor_replace(&p->donor, t->held, t->spilled);
    }
    if (t->pass_end == PASS_END_SAVING) {
        if (t->saved)
            donor_on_pass_end(&p->donor, t->saved, t->applied, t->pass);
        t->pass_end = PASS_END_NONE;
    } else if (t->saved && update_log_continues(&p->log, t->snapshot.history)) {
        /* Such a caller saves the state from the end of its pass.  As a second state, it would undo
         * what the receiver has done after that pass. */
        if ((t->goal == GOAL_LEAVE || t->goal == GOAL_STOP) && !t->progress.is_open)
            pass_ends_drop(&p->donor.ends, t->progress.passes - 1);
        donor_on_snapshot(&p->donor, t->saved, t->applied, t->progress.passes);
        p->has_news = true;
    }
    block_unmap(t->held, t->mapped);
    block_release(t->held);
    block_release(t->saved);
    block_release(t->spilled);
    t->held = t->saved = t->spilled = NULL;
    t->mapped = NULL;
    return true;
}
