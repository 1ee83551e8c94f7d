/* SPDX-License-Identifier: MIT */
#include <coordinator/elastic/plan/cost.h>

#include <coordinator/elastic/plan/places.h>
#include <coordinator/elastic/plan/quality.h>

#include <math.h>

/* The CPU time for encoding and decoding a value, as `codec-bench` measures it. */
static const double gradient_codec_ns_per_float = 4.5, delta_codec_ns_per_float = 2;

static const double state_bytes_per_float = COST_STATE_FLOATS * sizeof(float);
static const double disk_bytes_per_s = 100e6;

enum {
    VIEW_ROUND_TRIPS = 3,  /* to halt, to install and to start */
    PASS_END_EXCHANGES = 2 /* the one in flight and the last, which no steps overlap */
};

/* A group returns to more bits only if the link could carry somewhat more than those. */
static double planned_len(const struct estimates *estimates, const struct plan *plan)
{
    const struct plan *running = &estimates->input->running;
    const bool is_comparable =
        running->size > 1 && running->is_local == plan->is_local && !running->serves_follower;
    const bool has_more_bits =
        is_comparable && codec_bits(plan->codec) > codec_bits(running->codec);
    const double reserve = has_more_bits ? estimates->policy->drift_tolerance : 0;

    return (1 + reserve) * estimate_update_len(estimates->job, plan->codec);
}

static double encoded_ratio(const struct plan_job *job, enum codec_kind codec)
{
    return estimate_update_len(job, codec) / estimate_update_len(job, CODEC_F32);
}

/* The links of hosts and zones then carry the cost, and a node's own rate counts only on its host.
 */
static void place_node(const struct estimates *estimates, uint32_t member,
                       struct planner_node *node)
{
    uint64_t neighbours[LAYOUT_LEVELS];

    for (int level = 0; level < LAYOUT_LEVELS; level++) {
        neighbours[level] = places_neighbours(estimates->input, estimates->present, member,
                                              (enum layout_level)level);
        node->place[level] = (uint16_t)member_set_first(neighbours[level] | member_set_of(member));
        node->shared_bytes_per_s[level] = (double)estimates->times[member].link_bytes_per_s[level];
    }
    node->rate_bps = member_set_count(neighbours[LAYOUT_HOST]) > 1
                         ? estimate_rate_among(estimates, member, neighbours[LAYOUT_HOST])
                         : (double)INFINITY;
}

/* ---------- synchronous steps ---------- */

struct planner_problem cost_step_problem(const struct estimates *estimates, const struct plan *plan)
{
    const struct plan_job *job = estimates->job;
    struct planner_problem problem = {.leaves = elastic_leaves(job->batch, job->micro_batch),
                                      .vector_bytes = planned_len(estimates, plan),
                                      .schedule = ROUTE_SCHEDULES,
                                      .correction = fmax(estimates->correction, 1),
                                      .overhead_ns = estimates->overhead_ns,
                                      .medium_bps = estimates->medium_bytes_per_s,
                                      .is_encoded = plan_compresses_gradients(plan),
                                      .overlaps = plan->overlaps};

    const bool follows_tree =
        !job->has_costs && (job->mode == ELASTIC_SYNC || job->count <= ELASTIC_TREE_FLOATS_MAX);

    problem.encoded_ratio = encoded_ratio(job, plan->codec);
    problem.cuts_by_layout = estimates->has_shared_links && !problem.is_encoded && !follows_tree;
    if (problem.is_encoded)
        problem.codec_ns = gradient_codec_ns_per_float * (double)job->parameters;
    if (job->has_costs) { /* a leaf is then one unit of cost */
        problem.sample_leaves = ELASTIC_MEAN_COST;
        problem.leaves = job->batch * ELASTIC_MEAN_COST;
    }
    return problem;
}

struct planner_node cost_step_node(const struct estimates *estimates, uint32_t member)
{
    const struct elastic_times *times = &estimates->times[member];
    const uint32_t micro_batch = estimates->job->micro_batch;
    struct planner_node node = {.id = member,
                                .threads = 1,
                                .leaf_ns = elastic_compute_ns(times, micro_batch, micro_batch),
                                .apply_ns = (double)(times->apply_ns + times->overhead_ns),
                                .rtt_ns = (double)times->rtt_ns,
                                .rate_bps = (double)times->rate_bps};

    /* Until the overlap is measured, the backward pass is taken to be half of a micro-batch. */
    node.overlap_ns = times->overlap_ns > 0 ? (double)times->overlap_ns : node.leaf_ns / 2;
    if (estimates->job->has_costs) {
        node.leaf_ns = (double)times->sample_ns / ELASTIC_MEAN_COST;
        node.apply_ns += (double)times->leaf_ns;
    }
    if (estimates->has_shared_links)
        place_node(estimates, member, &node);
    return node;
}

static void estimate_steps(const struct estimates *estimates, const struct plan *plan,
                           struct step_plan *steps)
{
    const struct plan *running = &estimates->input->running;
    struct planner_problem problem = cost_step_problem(estimates, plan);

    /* A wait can be shorter than the exchange, because some members start early.  That says nothing
     * about a plan with other members or more bytes. */
    if (!running->is_local && plan_members(plan) == plan_members(running) &&
        codec_bits(plan->codec) <= codec_bits(running->codec))
        problem.correction = estimates->correction;
    steps->size = plan->size;
    steps->schedule = plan->schedule;
    for (uint32_t rank = 0; rank < plan->size; rank++) {
        const struct share *share = &plan->ranks[rank];

        steps->ranks[rank] = cost_step_node(estimates, share->member);
        steps->ranks[rank].leaves = plan->has_costs ? share->cost : share->count;
    }
    planner_estimate(&problem, steps);
    steps->exchange_ns *= problem.correction;
}

static void evaluate_steps(const struct estimates *estimates, struct plan *plan)
{
    struct step_plan steps;

    estimate_steps(estimates, plan, &steps);
    plan->exchange_ns = steps.exchange_ns;
    plan->round_steps = 0;
    plan->step_ns = steps.step_ns;
    /* Only rounds are known to avoid this.  A single member would still make its own pauses. */
    plan->score_ns = plan->step_ns + estimates->straggling_ns;
}

/* ---------- rounds ---------- */

static double sum_of_shares(const struct plan *plan)
{
    double sum = 0;

    for (uint32_t rank = 0; rank < plan->size; rank++)
        sum += plan->ranks[rank].count;
    return sum;
}

static uint32_t local_step_len(const struct plan_job *job, const struct plan *plan,
                               const struct share *share)
{
    if (!plan_job_keeps_micro_batches(job))
        return share->count;
    return elastic_whole_step_len(share->count, plan->size, job->batch, job->micro_batch);
}

static double local_step_ns(const struct estimates *estimates, const struct plan *plan,
                            const struct share *share)
{
    const struct elastic_times *times = &estimates->times[share->member];
    const uint32_t len = local_step_len(estimates->job, plan, share);

    return elastic_compute_ns(times, len, estimates->job->micro_batch) + (double)times->apply_ns;
}

/* Returns the time for the samples of the share, which may be more or less than a local step. */
static double share_step_ns(const struct estimates *estimates, const struct plan *plan,
                            const struct share *share)
{
    const uint32_t len = local_step_len(estimates->job, plan, share);
    const double step_ns = local_step_ns(estimates, plan, share);

    return len == share->count ? step_ns : step_ns * share->count / len;
}

double cost_local_step_ns(const struct estimates *estimates, const struct plan *plan)
{
    double samples_per_ns = 0;

    for (const struct share *share = plan->ranks; share < plan->ranks + plan->size; share++)
        samples_per_ns += share->count / share_step_ns(estimates, plan, share);
    return sum_of_shares(plan) / samples_per_ns;
}

double cost_local_batch_ns(const struct estimates *estimates, const struct plan *plan)
{
    return cost_local_step_ns(estimates, plan) * plan->batch / sum_of_shares(plan);
}

/* With the batch B taken as critical and shares that sum to S, a loss needs a number of samples
 * that is proportional to S + B (McCandlish et al. 2018, "An Empirical Model of Large-Batch
 * Training").  A sum below the batch comes from rounding, and must not count as a gain. */
static double large_batch_factor(const struct plan *plan)
{
    return (fmax(sum_of_shares(plan) / plan->batch, 1) + 1) / 2;
}

double cost_local_progress_ns(const struct estimates *estimates, const struct plan *plan)
{
    return cost_local_batch_ns(estimates, plan) * large_batch_factor(plan);
}

double cost_merge_ns(const struct estimates *estimates, const struct plan *plan)
{
    uint64_t slowest_ns = 0;

    FOR_EACH_MEMBER (member, plan_members(plan))
        if (estimates->times[member].merge_ns > slowest_ns)
            slowest_ns = estimates->times[member].merge_ns;
    return (double)slowest_ns + delta_codec_ns_per_float * (double)estimates->job->count;
}

double cost_round_steps_max(const struct plan_job *job, const struct plan *plan)
{
    const double steps = (double)elastic_round_steps_max(job->has_own_data ? 0 : job->steps_total);

    return plan->round_steps_max > 0 ? fmin(steps, plan->round_steps_max) : steps;
}

/* Returns the time that a round takes on the busiest link of a host or a zone. */
static double shared_round_transfer_ns(const struct estimates *estimates, const struct plan *plan)
{
    const struct planner_problem problem = {.sample_leaves = 1,
                                            .is_encoded = plan->codec != CODEC_F32,
                                            .encoded_ratio =
                                                encoded_ratio(estimates->job, plan->codec),
                                            .cuts_by_layout = plan->codec == CODEC_F32};
    struct step_plan nodes;
    double vectors[ELASTIC_MEMBERS_MAX], longest_s = 0;

    nodes.schedule = plan->schedule == ROUTE_DIRECT ? ROUTE_DIRECT : ROUTE_MESH;
    nodes.size = plan->size;
    for (uint32_t rank = 0; rank < plan->size; rank++)
        nodes.ranks[rank] = cost_step_node(estimates, plan->ranks[rank].member);
    for (int level = 0; level < LAYOUT_LEVELS; level++) {
        planner_link_vectors(&problem, &nodes, (enum layout_level)level, vectors);
        for (uint32_t rank = 0; rank < plan->size; rank++) {
            const double link_s = vectors[rank] * planned_len(estimates, plan) /
                                  nodes.ranks[rank].shared_bytes_per_s[level];

            longest_s = link_s > longest_s ? link_s : longest_s;
        }
    }
    return 1e9 * longest_s;
}

/* Each member sends all but its own part of a delta, and then its part of the total to all. */
static double round_exchange_ns(const struct estimates *estimates, const struct plan *plan)
{
    const double len = 2.0 * (plan->size - 1) / plan->size * planned_len(estimates, plan);
    const double medium_ns = estimates->medium_bytes_per_s > 0
                                 ? 1e9 * plan->size * len / estimates->medium_bytes_per_s
                                 : 0;
    const uint64_t members = plan_members(plan);
    double slowest_ns = 0;

    if (plan->size == 1)
        return 0;
    const bool shares_links =
        estimates->has_shared_links && !places_are_flat(estimates->input, members);
    const double shared_ns = shares_links ? shared_round_transfer_ns(estimates, plan) : 0;

    FOR_EACH_MEMBER (member, members) {
        const double rtt_ns = (double)estimates->times[member].rtt_ns;
        const double transfer_ns =
            shares_links ? shared_ns : 1e9 * len / estimate_rate_among(estimates, member, members);

        slowest_ns = fmax(slowest_ns, fmax(transfer_ns, medium_ns) + rtt_ns);
    }
    const double correction =
        estimates->input->running.is_local ? estimates->correction : fmax(estimates->correction, 1);

    return correction * slowest_ns + estimates->overhead_ns;
}

/* Rounds that have yet to begin must repay their end within the steps that are left. */
static double steps_between_pass_ends(const struct estimates *estimates)
{
    const struct plan_job *job = estimates->job;

    if (job->passes > 1)
        return fmax((double)job->steps / (job->passes - 1), 1);
    if (estimates->input->must_be_local && job->steps_total > 0)
        return (double)job->steps_total;
    return fmax(estimate_steps_left(job), 1);
}

/* Returns the time for a batch if each member waits once it has done its part of the longest round.
 * Members merge and offer only between two steps, which adds the slowest step to the exchange. */
static double limited_batch_ns(const struct estimates *estimates, const struct plan *plan)
{
    const struct share *end = plan->ranks + plan->size;
    const double own_steps_max =
        cost_round_steps_max(estimates->job, plan) * plan->batch / sum_of_shares(plan);
    double slowest_ns = 0, samples = 0;

    for (const struct share *share = plan->ranks; share < end; share++)
        slowest_ns = fmax(slowest_ns, local_step_ns(estimates, plan, share));
    const double round_ns = plan->exchange_ns + slowest_ns;

    for (const struct share *share = plan->ranks; share < end; share++)
        samples +=
            share->count * fmin(round_ns / share_step_ns(estimates, plan, share), own_steps_max);
    return round_ns * plan->batch / samples;
}

/* A round lasts for its period or its exchange, whichever is longer.  The members keep stepping
 * meanwhile, unless the round already has the most steps that it may have. */
static void evaluate_rounds(const struct estimates *estimates, struct plan *plan)
{
    const struct plan_job *job = estimates->job;
    const double batch_ns = cost_local_batch_ns(estimates, plan);

    plan->exchange_ns = round_exchange_ns(estimates, plan);
    const double round_ns = fmax(fmax(plan->period_ns, plan->exchange_ns), batch_ns);

    plan->round_steps = fmin(round_ns / batch_ns, cost_round_steps_max(job, plan));
    const double busy_ns = batch_ns + cost_merge_ns(estimates, plan) / plan->round_steps;
    const double pass_end_ns =
        PASS_END_EXCHANGES * plan->exchange_ns / steps_between_pass_ends(estimates);

    plan->step_ns = fmax(busy_ns, limited_batch_ns(estimates, plan)) + pass_end_ns;
    plan->score_ns = plan->step_ns * large_batch_factor(plan) *
                     quality_rounds_factor(estimates->policy, job, plan->size, plan->round_steps);
}

/* ---------- any plan ---------- */

/* Returns the idle time that is due to neither the exchange nor unequal shares. */
static double unexplained_idle_ns(const struct estimates *estimates)
{
    struct step_plan steps;
    double busy_ns = 0;

    estimate_steps(estimates, &estimates->input->running, &steps);
    for (const struct planner_node *node = steps.ranks; node < steps.ranks + steps.size; node++)
        busy_ns += (node->leaves * node->leaf_ns + node->apply_ns) / steps.size;
    return fmax(busy_ns + (double)estimates->input->idle_ns - steps.step_ns, 0);
}

/* Returns the time that the running steps have really taken, or infinity if that is unknown. */
static double observed_step_ns(const struct estimates *estimates, const struct step_plan *steps)
{
    double sum_ns = 0;

    for (const struct planner_node *node = steps->ranks; node < steps->ranks + steps->size;
         node++) {
        const uint64_t idle_ns = estimates->input->members[node->id].idle_ns;

        if (idle_ns == 0)
            return (double)INFINITY;
        sum_ns += node->leaves * node->leaf_ns + node->apply_ns + (double)idle_ns;
    }
    return sum_ns / steps->size;
}

/* A short wait says nothing about the link, since overlap or a member's early start can hide it,
 * but short steps do.  With overlap, a long wait may be due to a lost last packet, which fewer
 * bytes would not cure. */
static void calibrate_steps(struct estimates *estimates, const struct step_plan *steps,
                            double wait_ns)
{
    const double observed_ns =
        fmax(observed_step_ns(estimates, steps), steps->compute_ns + wait_ns);

    if (estimates->input->running.overlaps)
        estimates->overhead_ns = fmax(steps->compute_ns + wait_ns - steps->step_ns, 0);
    else
        estimates->correction = fmax(wait_ns / steps->exchange_ns, 1);
    if (observed_ns < steps->step_ns)
        estimates->correction = 1 - (steps->step_ns - observed_ns) / steps->exchange_ns;
}

/* The member that starts last waits least, which is what the network adds to a synchronous step.
 * The longest wait is the time of a round's exchange. */
void cost_calibrate(struct estimates *estimates)
{
    const struct plan *running = &estimates->input->running;
    double least_ns = (double)INFINITY, longest_ns = 0;
    struct step_plan steps;

    estimates->correction = 1;
    estimates->overhead_ns = 0;
    estimates->straggling_ns = running->is_local && running->size > 1 ? running->straggling_ns : 0;
    if (running->size < 2 || !estimate_is_running_measured(estimates))
        return;
    if (estimates->input->has_moved) /* the waits are those of different routes */
        return;
    FOR_EACH_MEMBER (member, plan_members(running)) {
        /* What a late member has cost says nothing about the others' links. */
        if (plan_member_is_late(&estimates->input->members[member]))
            return;
        least_ns = fmin(least_ns, (double)estimates->times[member].wait_ns);
        longest_ns = fmax(longest_ns, (double)estimates->times[member].wait_ns);
    }
    if (running->is_local) {
        estimates->correction = longest_ns / round_exchange_ns(estimates, running);
        return;
    }
    estimate_steps(estimates, running, &steps);
    calibrate_steps(estimates, &steps, least_ns);
    estimates->straggling_ns = unexplained_idle_ns(estimates);
}

void cost_evaluate(const struct estimates *estimates, struct plan *plan)
{
    if (plan->is_local)
        evaluate_rounds(estimates, plan);
    else
        evaluate_steps(estimates, plan);
    plan->shares_medium = estimates->medium_bytes_per_s > 0;
    plan->straggling_ns = estimates->straggling_ns;
    plan->score_ns *= 1 + estimates->policy->inexact_gain * cost_inexactness(plan);
}

double cost_inexactness(const struct plan *plan)
{
    if (plan->size == 1 || (!plan->is_local && plan->codec == CODEC_F32))
        return 0;
    if (plan->codec == CODEC_ROT8)
        return 1;
    if (plan->codec == CODEC_INT4) /* its rounding error is sent with the next delta */
        return 2.5;
    return plan->codec == CODEC_ROT4 ? 3 : 2;
}

double cost_snapshot_ns(uint64_t count)
{
    return 1e9 * state_bytes_per_float * (double)count / disk_bytes_per_s;
}

double cost_state_transfer_ns(uint64_t count, uint64_t rate_bytes_per_s)
{
    return 1e9 * state_bytes_per_float * (double)count / (double)rate_bytes_per_s;
}

/* When rounds end, one member sends its optimizer state to all the others. */
double cost_change_ns(const struct estimates *estimates, const struct plan *next)
{
    const bool was_local = estimates->input->must_be_local;
    double longest_ns = 0;

    FOR_EACH_MEMBER (member, plan_members(next)) {
        const struct elastic_times *times = &estimates->times[member];
        const double rate = estimate_rate_among(estimates, member, plan_members(next));
        double change_ns = VIEW_ROUND_TRIPS * (double)times->rtt_ns;

        if (was_local && !next->is_local) {
            change_ns +=
                cost_snapshot_ns(estimates->job->count) +
                (next->size - 1) * cost_state_transfer_ns(estimates->job->count,
                                                          (uint64_t)fmin(rate, (double)INT64_MAX));
        }

        longest_ns = fmax(longest_ns, change_ns);
    }
    return longest_ns;
}
