/* SPDX-License-Identifier: MIT */
#include <coordinator/elastic/plan/round_shares.h>

#include <coordinator/elastic/plan/cost.h>
#include <coordinator/elastic/plan/places.h>
#include <coordinator/elastic/plan/quality.h>

#include <math.h>

enum {
    PERIOD_MIN_NS = 100000000, /* idle members also begin a round in each period */
    SCALES_PER_DOUBLING = 8,   /* that are tried */
    EXACT_ALONE_MAX = 1 << 22  /* floats; this limits the memory for a single member's deltas */
};

struct plan round_shares_list(const struct estimates *estimates, uint64_t members)
{
    struct plan plan = plan_job_empty_plan(estimates->job);

    FOR_EACH_MEMBER (member, members) {
        const uint32_t rank = estimates->input->members[member].is_main ? 0 : plan.size;

        plan.ranks[plan.size++].member = plan.ranks[0].member;
        plan.ranks[rank].member = member;
    }
    if (estimates->has_shared_links)
        places_order(estimates->input, &plan);
    plan.period_ns = PERIOD_MIN_NS;
    return plan;
}

enum codec_kind round_shares_log_codec(const struct plan_job *job)
{
    return codec_is_dense(job->codec) && job->codec != CODEC_INT4 ? (enum codec_kind)job->codec
                                                                  : CODEC_INT8;
}

double round_shares_settle_period(const struct estimates *estimates, double period_ns)
{
    const struct plan *running = &estimates->input->running;
    const double tolerance = 1 + estimates->policy->drift_tolerance;
    const bool is_close =
        period_ns <= tolerance * running->period_ns && running->period_ns <= tolerance * period_ns;

    return running->size > 0 && running->is_local && is_close ? running->period_ns : period_ns;
}

/* Writes the shares by rank, not yet rounded. */
static void find_exact_shares(const struct estimates *estimates, const struct plan *plan,
                              double exact[ELASTIC_MEMBERS_MAX])
{
    const double least = quality_share_min(estimates->policy, estimates->job);
    double total_speed = 0, surplus = 0;

    for (uint32_t rank = 0; rank < plan->size; rank++)
        total_speed += 1 / estimate_batch_ns(estimates, plan->ranks[rank].member);
    for (uint32_t rank = 0; rank < plan->size; rank++) {
        const double speed = 1 / estimate_batch_ns(estimates, plan->ranks[rank].member);
        const double samples = plan->scale * plan->batch * speed / total_speed;

        exact[rank] = fmin(fmax(samples, least), plan->batch);
        surplus += exact[rank] - least;
    }
    /* Mode auto keeps the batch, so the other members make up for shares that were raised. */
    const double spare = fmax(plan->batch - plan->size * least, 0);

    if (estimates->job->mode != ELASTIC_AUTO || surplus <= spare)
        return;
    for (uint32_t rank = 0; rank < plan->size; rank++)
        exact[rank] = least + (exact[rank] - least) * spare / surplus;
}

static void set_scale(const struct estimates *estimates, struct plan *plan, double scale)
{
    double exact[ELASTIC_MEMBERS_MAX] = {0};
    double remainder = 0;

    plan->scale = scale;
    find_exact_shares(estimates, plan, exact);
    for (uint32_t rank = 0; rank < plan->size; rank++) {
        plan->ranks[rank].count =
            (uint32_t)fmax(round(exact[rank] + remainder), floor(exact[rank]));
        if (estimates->job->mode == ELASTIC_AUTO) /* rounding must not change the batch */
            remainder += exact[rank] - plan->ranks[rank].count;
    }
}

/* Keeps the running scale, and also the running shares while they still suit the speeds. */
static void continue_running(const struct estimates *estimates, struct plan *plan)
{
    const struct plan *running = &estimates->input->running;
    double exact[ELASTIC_MEMBERS_MAX] = {0};
    bool is_balanced = true;

    plan->scale = estimates->job->has_own_data ? 1 : running->scale;
    find_exact_shares(estimates, plan, exact);
    for (uint32_t rank = 0; rank < plan->size; rank++) {
        const struct share *kept = plan_find(running, plan->ranks[rank].member);
        const double tolerance = 0.5 + estimates->policy->drift_tolerance * exact[rank];

        assert(kept);
        plan->ranks[rank].count = kept->count;
        is_balanced &= fabs(kept->count - exact[rank]) <= tolerance;
    }
    if (!is_balanced)
        set_scale(estimates, plan, plan->scale);
}

/* The best scale is searched for, because micro-batches and whole samples make the times uneven.
 * At a scale of `size`, equal members each take the whole batch. */
static void improve_scale(const struct estimates *estimates, struct plan *plan)
{
    const uint32_t last = (uint32_t)ceil(SCALES_PER_DOUBLING * log2(plan->size));
    double limit_ns = cost_local_progress_ns(estimates, plan) / (1 + estimates->policy->scale_gain);
    struct plan tried = *plan;

    for (uint32_t i = 0; i <= last; i++) {
        set_scale(estimates, &tried, exp2((double)i / SCALES_PER_DOUBLING));
        const double progress_ns = cost_local_progress_ns(estimates, &tried);

        if (progress_ns < limit_ns) {
            limit_ns = progress_ns;
            *plan = tried;
        }
    }
}

/* A round of H steps, whose merge takes the time of M steps, loses M / H of its time.  It also
 * needs H / D more samples, where D is `doubling_round_steps`.  So the best H is sqrt(M * D). */
static double choose_period_ns(const struct estimates *estimates, const struct plan *plan)
{
    const struct policy *policy = estimates->policy;
    const double step_ns = cost_local_step_ns(estimates, plan);
    const double merge_steps = cost_merge_ns(estimates, plan) / step_ns;
    /* Up to `round_max_steps`, longer rounds cost no loss, so they may make a merge negligible. */
    const double harmless_steps = fmin(merge_steps / policy->switch_gain, policy->round_max_steps);
    const double balanced_steps = sqrt(merge_steps * policy->doubling_round_steps);
    const double steps = fmax(policy->round_min_steps, fmax(harmless_steps, balanced_steps));
    double period_ns = steps * step_ns;

    /* Equalizing works on the delta of a round, so its rounds stay short without a peer too. */
    if (plan->size == 1 && estimates->job->merge != MERGE_EQUALIZE)
        period_ns = fmax(period_ns, 1e9 * policy->long_round_s);
    if (plan->size > 1)
        period_ns = fmin(period_ns, cost_round_steps_max(estimates->job, plan) *
                                        cost_local_batch_ns(estimates, plan));
    return fmax(period_ns, PERIOD_MIN_NS);
}

struct plan round_shares_choose(const struct estimates *estimates, uint64_t members,
                                enum codec_kind codec)
{
    const struct plan_input *input = estimates->input;
    const struct plan_job *job = estimates->job;
    struct plan plan = round_shares_list(estimates, members);
    const bool is_running = estimate_running_fits(input) && input->running.is_local &&
                            plan_members(&input->running) == members;

    plan.is_local = true;
    plan.schedule = plan.size > 2 ? ROUTE_MESH : ROUTE_DIRECT;
    plan.codec = codec;
    if (plan.size == 1)
        plan.codec = job->count <= EXACT_ALONE_MAX ? CODEC_F32 : round_shares_log_codec(job);
    if (is_running)
        continue_running(estimates, &plan);
    else
        set_scale(estimates, &plan, 1);
    if (job->mode == ELASTIC_LOCAL && !job->has_own_data)
        improve_scale(estimates, &plan);
    plan.round_steps_max = quality_round_steps_max(estimates->policy, job, plan.size);
    plan.period_ns = choose_period_ns(estimates, &plan);
    if (is_running)
        plan.period_ns = round_shares_settle_period(estimates, plan.period_ns);
    cost_evaluate(estimates, &plan);
    return plan;
}
