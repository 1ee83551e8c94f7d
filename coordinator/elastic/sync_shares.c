/* SPDX-License-Identifier: MIT */
#include <coordinator/elastic/sync_shares.h>

#include <coordinator/elastic/estimate.h>

#include <math.h>

/* Of a micro-batch, until a member has measured its overlap. */
static const double assumed_overlap_part = 0.5;

/* With overlap, a wait beyond this factor of the estimated exchange counts as a fixed cost. */
static const double overlap_correction_max = 1.5;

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

    node.overlap_ns =
        times.overlap_ns > 0 ? (double)times.overlap_ns : assumed_overlap_part * node.leaf_ns;
    if (problem->totals.has_costs) {
        node.leaf_ns = (double)times.sample_ns / ELASTIC_MEAN_COST;
        node.apply_ns += (double)times.leaf_ns;
    }
    return node;
}

bool sync_shares_are_running(const struct shares_problem *problem)
{
    const struct shares *running = &problem->running;

    return running->size > 0 && !running->is_local && running->batch == problem->totals.batch &&
           running->micro_batch == problem->totals.micro_batch &&
           running->has_costs == problem->totals.has_costs;
}

static void describe_exchange(const struct elastic_model *model, const struct shares *shares,
                              struct planner_problem *out)
{
    out->vector_bytes = estimate_gradient_len(model, shares->gradient_codec);
    out->is_encoded = shares->gradient_codec != CODEC_F32;
    out->overlaps = shares->overlaps;
}

/* A wait shows only the end of an overlapped exchange.  So a short one says nothing about the
 * link, and a long one may also be due to a lost last packet, which fewer bytes would not cure. */
static void fit_overlapped_wait(struct planner_problem *steps, struct step_plan *running,
                                double wait_ns)
{
    if (wait_ns <= running->step_ns - running->compute_ns)
        return;
    double hidden_ns = (double)INFINITY;

    for (uint32_t rank = 0; rank < running->size; rank++)
        if (planner_overlap_ns(steps, &running->ranks[rank]) < hidden_ns)
            hidden_ns = planner_overlap_ns(steps, &running->ranks[rank]);
    steps->correction =
        fmin(fmax((hidden_ns + wait_ns) / running->exchange_ns, 1), overlap_correction_max);
    planner_estimate(steps, running);
    steps->overhead_ns = fmax(running->compute_ns + wait_ns - running->step_ns, 0);
}

/* Also estimates the running plan, if there is one. */
static struct planner_problem planner_problem(const struct shares_problem *problem,
                                              struct step_plan *running)
{
    const double wait_ns = estimate_waits(problem).least_ns;
    struct planner_problem out = {
        .leaves = elastic_leaves(problem->totals.batch, problem->totals.micro_batch),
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
    if (!sync_shares_are_running(problem))
        return out;
    describe_exchange(problem->model, &problem->running, &out);
    running->size = problem->running.size;
    running->schedule = problem->running.schedule;
    for (uint32_t rank = 0; rank < running->size; rank++) {
        running->ranks[rank] = planner_node(problem, problem->running.ranks[rank].who, rank);
        running->ranks[rank].leaves = problem->totals.has_costs
                                          ? problem->running.costs[rank]
                                          : problem->running.ranks[rank].count;
    }
    planner_estimate(&out, running);
    if (out.overlaps)
        fit_overlapped_wait(&out, running, wait_ns);
    else if (wait_ns > 0)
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

void sync_shares_choose(const struct shares_problem *problem, double margin, struct shares *out)
{
    struct planner_node nodes[ELASTIC_MEMBERS_MAX];
    struct step_plan plan;
    struct planner_problem steps = planner_problem(problem, &plan);

    describe_exchange(problem->model, out, &steps);
    steps.vector_bytes *= margin;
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

double sync_shares_running_ns(const struct shares_problem *problem)
{
    struct step_plan plan = {.step_ns = (double)INFINITY};

    planner_problem(problem, &plan);
    return plan.step_ns;
}
