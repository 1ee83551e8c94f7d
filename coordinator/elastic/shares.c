/* SPDX-License-Identifier: MIT */
#include <coordinator/elastic/shares.h>

#include <coordinator/elastic/estimate.h>
#include <coordinator/elastic/gradient_plan.h>
#include <coordinator/elastic/local_shares.h>
#include <coordinator/elastic/round_plan.h>
#include <coordinator/elastic/run_length.h>
#include <coordinator/elastic/sync_shares.h>

#include <math.h>

static const double long_exchange_ns = 1e8;

/* What synchronous steps may cost for a return to them.  Leaving them needs a gain of a quarter. */
static const double affordable = 0.1, unaffordable = 0.25;

/* Compressed gradients cost less loss than rounds, so they are given up only for this speed-up. */
static const double worthwhile_over_compression = 1.5;

/* Left in the pass, since a return costs a snapshot for each member. */
enum { RETURN_STEPS_MIN = 32 };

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
    if (steps->gradient_codec != CODEC_F32)
        context.worthwhile = worthwhile_over_compression;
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
    if (problem->is_slowdown_lasting || !sync_shares_are_running(problem))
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
    gradient_plan_choose(&kept, out);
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
    if (problem->must_be_sync || codec_is_rotated(problem->model->codec)) {
        gradient_plan_choose(problem, out);
        return;
    }
    struct shares rounds = *out;

    local_shares_choose(problem, &rounds);
    keep_main(&rounds);
    round_plan_choose(problem, &rounds);
    if (mode != ELASTIC_LOCAL)
        gradient_plan_choose(problem, out);
    rounds.ends_rounds = mode == ELASTIC_AUTO && is_local && problem->may_end_rounds &&
                         has_recovered(problem, out, &rounds);
    const bool would_gain = mode == ELASTIC_AUTO && !is_local && rounds_pay(problem, out, &rounds);

    if (would_gain && may_be_stall(problem, &rounds))
        postpone_rounds(problem, &rounds, out);
    else if (would_gain || is_local)
        *out = rounds;
    assert(out->size >= 1 && out->size <= problem->count);
}
