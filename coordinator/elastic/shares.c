/* SPDX-License-Identifier: MIT */
#include <coordinator/elastic/shares.h>

#include <cluster/util/text.h>
#include <coordinator/elastic/estimate.h>
#include <coordinator/elastic/local_shares.h>
#include <coordinator/elastic/round_plan.h>
#include <coordinator/elastic/run_length.h>

#include <math.h>

static const double long_exchange_ns = 1e8;

/* What synchronous steps may cost for a return to them.  Leaving them needs a gain of a quarter. */
static const double affordable = 0.1, unaffordable = 0.25;

/* Left in the pass, since a return costs a snapshot for each member. */
enum { RETURN_STEPS_MIN = 32 };

/* ---------- synchronous steps ---------- */

/* With costs, the planner's leaf is one unit of cost. */
static struct planner_node planner_node(const struct shares_problem *problem,
                                        const struct group_member *who, uint32_t id)
{
    const struct elastic_times times = estimate_times(problem, who);
    const uint32_t micro_batch = problem->totals.micro_batch;

    struct planner_node node = {.id = id,
                                .threads = 1,
                                .leaf_ns = elastic_compute_ns(&times, micro_batch, micro_batch),
                                .apply_ns = (double)(times.apply_ns + times.overhead_ns),
                                .rtt_ns = (double)times.rtt_ns,
                                .rate_bps = (double)times.rate_bps};

    if (problem->totals.has_costs) {
        node.leaf_ns = (double)times.sample_ns / ELASTIC_MEAN_COST;
        node.apply_ns += (double)times.leaf_ns;
    }
    return node;
}

static bool runs_steps(const struct shares_problem *problem)
{
    const struct shares *running = &problem->running;

    return running->size > 0 && !running->is_local && running->batch == problem->totals.batch &&
           running->micro_batch == problem->totals.micro_batch &&
           running->has_costs == problem->totals.has_costs;
}

/* Also estimates the running plan, if there is one. */
static struct planner_problem planner_problem(const struct shares_problem *problem,
                                              struct step_plan *running)
{
    const double wait_ns = estimate_waits(problem).least_ns;
    struct planner_problem out = {
        .leaves = elastic_leaves(problem->totals.batch, problem->totals.micro_batch),
        .vector_bytes = (double)problem->model->count * sizeof(float),
        .use_all_nodes = true,
        .schedule = ROUTE_SCHEDULES,
        .correction = 1};

    if (problem->totals.has_costs) {
        out.sample_leaves = ELASTIC_MEAN_COST;
        out.leaves = problem->totals.batch * ELASTIC_MEAN_COST;
    }
    for (uint32_t i = 0; i < problem->count; i++)
        out.use_all_nodes &= !estimate_is_measured(problem->candidates[i]);
    out.use_all_nodes |= problem->use_all;
    if (!runs_steps(problem))
        return out;
    running->size = problem->running.size;
    running->schedule = problem->running.schedule;
    for (uint32_t rank = 0; rank < running->size; rank++) {
        running->ranks[rank] = planner_node(problem, problem->running.ranks[rank].who, rank);
        running->ranks[rank].leaves = problem->totals.has_costs
                                          ? problem->running.costs[rank]
                                          : problem->running.ranks[rank].count;
    }
    planner_estimate(&out, running);
    if (wait_ns > 0)
        out.correction = fmax(wait_ns / running->exchange_ns, 0.25);
    planner_estimate(&out, running);
    return out;
}

/* A plan that is hardly slower with the main member at rank 0, with its share or with that rank's.
 */
static void keep_main_in_steps(const struct shares_problem *problem,
                               const struct planner_problem *steps, struct step_plan *plan)
{
    const double allowed_ns = 1.05 * plan->step_ns;
    uint32_t rank = 1;

    while (rank < plan->size && !problem->candidates[plan->ranks[rank].id]->is_first)
        rank++;
    for (int takes_share = 0; rank < plan->size && takes_share < 2; takes_share++) {
        struct step_plan swapped = *plan;

        swapped.ranks[0] = plan->ranks[rank];
        swapped.ranks[rank] = plan->ranks[0];
        if (takes_share && !problem->totals.has_costs) {
            swapped.ranks[0].leaves = plan->ranks[0].leaves;
            swapped.ranks[rank].leaves = plan->ranks[rank].leaves;
        }
        planner_estimate(steps, &swapped);
        if (swapped.step_ns <= allowed_ns) {
            *plan = swapped;
            return;
        }
    }
}

/* The members divide each step by these speeds (lib/src/elastic/division.h). */
static void list_speeds(const struct step_plan *plan, struct shares *out)
{
    double slowest_ns = 0;

    for (uint32_t rank = 0; rank < plan->size; rank++)
        if (plan->ranks[rank].leaf_ns > slowest_ns)
            slowest_ns = plan->ranks[rank].leaf_ns;
    for (uint32_t rank = 0; rank < plan->size; rank++) {
        const struct planner_node *node = &plan->ranks[rank];
        const double mean_samples = (double)node->leaves / ELASTIC_MEAN_COST;

        out->speeds[rank] = (struct elastic_speed){
            .unit_time = (uint32_t)ceil(node->leaf_ns / slowest_ns * ELASTIC_UNIT_TIME_MAX),
            .fixed_cost = (uint32_t)fmin(node->apply_ns / node->leaf_ns, UINT32_MAX)};
        out->costs[rank] = node->leaves;
        out->ranks[rank].count = (uint32_t)fmax(round(mean_samples), 1);
    }
}

static void share_leaves(const struct shares_problem *problem, struct shares *out)
{
    struct planner_node nodes[ELASTIC_MEMBERS_MAX];
    struct step_plan plan;
    const struct planner_problem steps = planner_problem(problem, &plan);

    for (uint32_t i = 0; i < problem->count; i++)
        nodes[i] = planner_node(problem, problem->candidates[i], i);
    planner_choose(&steps, nodes, problem->count, &plan);
    keep_main_in_steps(problem, &steps, &plan);
    out->size = plan.size;
    out->schedule = plan.schedule;
    out->step_ns = plan.step_ns;
    for (uint32_t rank = 0; rank < plan.size; rank++)
        out->ranks[rank] =
            (struct share){problem->candidates[plan.ranks[rank].id], plan.ranks[rank].leaves};
    if (out->has_costs)
        list_speeds(&plan, out);
}

/* ---------- the mode ---------- */

static struct strategy_context strategy_context(const struct shares_problem *problem,
                                                const struct shares *rounds)
{
    const struct elastic_totals *totals = &problem->totals;
    struct strategy_context context = {
        .settings = {.kind = STRATEGY_AUTO,
                     .codec = rounds->codec,
                     .keeps_inner = true,
                     .overlap = true},
        /* Rounds go on across epochs. */
        .schedule = {.samples = (uint64_t)STRATEGY_PERIOD_MAX * totals->batch,
                     .batch = totals->batch,
                     .leaf = totals->micro_batch,
                     .epochs = 1},
        .parameters = problem->model->count,
        .now = {.nodes = rounds->size,
                .workers = rounds->size,
                .alone_ns = (double)INFINITY,
                .shared_ns = rounds->step_ns}};

    for (uint32_t rank = 0; rank < rounds->size; rank++) {
        const struct share alone = {rounds->ranks[rank].who, totals->batch};
        const double rtt_ns = (double)alone.who->report.times.rtt_ns;

        if (local_shares_step_ns(problem, &alone) < context.now.alone_ns)
            context.now.alone_ns = local_shares_step_ns(problem, &alone);
        context.now.rtt_ns = rtt_ns > context.now.rtt_ns ? rtt_ns : context.now.rtt_ns;
    }
    return context;
}

/* The best synchronous plan may leave members out, so its loss against `rounds` counts as waiting.
 */
static bool rounds_pay(const struct shares_problem *problem, const struct shares *steps,
                       const struct shares *rounds)
{
    struct strategy_context context = strategy_context(problem, rounds);
    struct decision decision = {.steps_max = 0};
    bool is_known = problem->running.size == 1 || estimate_waits(problem).least_ns > 0 ||
                    steps->is_exchange_long;

    context.last = (struct observation){.steps = 1,
                                        .nodes = rounds->size,
                                        .step_ns = steps->step_ns,
                                        .wait_ns = fmax(steps->step_ns - rounds->step_ns, 0)};
    /* The merge rule keeps a sample's worth, so a member that only rounds can use need add little.
     */
    if (steps->size < rounds->size && problem->model->merge != MERGE_MEAN)
        context.worthwhile = 1.12;
    strategy_auto.choose(&context, &decision);
    is_known &= problem->running.size > 0 && estimate_is_measured(problem->running.ranks[0].who);
    return is_known && rounds->size > 1 && decision.mode.exchange == EXCHANGE_DELTAS &&
           run_length_allows(problem, steps, rounds);
}

/* A gradient takes longer than the measured deltas by at most the ratio of their lengths. */
static bool has_recovered(const struct shares_problem *problem, const struct shares *steps,
                          const struct shares *rounds)
{
    const struct elastic_totals *totals = &problem->totals;
    const struct measured_waits waits = estimate_waits(problem);

    return problem->running.is_local && problem->running.size == rounds->size && waits.are_known &&
           totals->steps + RETURN_STEPS_MIN <= totals->steps_total &&
           waits.longest_ns * estimate_bytes(problem, CODEC_F32, rounds->size) <
               affordable * rounds->step_ns *
                   estimate_bytes(problem, problem->running.codec, rounds->size) &&
           steps->step_ns < (1 + affordable) * rounds->step_ns;
}

bool shares_is_exchange_long(const struct shares_problem *problem)
{
    const double bytes = estimate_bytes(problem, CODEC_F32, problem->count);

    for (uint32_t i = 0; i < problem->count; i++)
        if (problem->candidates[i]->report.times.rate_bps > 0 &&
            estimate_transfer_ns(problem, problem->candidates[i], bytes) > long_exchange_ns)
            return true;
    return false;
}

/* By the rates alone, because a stall can lengthen the reported round trips. */
static bool has_slow_link(const struct shares_problem *problem, const struct shares *rounds)
{
    const double bytes = estimate_bytes(problem, CODEC_F32, rounds->size);
    const double limit_ns = fmax(unaffordable * rounds->step_ns, long_exchange_ns);

    for (uint32_t rank = 0; rank < rounds->size; rank++) {
        const double rate_bps = (double)rounds->ranks[rank].who->report.times.rate_bps;

        if (rate_bps > 0 && 1e9 * bytes / rate_bps > limit_ns)
            return true;
    }
    return false;
}

/* Whether the gain of `rounds` rests only on the times of the latest steps.  A stall hardly changes
 * the links' rates, and further steps would say nothing about a member that has no share. */
static bool may_be_stall(const struct shares_problem *problem, const struct shares *rounds)
{
    if (problem->is_slowdown_lasting || !runs_steps(problem))
        return false;
    for (uint32_t rank = 0; rank < rounds->size; rank++)
        if (!shares_find(&problem->running, rounds->ranks[rank].who))
            return false;
    bool has_exchanged = false;

    for (uint32_t rank = 0; rank < rounds->size; rank++)
        has_exchanged |= rounds->ranks[rank].who->report.times.wait_ns > 0;
    const bool is_by_probe = rounds->is_exchange_long && !has_exchanged;

    return !is_by_probe && !has_slow_link(problem, rounds);
}

/* Plans synchronous steps for all members of `rounds`, so that they are measured further. */
static void postpone_rounds(const struct shares_problem *problem, const struct shares *rounds,
                            struct shares *out)
{
    struct shares_problem kept = *problem;

    kept.use_all = true;
    for (kept.count = 0; kept.count < rounds->size; kept.count++)
        kept.candidates[kept.count] = rounds->ranks[kept.count].who;
    share_leaves(&kept, out);
    out->loss_ns = out->step_ns - rounds->step_ns;
}

/* For shares whose order costs nothing. */
static void keep_main(struct shares *shares)
{
    for (uint32_t rank = 1; rank < shares->size; rank++) {
        const struct share share = shares->ranks[rank];

        if (share.who->is_first) {
            shares->ranks[rank] = shares->ranks[0];
            shares->ranks[0] = share;
        }
    }
}

void shares_choose(const struct shares_problem *problem, struct shares *out)
{
    const enum elastic_mode mode = problem->model->mode;
    const bool is_local = mode == ELASTIC_LOCAL || problem->must_be_local;

    assert(problem->count > 0);
    *out = (struct shares){.batch = problem->totals.batch,
                           .micro_batch = problem->totals.micro_batch,
                           .is_local = is_local,
                           .has_costs = problem->totals.has_costs,
                           .is_exchange_long = shares_is_exchange_long(problem),
                           .period_ns = ROUND_PERIOD_MIN_NS};
    if (out->batch == 0) {
        for (; out->size < problem->count; out->size++)
            out->ranks[out->size].who = problem->candidates[out->size];
        keep_main(out);
        return;
    }
    struct shares rounds = *out;

    local_shares_choose(problem, &rounds);
    keep_main(&rounds);
    round_plan_choose(problem, &rounds);
    if (mode != ELASTIC_LOCAL)
        share_leaves(problem, out);
    rounds.ends_rounds = mode == ELASTIC_AUTO && is_local && problem->may_end_rounds &&
                         has_recovered(problem, out, &rounds);
    const bool would_gain = mode == ELASTIC_AUTO && !is_local && rounds_pay(problem, out, &rounds);

    if (would_gain && may_be_stall(problem, &rounds))
        postpone_rounds(problem, &rounds, out);
    else if (would_gain || is_local)
        *out = rounds;
    assert(out->size >= 1 && out->size <= problem->count);
}

double shares_running_ns(const struct shares_problem *problem)
{
    struct step_plan plan = {.step_ns = (double)INFINITY};

    planner_problem(problem, &plan);
    return plan.step_ns;
}

/* Whether mode auto would give it a share of local rounds if the run had no end. */
static bool needs_longer_run(const struct shares_problem *problem, const struct group_member *who)
{
    struct shares_problem endless = *problem;
    struct shares now, longer;

    endless.totals.steps_total = 0;
    shares_choose(problem, &now);
    shares_choose(&endless, &longer);
    return !shares_find(&now, who) && shares_find(&longer, who);
}

void shares_explain(const struct shares_problem *problem, const struct shares *shares,
                    const struct group_member *who, struct member_plan *plan,
                    char why[BODY_TEXT_MAX])
{
    const struct elastic_times times = estimate_times(problem, who);
    const uint32_t leaf_len = shares->has_costs ? 1 : shares->micro_batch;
    const char *leaf = shares->has_costs ? "sample" : "micro-batch";
    const char *cure = shares->has_costs ? "raise batch" : "lower micro_batch or raise batch";
    const double leaf_ms =
        shares->batch > 0 ? elastic_compute_ns(&times, leaf_len, leaf_len) / 1e6 : 0;
    const double step_ms = shares->step_ns / 1e6;
    const double bytes = (double)problem->model->count * sizeof(float);

    if (!shares->is_local && shares->batch > 0 &&
        shares->size == elastic_leaves(shares->batch, leaf_len)) {
        plan->standby = STANDBY_SURPLUS;
        text_format(why, BODY_TEXT_MAX, "every %s of a step already has a member; to use it, %s",
                    leaf, cure);
    } else if (shares->is_local && shares->size == local_shares_members_max(problem)) {
        plan->standby = STANDBY_SURPLUS;
        text_format(why, BODY_TEXT_MAX,
                    "a step has too few samples for a further member; to use it, raise batch, or "
                    "accept some cost in loss with Elastic's mode local");
    } else if (shares->is_local ? !local_shares_is_too_far(problem, who) : leaf_ms >= step_ms) {
        plan->standby = STANDBY_SLOW;
        text_format(why, BODY_TEXT_MAX,
                    "it needs %.1f ms for one %s and the others finish a step in %.1f ms", leaf_ms,
                    leaf, step_ms);
        if (problem->model->mode == ELASTIC_SYNC)
            text_append(why, BODY_TEXT_MAX, "; to use it, %s or use mode auto",
                        shares->has_costs ? "raise batch" : "lower micro_batch");
    } else if (!shares->is_local &&
               estimate_transfer_ns(problem, who, bytes) < 0.02 * shares->step_ns) {
        plan->standby = STANDBY_SURPLUS;
        text_format(why, BODY_TEXT_MAX,
                    "a step has too few %s for it to be shorter with a further member; "
                    "to use it, %s",
                    shares->has_costs ? "samples" : "micro-batches", cure);
    } else {
        plan->standby = STANDBY_NETWORK;
        text_format(
            why, BODY_TEXT_MAX,
            "exchanging %.0f kB with it at %.2f Mbit/s costs more than it saves of a step of "
            "%.1f ms; raise batch%s or use a faster link",
            ceil(bytes / 1e3), 8e-6 * (double)times.rate_bps, step_ms,
            problem->model->mode == ELASTIC_SYNC ? ", use mode auto" : "");
    }
    if (needs_longer_run(problem, who))
        text_append(
            why, BODY_TEXT_MAX,
            "; a longer run would use it too, as would Elastic's mode local at some cost in loss");
}
