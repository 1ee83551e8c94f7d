/* SPDX-License-Identifier: MIT */
#include "local_steps.h"

#include "task.h"

#include <math.h>

/* A member holds enough samples to keep working while the group notices that another is gone. */
static const double lease_ns = 3e9;

enum { LEASE_STEPS_MIN = 8, LEASE_STEPS_MAX = 1 << 16 };

static bool is_listed_as_active(const struct participant *p)
{
    return p->view_number != 0 && p->view.rank < p->view.size;
}

void local_follow_plan(struct trainer *t)
{
    const struct elastic_view *view = &t->participant->view;
    const uint32_t batch = t->settings.batch;

    if (!is_listed_as_active(t->participant) || !view->is_local || batch == 0)
        return;
    t->unit = view->batch == batch ? view->members[view->rank].share : (batch - 1) / view->size + 1;
    t->period_ns = view->period_ns;
}

static uint64_t unused_own_samples(const struct trainer *t)
{
    const uint64_t used = t->own_used + t->rounds.offered;

    return t->own_samples > used ? t->own_samples - used : 0;
}

uint64_t local_wanted(const struct trainer *t, uint64_t pending)
{
    const double step_ns = (double)t->times.sample_ns * t->unit + (double)t->times.apply_ns;
    const double span_ns =
        lease_ns + 2 * (double)t->period_ns + 3 * (double)t->participant->wait_ns;
    const double steps = t->times.sample_ns > 0 ? fmin(span_ns / step_ns, LEASE_STEPS_MAX) : 0;
    const bool is_done =
        t->goal == GOAL_FINISH || (t->settings.has_own_data && unused_own_samples(t) == 0);

    if (is_done && pending == 0)
        return 0;
    return (uint64_t)(t->unit + (t->unit == 0)) * (uint64_t)fmax(steps, LEASE_STEPS_MIN);
}

uint64_t local_available(const struct trainer *t)
{
    const struct participant *p = t->participant;
    const uint64_t in_progress = t->rounds.offered + t->rounds.unsent;

    if (t->goal != GOAL_PASS || t->pass != t->progress.passes || !t->has_agreed || t->unit == 0 ||
        !t->progress.is_open || (p->view_number != 0 && !is_listed_as_active(p)))
        return 0;
    const uint64_t leased = progress_leased(&t->progress, p->instance);

    if (!t->settings.has_own_data)
        return leased > in_progress ? leased - in_progress : 0;
    if (t->applied < p->view.start.position) /* earlier rounds would discard its steps */
        return 0;
    return in_progress < local_wanted(t, 0) + t->unit ? unused_own_samples(t) - t->rounds.unsent
                                                      : 0;
}

enum trainer_result local_open_step(struct trainer *t, uint64_t available)
{
    const uint64_t in_progress = t->rounds.offered + t->rounds.unsent;
    const uint32_t wanted = available <= (uint64_t)t->unit + 1 ? (uint32_t)available : t->unit;
    const uint64_t len_max = (uint64_t)TREE_LEAVES_MAX * t->settings.micro_batch;
    const uint32_t len = wanted < len_max ? wanted : (uint32_t)len_max;
    const uint32_t leaves = elastic_leaves(len, t->settings.micro_batch);

    if (!step_open(&t->step,
                   (struct step_shape){len, (len - 1) / leaves + 1, leaves, {0, leaves}, false}))
        return task_fail_memory(t);
    if (!t->settings.has_own_data)
        progress_list_leased(&t->progress, t->participant->instance, in_progress, len,
                             t->step.samples);
    for (uint32_t i = 0; t->settings.has_own_data && i < len; i++)
        t->step.samples[i] = t->own_used + in_progress + i;
    /* The others have taken about as many steps as this member since the last round. */
    t->step_number = progress_steps(&t->progress, in_progress * t->settings.batch / t->unit);
    return TRAINER_WORK;
}

enum trainer_result local_continue_step(struct trainer *t, struct gradwire_task *task)
{
    if (step_has_leaf(&t->step))
        return task_compute(t, task);
    t->step.is_open = false;
    t->is_checked = false;
    t->rounds.unsent += t->step.computed;
    loss_add(&t->rounds.unsent_loss, t->step.loss);
    task->step = t->step_number;
    return task_give(task, GRADWIRE_TASK_STEP, NULL);
}

bool local_is_round_over(const struct trainer *t, uint64_t available, uint64_t now_ns)
{
    uint64_t since_ns;

    return participant_is_due(t->participant) &&
           (available == 0 || now_ns >= t->offered_ns + t->period_ns ||
            exchange_waiting(&t->participant->exchange, &since_ns));
}

void local_offer(struct trainer *t, uint64_t now_ns)
{
    struct offer delta = {.contribution = {.content = CONTENT_DELTA,
                                           .samples = t->rounds.offered,
                                           .wanted = local_wanted(t, t->rounds.unsent),
                                           .loss = t->rounds.offered_loss},
                          .delta = t->rounds.delta};

    t->must_offer = false;
    t->times.merge_ns = task_mean_ns(t->times.merge_ns, t->round_cpu_ns);
    t->round_cpu_ns = 0;
    task_offer(t, &delta, now_ns);
}

enum trainer_result local_ask_for_samples(struct trainer *t, uint64_t now_ns)
{
    const uint64_t due_ns = t->progress.free.count > 0 ? 0 : t->offered_ns + t->period_ns;

    if (t->goal != GOAL_PASS || !participant_is_due(t->participant))
        return TRAINER_WAIT;
    if (now_ns >= due_ns)
        task_offer(t, &(struct offer){.contribution.content = CONTENT_DELTA}, now_ns);
    else
        t->deadline_ns = due_ns;
    return TRAINER_WAIT;
}

enum trainer_result local_merge(struct trainer *t, struct gradwire_task *task, bool offers)
{
    t->work = WORK_UPDATE;
    t->scale = offers ? (float)((double)t->rounds.unsent / t->progress.settings.batch) : 0;
    if (t->rounds.unsent == 0)
        return TRAINER_WORK;
    return task_give(task, GRADWIRE_TASK_GET_WEIGHTS, t->rounds.weights);
}
