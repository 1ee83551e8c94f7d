/* SPDX-License-Identifier: MIT */
#include "task.h"

#include <inttypes.h>
#include <math.h>

const struct pass_settings task_no_settings = {
    .samples = 1, .epochs = 1, .batch = 1, .micro_batch = 1};

enum trainer_result task_give(struct gradwire_task *task, enum gradwire_task_kind kind,
                              float *vector)
{
    task->kind = kind;
    task->vector = vector;
    return TRAINER_TASK;
}

enum trainer_result task_fail_memory(struct trainer *t)
{
    failure_set(&t->failure, GRADWIRE_ENOMEM, "not enough memory for vectors of %zu floats",
                t->participant->buckets.floats);
    return TRAINER_FAILED;
}

enum trainer_result task_fail_history(struct trainer *t)
{
    failure_set(&t->failure, GRADWIRE_EPEER,
                "update %" PRIu64 " of the group does not follow from this member's state",
                t->applied + 1);
    return TRAINER_FAILED;
}

struct elastic_totals task_totals(const struct trainer *t)
{
    struct elastic_totals totals = progress_totals(&t->progress);

    if (t->planned_steps > totals.steps_total)
        totals.steps_total = t->planned_steps;
    if (t->pass_planned_steps > totals.steps_total)
        totals.steps_total = t->pass_planned_steps;
    return totals;
}

bool task_keeps_micro_batches(const struct trainer *t)
{
    const struct participant *p = t->participant;

    return p->model.mode == ELASTIC_AUTO && p->caller.fitness.verdict != FITNESS_UNSTATED &&
           !pass_uses_costs(&t->settings);
}

uint32_t task_local_len(const struct trainer *t)
{
    const uint32_t members = t->participant->view.size;

    if (!task_keeps_micro_batches(t) || t->unit == 0 || members == 0 || t->settings.batch == 0)
        return t->unit;
    return elastic_whole_step_len(t->unit, members, t->settings.batch,
                                  pass_micro_batch(&t->settings));
}

uint32_t task_lease_unit(const struct trainer *t)
{
    return task_keeps_micro_batches(t) ? UNIT_MICRO_BATCH : t->unit;
}

uint64_t task_seed(const struct trainer *t, uint64_t first_sample)
{
    return hash_mix(hash_mix(t->pass, first_sample),
                    t->settings.has_own_data ? t->participant->instance : 0);
}

static void count_leaf(struct trainer *t, size_t samples)
{
    struct elastic_work *work = &t->participant->caller.work;

    work->leaves++;
    work->cost += pass_uses_costs(&t->settings) ? t->times.task_cost : samples * ELASTIC_MEAN_COST;
}

enum trainer_result task_compute(struct trainer *t, struct gradwire_task *task)
{
    if (!step_describe_leaf(&t->step, task))
        return task_fail_memory(t);
    t->times.task_cost = pass_uses_costs(&t->settings)
                             ? costs_sum(&t->division.costs, task->samples, task->samples_count)
                             : 0;
    count_leaf(t, task->samples_count);
    task->step = t->step_number;
    task->loss = (double)NAN;
    task->seed = task_seed(t, task->samples[0]);
    return TRAINER_TASK;
}

struct contribution task_stop_contribution(const struct trainer *t, bool is_local)
{
    const enum exchange_content in_pass = is_local ? CONTENT_DELTA : CONTENT_GRADIENT;

    return (struct contribution){.content = t->progress.is_open ? in_pass : CONTENT_SETTINGS,
                                 .stops = true,
                                 .settings = task_no_settings};
}

void task_offer(struct trainer *t, struct offer *offer, uint64_t now_ns)
{
    offer->contribution.serial = ++t->serial;
    if (!offer->delta)
        offer->contribution.wanted = t->participant->caller.wanted;
    if (t->settings.has_own_data) {
        offer->contribution.own_left = own_data_left(&t->own, &t->progress, t->rounds.offered);
        offer->contribution.own_size = t->own.size;
    }
    offer->contribution.unit = task_lease_unit(t);
    offer->contribution.settings.is_whole = t->goal == GOAL_PASS && t->settings.is_whole;
    offer->contribution.ends_rounds = offer->contribution.content == CONTENT_DELTA &&
                                      !offer->contribution.stops && t->rounds.unsent == 0 &&
                                      t->participant->view.ends_rounds;
    t->offered_ns = now_ns;
    participant_offer(t->participant, offer);
}
