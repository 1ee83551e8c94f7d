/* SPDX-License-Identifier: MIT */
#include "observer.h"

#include <cluster/util/text.h>

#include <math.h>

/* The final plan is the one at this part of the run, since the very end may call in a home member.
 */
static const double final_part = 0.9;

/* A planner may need this part of a run to measure that its plan is not allowed. */
static const double forbidden_part_max = 0.1;

/* Members finish their local steps, so a round may exceed its limit by this factor. */
static const double round_excess_max = 1.25;

struct plan_job observer_job(const struct scenario *scenario)
{
    const struct scenario_job *job = &scenario->job;

    return (struct plan_job){.count = job->parameters,
                             .parameters = job->parameters,
                             .matrix_parameters = job->has_no_matrices ? 0 : job->parameters,
                             .mode = (enum elastic_mode)job->mode,
                             .codec = job->codec,
                             .optimizer = (enum elastic_optimizer)job->optimizer,
                             .hands_in_early = job->overlaps,
                             .is_fine_tuning = job->is_fine_tuning,
                             .batch = job->batch,
                             .micro_batch = job->cost_spread > 0 ? job->batch : job->micro_batch,
                             .steps_total = job->steps,
                             .passes = 1,
                             .has_costs = job->cost_spread > 0,
                             .has_own_data = job->has_own_data,
                             .has_batch_norm = job->has_batch_norm,
                             .use_all = job->use_all};
}

static struct mark between(struct mark from, struct mark to)
{
    return (struct mark){to.time_ns - from.time_ns, to.steps - from.steps,
                         to.exchanges - from.exchanges};
}

/* Accounts for the exchanges since the mode, the codec or the number of members last changed. */
static void end_plan(struct observer *observer)
{
    const struct plan_job job = observer_job(observer->scenario);
    const struct observed_plan *plan = &observer->plan;
    const struct mark span = between(observer->plan_start, observer->latest);
    struct outcome *outcome = observer->outcome;
    bool is_allowed = true;
    double factor = 1;

    if (span.exchanges == 0)
        return;
    const double round_steps = plan->mode == ELASTIC_LOCAL ? span.steps / span.exchanges : 0;

    if (plan->mode == ELASTIC_SYNC) {
        is_allowed = quality_allows_gradients(&policy_default, &job, plan->members, plan->codec);
    } else if (plan->members > 1) {
        const uint32_t steps_max = quality_round_steps_max(&policy_default, &job, plan->members);

        is_allowed = quality_judge_rounds(&policy_default, &job, plan->members, round_steps) ==
                     ROUNDS_ALLOWED;
        is_allowed &= steps_max == 0 || round_steps <= round_excess_max * steps_max;
        factor = quality_rounds_factor(&policy_default, &job, plan->members, round_steps);
    }
    outcome->time_ns += factor * span.time_ns;
    if (!is_allowed) {
        outcome->forbidden = *plan;
        outcome->forbidden_steps += span.steps;
    }
    if (observer->plan_start.steps < final_part * observer->scenario->job.steps)
        outcome->round_steps = round_steps;
    observer->plan_start = observer->latest;
}

void observer_on_exchange(struct observer *observer, const struct observed_plan *plan,
                          struct mark mark)
{
    const struct scenario_job *job = &observer->scenario->job;
    const struct observed_plan *before = &observer->plan;
    const bool ends_loop = fmod(mark.steps * job->loops, job->steps) == 0;
    struct outcome *outcome = observer->outcome;

    if (plan->mode != before->mode || plan->codec != before->codec ||
        plan->members != before->members) {
        end_plan(observer);
        observer_on_disturbance(observer);
    }
    if (observer->latest.steps < final_part * job->steps)
        outcome->final = *plan;
    outcome->pause_ns = fmax(outcome->pause_ns, mark.time_ns - observer->latest.time_ns);
    outcome->modes |= 1u << plan->mode;
    outcome->codecs |= 1u << plan->codec;
    outcome->overlaps |= 1u << plan->overlaps;
    outcome->worked |= plan->working;
    outcome->stood_by |= plan->standing_by;
    observer->plan = *plan;
    observer->latest = mark;
    if (observer->marks_count == OBSERVER_MARKS_MAX)
        observer_on_disturbance(observer);
    /* The end of a loop costs time, so a trend must cover whole loops. */
    if (job->loops == 1 || ends_loop)
        observer->marks[observer->marks_count++] = mark;
}

void observer_on_disturbance(struct observer *observer)
{
    observer->marks_count = 0;
}

/* About the first fifth is left out, since the shares and the transport still settle there. */
bool observer_trend(const struct observer *observer, struct trend *out)
{
    const size_t half = 2 * observer->marks_count / 5;

    if (half == 0)
        return false;
    const struct mark *last = &observer->marks[observer->marks_count - 1];
    const struct mark *middle = last - half, *first = middle - half;
    const struct mark earlier = between(*first, *middle), later = between(*middle, *last);
    const struct mark span = between(*first, *last);

    *out = (struct trend){earlier.time_ns / earlier.steps, later.time_ns / later.steps,
                          span.time_ns / span.steps, span};
    return true;
}

void observer_finish(struct observer *observer, double time_ns, const struct trend *trend)
{
    struct mark *latest = &observer->latest;
    const double steps = observer->scenario->job.steps, steps_left = steps - latest->steps;

    observer->outcome->simulated_part = latest->steps / steps;
    latest->time_ns = time_ns;
    if (trend) {
        latest->time_ns += steps_left * trend->step_ns;
        latest->exchanges += steps_left * trend->span.exchanges / trend->span.steps;
        latest->steps = steps;
    }
    end_plan(observer);
}

bool outcome_is_allowed(const struct outcome *outcome, const struct scenario *scenario)
{
    return outcome->forbidden_steps <= forbidden_part_max * scenario->job.steps;
}

const char *observed_plan_text(const struct observed_plan *plan, double round_steps,
                               char out[PLAN_TEXT_MAX])
{
    text_format(out, PLAN_TEXT_MAX, "%u %s %s%s", plan->members, elastic_mode_name(plan->mode),
                codec_name(plan->codec), plan->overlaps ? "+overlap" : "");
    if (round_steps > 0)
        text_append(out, PLAN_TEXT_MAX, "/%.1f", round_steps);
    return out;
}
