/* SPDX-License-Identifier: MIT */
#include "sync_steps.h"

#include "task.h"

#include <math.h>

/* For how long a donor waits for a follower's request, at most and as a part of its latest task. */
static const double request_wait_ns = 1e9, request_wait_part = 0.25;

enum {
    HASH_EVERY = 32, /* exchanges */
    /* The tree costs a copy of the gradient for each level and each part.  Mode auto promises no
     * bits, so it gives the tree up for a model of more buckets. */
    TREE_BUCKETS_MAX = ELASTIC_TREE_FLOATS_MAX / BUCKET_FLOATS
};

static struct span own_share(const struct elastic_view *view)
{
    struct span share = {0, view->members[view->rank].share};

    for (uint32_t rank = 0; rank < view->rank; rank++)
        share.first += view->members[rank].share;
    return share;
}

static bool follows_tree(const struct trainer *t)
{
    const struct participant *p = t->participant;

    return p->model.mode == ELASTIC_SYNC ||
           (!t->is_alone && p->view.gradient_codec == CODEC_F32 &&
            buckets_len(&p->buckets, CODEC_F32) <= TREE_BUCKETS_MAX * p->buckets.usual_len);
}

/* This member then computes nothing, and its contribution makes all drop the step. */
static bool drops_step(const struct trainer *t)
{
    return t->goal == GOAL_STOP || (t->settings.is_whole && !t->progress.settings.is_whole);
}

/* A member that stops the run may not have begun the pass. */
static void divide_step(struct trainer *t)
{
    const struct step_shape *shape = &t->step.shape;
    const struct division_step step = {t->step.samples, shape->len, shape->avoids_single_samples};

    if (drops_step(t))
        return;
    if (!t->is_alone)
        division_follow_view(&t->division, &t->participant->view);
    /* A member that began the view with a snapshot has not seen the entry before it. */
    if (t->is_tilt_wanted && t->applied > t->participant->view.start.position)
        division_tilt(&t->division, t->applied);
    const struct division_share share = division_choose_own(&t->division, step);

    step_set_share(&t->step, share.leaf, share.len);
}

enum trainer_result sync_open_step(struct trainer *t)
{
    struct participant *p = t->participant;
    const struct pass_settings *settings = &t->progress.settings;
    const uint32_t leaves = elastic_leaves(settings->batch, pass_micro_batch(settings));
    /* Only a sum that the library gets is checked, and this one may have ended the other members.
     */
    const bool is_checked =
        p->exchanges == 0 && p->exchange.outliers.reference[CONTENT_GRADIENT] > 0;
    const bool is_sent = !t->is_alone && (p->view.count > 1 || is_checked);
    const struct step_shape shape = {
        .len = progress_step_len(&t->progress, 0),
        .leaf_len = pass_micro_batch(settings),
        .leaves = leaves,
        .share = t->is_alone ? (struct span){0, leaves} : own_share(&p->view),
        .is_synchronous = is_sent || follows_tree(t), /* otherwise as in a plain loop */
        .follows_tree = follows_tree(t) && !pass_uses_costs(settings),
        .keeps_gradient = exchange_uses_fine_buckets(&p->view),
        .avoids_single_samples = settings->avoids_single_samples};
    const size_t head_len = entry_head_len(p->view.size);
    struct block *entry = NULL;

    participant_retract(p); /* the caller may have cancelled a task that had handed in buckets */
    overlap_restart(&t->overlap);
    step_close(&t->step);
    t->step.buckets = participant_gradient_buckets(p);
    t->unapplied_compute_ns = 0;
    if (is_sent)
        entry = participant_new_entry(
            p, head_len + buckets_len(t->step.buckets, exchange_total_codec(&p->view)));
    if ((is_sent && !entry) || !step_open(&t->step, shape, entry, head_len))
        return task_fail_memory(t);
    progress_list_free(&t->progress, 0, shape.len, t->step.samples);
    if (pass_uses_costs(settings))
        divide_step(t);
    t->step_view = p->views;
    t->step_number = progress_steps(&t->progress, 0);
    t->is_step_offered = false;
    return TRAINER_WORK;
}

struct contribution sync_contribution(const struct trainer *t)
{
    return (struct contribution){.content = CONTENT_GRADIENT,
                                 .samples = t->step.computed,
                                 .loss = t->step.loss,
                                 .weights_hash = t->hashed == t->applied + 1 ? t->hash : 0};
}

static enum trainer_result next_bucket(struct trainer *t, struct gradwire_task *task)
{
    if (step_describe_bucket(&t->step, task))
        return TRAINER_TASK;
    t->work = WORK_BUCKET;
    return TRAINER_WORK;
}

static enum trainer_result next_leaf(struct trainer *t, struct gradwire_task *task)
{
    const struct elastic_view *view = &t->participant->view;

    task->may_hand_in = t->may_hand_in = view->overlaps && !view->is_trial && t->step.entry &&
                                         t->step.buckets->is_reversed &&
                                         step_is_last_leaf(&t->step);
    return task_compute(t, task);
}

/* `count` is that of an unfinished leaf, or 0. */
static struct offer describe_gradient(const struct trainer *t, double count)
{
    struct offer offer = {.contribution = sync_contribution(t),
                          .block = t->step.entry,
                          .parts_count = t->step.parts_count,
                          .adds_in_order = !t->step.shape.follows_tree,
                          .ready = t->step.ready,
                          .peak = step_peak(&t->step, count)};

    step_list_parts(&t->step, offer.parts);
    return offer;
}

static void offer_step(struct trainer *t, uint64_t now_ns)
{
    struct offer offer = describe_gradient(t, 0);

    if (t->step.shape.is_divided && t->participant->view.size > 1)
        offer.contribution.wants_tilt = timing_next_varies(&t->timing, task_totals(t).steps_total);
    if (t->goal == GOAL_STOP)
        offer.contribution = task_stop_contribution(t, false);
    t->is_step_offered = true;
    task_offer(t, &offer, now_ns);
}

/* With costs a share is one task, during which no snapshot can be saved.  A follower that
 * donor_prepare leaves out asks just after the view arrives, so a short wait spares it a step. */
static bool awaits_request(struct trainer *t, uint64_t now_ns)
{
    const struct participant *p = t->participant;
    const double task_ns = elastic_cost_ns(&t->times, t->times.task_cost);
    const uint64_t until_ns =
        p->view_ns + (uint64_t)fmin(request_wait_ns, request_wait_part * task_ns);

    if (!p->view.has_costs || !donor_awaits_request(&p->donor) || now_ns >= until_ns)
        return false;
    t->deadline_ns = until_ns;
    return true;
}

/* This view will not exchange the step, and the next would compute it again.  A trial still has to
 * time it. */
static bool awaits_main(const struct trainer *t)
{
    const struct elastic_view *view = &t->participant->view;

    return view->awaits_main && !view->is_trial && progress_may_end_pass(&t->progress);
}

enum trainer_result sync_next(struct trainer *t, struct gradwire_task *task, uint64_t now_ns)
{
    struct participant *p = t->participant;
    const struct pass_settings *settings = &t->progress.settings;

    if (!participant_is_due(p) || t->progress.is_local || p->view.batch != settings->batch ||
        p->view.micro_batch != pass_micro_batch(settings) ||
        p->view.has_costs != pass_uses_costs(settings))
        return TRAINER_WAIT;
    if (p->view.size > 1 && t->applied % HASH_EVERY == 0 && t->hashed != t->applied + 1)
        return task_give(task, GRADWIRE_TASK_HASH, NULL);
    if (!t->step.is_open || t->step_view != p->views) {
        const bool must_wait = awaits_main(t) || exchange_awaits_confirmation(&p->exchange) ||
                               awaits_request(t, now_ns);

        return must_wait ? TRAINER_WAIT : sync_open_step(t);
    }
    if (drops_step(t))
        step_abandon_leaves(&t->step);
    if (step_has_leaf(&t->step))
        return next_leaf(t, task);
    p->has_news |= p->caller.computed_view != p->views;
    p->caller.computed_view = p->views;
    if (p->view.is_trial)
        return TRAINER_WAIT;
    if (t->step.entry && t->step.ready == 0)
        return next_bucket(t, task);
    offer_step(t, now_ns);
    return sync_is_handing_in(t) ? next_bucket(t, task) : TRAINER_WAIT;
}

bool sync_is_handing_in(const struct trainer *t)
{
    const struct participant *p = t->participant;

    return t->step.is_open && t->step.entry && t->is_step_offered && p->has_offer &&
           t->step_view == p->views && p->offer.ready < t->step.buckets->count;
}

enum trainer_result sync_hand_in(struct trainer *t, struct gradwire_task *task)
{
    t->participant->offer.peak = step_peak(&t->step, 0);
    participant_hand_in(t->participant, t->step.ready);
    return sync_is_handing_in(t) ? next_bucket(t, task) : TRAINER_WORK;
}

enum trainer_result sync_apply(struct trainer *t, struct gradwire_task *task, float *total)
{
    task->is_synchronous = total || t->step.shape.is_synchronous;
    t->has_unchecked_steps |= !task->is_synchronous;
    task->floats = t->participant->buckets.floats;
    task->may_round_state = t->update.may_round_state;
    return task_give(task, GRADWIRE_TASK_STEP, total ? total : step_own_sum(&t->step));
}

enum trainer_result sync_apply_entry(struct trainer *t, struct gradwire_task *task,
                                     const struct entry *entry, uint8_t *total)
{
    const bool is_inexact = elastic_may_compress(&t->participant->model) &&
                            (pass_uses_costs(&t->progress.settings) || entry->codec != CODEC_F32);

    t->update = (struct gradient_update){
        .total = {total, entry->codec, entry->before.position},
        .step = task->step,
        .may_round_state = is_inexact && contribution_any_ends_view(entry->list, entry->count)};
    if (!total || entry->codec == CODEC_F32)
        return sync_apply(t, task, (float *)(void *)total);
    t->update.decoded = step_spare_vector(&t->step);
    if (!t->update.decoded) {
        t->has_lost_position = true;
        return task_fail_memory(t);
    }
    t->work = WORK_DECODE;
    return TRAINER_WORK;
}

enum trainer_result sync_apply_decoded(struct trainer *t, struct gradwire_task *task)
{
    float *total = t->update.decoded;

    t->update.decoded = NULL;
    task->step = t->update.step;
    return sync_apply(t, task, total);
}

bool sync_take_early(struct trainer *t, size_t first, uint64_t now_ns)
{
    const size_t ready = t->step.ready;

    assert(t->may_hand_in);
    overlap_on_hand_in(&t->overlap, step_take_early(&t->step, first), now_ns);
    return t->step.ready > ready;
}

void sync_send_early(struct trainer *t, double count)
{
    const struct offer offer = describe_gradient(t, count);

    if (t->step_view == t->participant->views && participant_is_due(t->participant))
        participant_send_early(t->participant, &offer);
}

void sync_retract(struct trainer *t)
{
    assert(t->may_hand_in);
    t->overlap.retractions += t->step.ready > 0;
    overlap_restart(&t->overlap);
    step_retract(&t->step);
    participant_retract(t->participant);
}
