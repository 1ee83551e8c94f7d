/* SPDX-License-Identifier: MIT */
#include <coordinator/elastic/plan/step_shares.h>

#include <coordinator/elastic/plan/cost.h>
#include <coordinator/job/plan_layout.h>

#include <math.h>

/* These limit memory: overlap costs a further copy of an exact gradient, or two if a share has
 * several micro-batches. */
enum { EXACT_OVERLAP_FLOATS_MAX = 1 << 24, EXACT_OVERLAP_WITH_COSTS_FLOATS_MAX = 1 << 27 };

bool step_shares_is_link_limited(const struct estimates *estimates, uint64_t members,
                                 bool is_in_use)
{
    const struct policy *policy = estimates->policy;
    const double bits = 8 * estimate_update_len(estimates->job, CODEC_F32);
    const double fast_link_ns = bits / policy->fast_link_gbit;
    const double limit_ns = fmax(1e6 * policy->short_transfer_ms, fast_link_ns);
    const double tolerance = is_in_use ? 1 + policy->drift_tolerance : 1;

    return tolerance * estimate_exact_transfer_ns(estimates, members) > limit_ns;
}

static bool should_overlap(const struct estimates *estimates, uint64_t members,
                           enum codec_kind codec)
{
    const struct plan_job *job = estimates->job;
    const uint64_t exact_max =
        job->has_costs ? EXACT_OVERLAP_WITH_COSTS_FLOATS_MAX : EXACT_OVERLAP_FLOATS_MAX;

    if (!job->hands_in_early || member_set_count(members) == 1 ||
        (codec == CODEC_F32 && job->count > exact_max))
        return false;
    return step_shares_is_link_limited(estimates, members, estimates->input->running.overlaps);
}

/* The rank's neighbours move with it.  With `takes_shares`, the shares stay where they were. */
static void move_to_front(struct step_plan *steps, uint32_t rank, bool takes_shares)
{
    struct planner_node swapped[ELASTIC_MEMBERS_MAX];
    uint32_t order[ELASTIC_MEMBERS_MAX];
    struct layout layout;

    memcpy(swapped, steps->ranks, steps->size * sizeof *swapped);
    swapped[0] = steps->ranks[rank];
    swapped[rank] = steps->ranks[0];
    plan_layout_of(swapped, steps->size, &layout);
    layout_order(&layout, steps->size, order);
    for (uint32_t i = 0; i < steps->size; i++) {
        const uint32_t leaves = takes_shares ? steps->ranks[i].leaves : swapped[order[i]].leaves;

        steps->ranks[i] = swapped[order[i]];
        steps->ranks[i].leaves = leaves;
    }
}

/* Without a home member, rank 0 is the main member.  That keeps its rank if the step is hardly
 * slower, with either its own share or that rank's. */
static void keep_main_first(const struct estimates *estimates,
                            const struct planner_problem *problem, struct step_plan *steps)
{
    const double allowed_ns = (1 + estimates->policy->switch_gain) * steps->step_ns;
    uint32_t rank = 1;

    while (rank < steps->size && !estimates->input->members[steps->ranks[rank].id].is_main)
        rank++;
    /* A member that is the main one at any rank must not cost a shared link further bytes. */
    if (rank < steps->size && estimates->has_shared_links &&
        estimates->input->members[steps->ranks[rank].id].stays_main)
        return;
    for (int takes_share = 0; rank < steps->size && takes_share < 2; takes_share++) {
        struct step_plan swapped = *steps;

        move_to_front(&swapped, rank, takes_share && !estimates->job->has_costs);
        planner_estimate(problem, &swapped);
        if (swapped.step_ns <= allowed_ns) {
            *steps = swapped;
            return;
        }
    }
}

/* The members divide each step by these speeds (lib/src/elastic/division.h). */
static void list_speeds(const struct step_plan *steps, struct plan *plan)
{
    double slowest_ns = 0;

    for (uint32_t rank = 0; rank < steps->size; rank++)
        if (steps->ranks[rank].leaf_ns > slowest_ns)
            slowest_ns = steps->ranks[rank].leaf_ns;
    for (uint32_t rank = 0; rank < steps->size; rank++) {
        const struct planner_node *node = &steps->ranks[rank];
        const double mean_samples = (double)node->leaves / ELASTIC_MEAN_COST;
        struct share *share = &plan->ranks[rank];

        share->speed.unit_time = (uint32_t)ceil(node->leaf_ns / slowest_ns * ELASTIC_UNIT_TIME_MAX);
        share->speed.fixed_cost = (uint32_t)fmin(node->apply_ns / node->leaf_ns, UINT32_MAX);
        share->cost = node->leaves;
        share->count = (uint32_t)fmax(round(mean_samples), 1);
    }
}

struct plan step_shares_choose(const struct estimates *estimates, struct step_request request)
{
    struct plan plan = plan_job_empty_plan(estimates->job);
    struct planner_node nodes[ELASTIC_MEMBERS_MAX];
    struct step_plan steps;
    uint32_t count = 0;

    plan.codec = request.codec;
    plan.overlaps = should_overlap(estimates, request.pool, request.codec);
    struct planner_problem problem = cost_step_problem(estimates, &plan);

    problem.size_min = request.size_min;
    problem.size_max = request.size_max;
    FOR_EACH_MEMBER (member, request.pool)
        nodes[count++] = cost_step_node(estimates, member);
    planner_choose(&problem, nodes, count, &steps);
    assert(steps.size > 0);
    keep_main_first(estimates, &problem, &steps);
    plan.size = steps.size;
    plan.schedule = steps.schedule;
    for (uint32_t rank = 0; rank < steps.size; rank++)
        plan.ranks[rank] =
            (struct share){.member = steps.ranks[rank].id, .count = steps.ranks[rank].leaves};
    if (plan.has_costs)
        list_speeds(&steps, &plan);
    plan.overlaps = should_overlap(estimates, plan_members(&plan), request.codec);
    cost_evaluate(estimates, &plan);
    return plan;
}
