/* SPDX-License-Identifier: MIT */
#include "fixed.h"

#include <cluster/util/text.h>

#include <math.h>
#include <stdio.h>
#include <stdlib.h>

enum order { BY_SPEED, BY_LINK, BY_CALM, ORDERS };
enum { PLANS_OF_A_SET = 7, PLANS_MAX = ORDERS * SCENARIO_MACHINES_MAX * PLANS_OF_A_SET };

/* A plan is run only while it may beat the best one by this factor. */
static const double gain_min = 1.005;

struct fixed_plans {
    const struct scenario *scenario;
    struct fixed_plan all[PLANS_MAX];
    size_t count;
};

static uint32_t size_of(uint32_t machines)
{
    return (uint32_t)__builtin_popcount(machines);
}

static double bit_ns(const struct rdt_link_config *link)
{
    return link->rate_bps > 0 ? 1e9 / (double)link->rate_bps : 0;
}

/* Returns the set of the machines that have an event of this kind. */
static uint32_t affected_by(const struct scenario *scenario, enum scenario_change change)
{
    uint32_t machines = 0;

    for (uint32_t i = 0; i < scenario->events_count; i++)
        if (scenario->events[i].change == change)
            machines |= scenario->events[i].machines;
    return machines;
}

/* Returns the set of the machines that start late or have any event. */
static uint32_t disturbed(const struct scenario *scenario)
{
    uint32_t machines = 0;

    for (uint32_t i = 0; i < scenario->events_count; i++)
        machines |= scenario->events[i].machines;
    for (uint32_t idx = 0; idx < scenario->machines_count; idx++)
        machines |= (uint32_t)(scenario->machines[idx].start_ns > 0) << idx;
    return machines;
}

/* ---------- lower bounds ---------- */

static double top_speed(const struct scenario *scenario, uint32_t idx)
{
    double speed = 1;

    for (uint32_t i = 0; i < scenario->events_count; i++)
        if (machines_have(scenario->events[i].machines, idx))
            speed = fmax(speed, scenario->events[i].speed);
    return speed;
}

/* With perfect shares, no waiting, and one optimizer step of each member for each batch. */
static double least_compute_ns(const struct scenario *scenario, const struct fixed_plan *plan)
{
    double samples_per_ns = 0, optimizer_ns = (double)INFINITY;

    for (uint32_t idx = 0; idx < scenario->machines_count; idx++) {
        if (!machines_have(plan->machines, idx))
            continue;
        const double speed = top_speed(scenario, idx);

        samples_per_ns += speed / scenario_sample_ns(scenario, idx);
        optimizer_ns = fmin(optimizer_ns, (double)scenario->machines[idx].optimizer_ns / speed);
    }
    if (plan->mode == ELASTIC_LOCAL) /* a local step may have up to a whole batch */
        optimizer_ns /= size_of(plan->machines);
    return scenario->job.batch / samples_per_ns + optimizer_ns;
}

/* In an all-reduce each member sends at least one vector, and all together 2 (n - 1) of them. */
static double least_wire_ns(const struct scenario *scenario, const struct fixed_plan *plan)
{
    const uint32_t size = size_of(plan->machines);
    double slowest_ns = 2 * (size - 1) * bit_ns(&scenario->medium);

    if (size == 1 || plan->mode == ELASTIC_LOCAL || (plan->machines & disturbed(scenario)))
        return 0;
    for (uint32_t idx = 0; idx < scenario->machines_count; idx++)
        if (machines_have(plan->machines, idx))
            slowest_ns = fmax(slowest_ns, bit_ns(&scenario->machines[idx].link));
    return slowest_ns * scenario->job.parameters * codec_bits(plan->codec);
}

/* Returns infinity if the quality rules do not allow the plan, with rounds of any length. */
static double least_factor(const struct scenario *scenario, const struct fixed_plan *plan)
{
    const struct plan_job job = observer_job(scenario);
    const uint32_t size = size_of(plan->machines);
    double factor = (double)INFINITY;

    if (plan->mode != ELASTIC_LOCAL)
        return quality_allows_gradients(&policy_default, &job, size, plan->codec) ? 1 : factor;
    if (size == 1)
        return 1;
    for (uint32_t steps = 1; steps <= scenario->job.steps; steps++)
        if (quality_judge_rounds(&policy_default, &job, size, steps) == ROUNDS_ALLOWED)
            factor = fmin(factor, quality_rounds_factor(&policy_default, &job, size, steps));
    return factor;
}

/* ---------- candidates ---------- */

static void add_plan(struct fixed_plans *list, uint32_t machines, enum elastic_mode mode,
                     enum codec_kind codec)
{
    const struct scenario *scenario = list->scenario;
    struct fixed_plan plan = {.machines = machines, .mode = mode, .codec = codec};

    for (const struct fixed_plan *at = list->all; at < list->all + list->count; at++)
        if (at->machines == machines && at->mode == mode && at->codec == codec)
            return;
    plan.least_step_ns = fmax(least_compute_ns(scenario, &plan), least_wire_ns(scenario, &plan));
    plan.least_factor = least_factor(scenario, &plan);
    assert(list->count < PLANS_MAX);
    if (isfinite(plan.least_factor))
        list->all[list->count++] = plan;
}

/* What the user has named binds the fixed plans too. */
static void add_plans(struct fixed_plans *list, uint32_t machines)
{
    const struct scenario_job *job = &list->scenario->job;
    const enum codec_kind named = (enum codec_kind)job->codec;
    const bool is_named = job->codec != STRATEGY_CODEC_AUTO, is_alone = size_of(machines) == 1;
    const uint32_t shares_max =
        job->cost_spread > 0 ? job->batch : elastic_leaves(job->batch, job->micro_batch);
    const bool needs_rounds = job->mode == ELASTIC_LOCAL;
    const bool may_step = !needs_rounds && (size_of(machines) <= shares_max || job->use_all);

    if (may_step && (is_alone || !codec_is_rotated(named)))
        add_plan(list, machines, ELASTIC_SYNC, CODEC_F32);
    if (job->mode == ELASTIC_SYNC || (is_alone && !needs_rounds))
        return;
    for (uint32_t codec = 0; may_step && codec < CODEC_LIMIT; codec++)
        if (codec_is_rotated(codec) && (!is_named || codec == named))
            add_plan(list, machines, ELASTIC_AUTO, (enum codec_kind)codec);
    if (codec_is_rotated(named))
        return;
    add_plan(list, machines, ELASTIC_LOCAL, is_named ? named : CODEC_INT8);
    add_plan(list, machines, ELASTIC_LOCAL, is_named ? named : CODEC_INT4);
    if (job->mode == ELASTIC_AUTO) /* naming a codec may make rounds longer than is allowed */
        add_plan(list, machines, ELASTIC_LOCAL, named);
}

static double sort_key(const struct scenario *scenario, enum order order, uint32_t idx)
{
    const struct rdt_link_config *link = &scenario->machines[idx].link;

    if (order == BY_LINK)
        return (double)link->delay_ns +
               bit_ns(link) * codec_bits(CODEC_INT8) * scenario->job.parameters;
    return order == BY_SPEED ? scenario_sample_ns(scenario, idx)
                             : machines_have(disturbed(scenario), idx);
}

/* The other orders break a tie. */
static bool precedes(const struct scenario *scenario, enum order order, uint32_t a, uint32_t b)
{
    const enum order keys[] = {order, BY_SPEED, BY_LINK, BY_CALM};

    for (size_t i = 0; i < sizeof keys / sizeof *keys; i++)
        if (sort_key(scenario, keys[i], a) != sort_key(scenario, keys[i], b))
            return sort_key(scenario, keys[i], a) < sort_key(scenario, keys[i], b);
    return false;
}

static void add_prefixes(struct fixed_plans *list, enum order order)
{
    const struct scenario *scenario = list->scenario;
    const uint32_t all = scenario_all_machines(scenario);
    const uint32_t lost =
        affected_by(scenario, KILL_PROCESS) | affected_by(scenario, RESTART_PROCESS);
    const bool needs_all = scenario->job.use_all || scenario->job.has_own_data;

    for (uint32_t machines = 0; machines != all;) {
        uint32_t next = 0;

        while (machines_have(machines, next))
            next++;
        for (uint32_t idx = next + 1; idx < scenario->machines_count; idx++)
            if (!machines_have(machines, idx) && precedes(scenario, order, idx, next))
                next = idx;
        machines |= 1u << next;
        if (machines == all || (!needs_all && (machines & ~lost)))
            add_plans(list, machines);
    }
}

/* ---------- the search ---------- */

static bool names_codec(const struct fixed_plan *plan)
{
    return (uint32_t)plan->codec != STRATEGY_CODEC_AUTO;
}

static int bits_of(const struct fixed_plan *plan)
{
    return names_codec(plan) ? (int)codec_bits(plan->codec) : 0;
}

/* Of plans with equal bounds, that with fewer bits is cheaper to simulate. */
static int compare_plans(const void *first, const void *other)
{
    const struct fixed_plan *a = first, *b = other;
    const double a_ns = a->least_factor * a->least_step_ns,
                 b_ns = b->least_factor * b->least_step_ns;

    if (a_ns != b_ns)
        return a_ns < b_ns ? -1 : 1;
    return bits_of(a) - bits_of(b);
}

static void try_plan(const struct simulation *simulation, bool lists_plans, struct best_plan *best)
{
    const struct fixed_plan *plan = simulation->fixed;
    const struct outcome outcome = simulation_run(simulation);
    const bool is_allowed = outcome_is_allowed(&outcome, simulation->scenario);
    char name[PLAN_TEXT_MAX], text[PLAN_TEXT_MAX];

    text_format(name, sizeof name, "machines=%#x mode=%s codec=%s", plan->machines,
                elastic_mode_name(plan->mode),
                names_codec(plan) ? codec_name(plan->codec) : "auto");
    if (outcome.failure[0]) {
        text_format(best->failure, sizeof best->failure, "with %s: %s", name, outcome.failure);
        return;
    }
    observed_plan_text(&outcome.final, outcome.round_steps, text);
    if (lists_plans && outcome.is_abandoned)
        printf("  %-38s %-22s behind after %.0f%%\n", name, text, 100 * outcome.simulated_part);
    else if (lists_plans)
        printf("  %-38s %-22s %.1f s%s\n", name, text, outcome.time_ns / 1e9,
               is_allowed ? "" : ", not allowed");
    if (outcome.is_abandoned || !is_allowed || outcome.time_ns >= best->time_ns)
        return;
    best->time_ns = outcome.time_ns;
    memcpy(best->text, text, sizeof text);
}

struct best_plan fixed_find_best(const struct simulation *base, bool lists_plans)
{
    struct fixed_plans list = {.scenario = base->scenario};
    struct best_plan best = {.time_ns = (double)INFINITY};
    struct simulation simulation = *base;

    simulation.is_verbose &= lists_plans;
    simulation.policy = policy_default;
    simulation.policy.scale_gain = policy_value_max; /* rounds keep the batch */
    for (enum order order = BY_SPEED; order < ORDERS; order++)
        add_prefixes(&list, order);
    qsort(list.all, list.count, sizeof *list.all, compare_plans);
    for (const struct fixed_plan *at = list.all; at < list.all + list.count; at++) {
        simulation.fixed = at;
        simulation.time_to_beat_ns = best.time_ns / gain_min;
        if (at->least_factor * at->least_step_ns * base->scenario->job.steps <
            simulation.time_to_beat_ns)
            try_plan(&simulation, lists_plans, &best);
    }
    if (isinf(best.time_ns) && !best.failure[0])
        text_format(best.failure, sizeof best.failure, "the quality rules allow no fixed plan");
    return best;
}
