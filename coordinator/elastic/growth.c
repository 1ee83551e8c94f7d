/* SPDX-License-Identifier: MIT */
#include <coordinator/elastic/growth.h>

#include <coordinator/elastic/estimate.h>
#include <coordinator/elastic/local_shares.h>
#include <coordinator/elastic/shares.h>

#include <math.h>

static const double worthwhile = 0.03; /* of the time, for a member to save */

/* A large group that scales well gains little from one member too, but nothing limits it. */
static const double good_efficiency = 0.75;

/* Rounds of so many steps double the samples that a loss takes.  A rough fit to simulations of
 * small models (tools/bench/train/merge_rules.py), where long rounds lose the rule's gain.
 */
static const double doubling_steps = 40;

static bool pays(double before_ns, double after_ns, uint32_t size)
{
    return 1 - after_ns / before_ns >= fmin(worthwhile, good_efficiency / (size + 1));
}

static double own_step_ns(const struct shares_problem *problem, struct group_member *who)
{
    return local_shares_step_ns(problem, &(struct share){who, problem->totals.batch});
}

/* The one of median speed; of two, the faster. */
static const struct group_member *typical_member(const struct shares_problem *problem)
{
    const struct group_member *typical = problem->candidates[0];
    double typical_ns = 0;

    for (uint32_t i = 0; i < problem->count; i++) {
        const double step_ns = own_step_ns(problem, problem->candidates[i]);
        uint32_t faster = 0;

        for (uint32_t j = 0; j < problem->count; j++)
            faster += own_step_ns(problem, problem->candidates[j]) < step_ns;
        if (2 * faster < problem->count && step_ns > typical_ns) {
            typical = problem->candidates[i];
            typical_ns = step_ns;
        }
    }
    return typical;
}

static struct shares best_rounds(const struct shares_problem *problem)
{
    struct shares all = {.size = problem->count};

    for (uint32_t rank = 0; rank < all.size; rank++)
        all.ranks[rank].who = problem->candidates[rank];
    return local_shares_best(problem, &all);
}

/* The measured exchange grows with the bytes of each member.  On a shared medium it grows faster,
 * but the reports do not reveal one. */
static double with_link_ns(const struct shares_problem *problem, const struct shares *rounds)
{
    const double exchange_ns = estimate_waits(problem).longest_ns *
                               estimate_bytes(problem, CODEC_F32, rounds->size) /
                               estimate_bytes(problem, CODEC_F32, problem->running.size);
    const double steps = exchange_ns / local_shares_mean_step_ns(problem, rounds);

    return rounds->step_ns * (1 + steps / doubling_steps);
}

static enum growth_limit limit_of_rounds(const struct shares_problem *now,
                                         const struct shares_problem *more)
{
    const struct shares before = best_rounds(now), after = best_rounds(more);

    if (!pays(before.step_ns, after.step_ns, now->count))
        return GROWTH_BATCH;
    return pays(with_link_ns(now, &before), with_link_ns(more, &after), now->count) ? GROWTH_OPEN
                                                                                    : GROWTH_LINK;
}

static double best_step_ns(const struct shares_problem *problem)
{
    struct shares shares;

    shares_choose(problem, &shares);
    return shares.step_ns;
}

/* Of the slowest member, if each leaf goes to the one that finishes it first. */
static double computing_ns(const struct shares_problem *problem)
{
    const struct elastic_totals *totals = &problem->totals;
    const uint32_t leaf_len = totals->has_costs ? 1 : totals->micro_batch;
    double leaf_ns[ELASTIC_MEMBERS_MAX] = {0}, next_ns[ELASTIC_MEMBERS_MAX] = {0}, end_ns = 0;

    for (uint32_t i = 0; i < problem->count; i++) {
        const struct elastic_times times = estimate_times(problem, problem->candidates[i]);

        leaf_ns[i] = elastic_compute_ns(&times, leaf_len, leaf_len);
        next_ns[i] = leaf_ns[i] + (double)(times.apply_ns + times.overhead_ns);
        if (totals->has_costs) /* a whole share is one micro-batch */
            leaf_ns[i] = (double)times.sample_ns;
    }
    for (uint32_t left = elastic_leaves(totals->batch, leaf_len); left > 0; left--) {
        uint32_t first = 0;

        for (uint32_t i = 1; i < problem->count; i++)
            first = next_ns[i] < next_ns[first] ? i : first;
        end_ns = next_ns[first];
        next_ns[first] += leaf_ns[first];
    }
    return end_ns;
}

static enum growth_limit limit_of_steps(const struct shares_problem *now,
                                        const struct shares_problem *more)
{
    const double before_ns = computing_ns(now), after_ns = computing_ns(more);

    if (pays(best_step_ns(now), best_step_ns(more), now->count))
        return GROWTH_OPEN;
    if (pays(before_ns, after_ns, now->count))
        return GROWTH_LINK;
    if (now->totals.has_costs)
        return GROWTH_BATCH;
    /* Smaller leaves do not help if the optimizer takes most of the step. */
    const double apply_ns = (double)typical_member(now)->report.times.apply_ns;

    return now->totals.micro_batch > 1 && 2 * apply_ns < before_ns ? GROWTH_LEAVES : GROWTH_BATCH;
}

enum growth_limit growth_limit(const struct shares_problem *problem)
{
    const struct shares *running = &problem->running;
    struct shares_problem now = *problem;

    if (problem->totals.batch == 0 || running->size == ELASTIC_MEMBERS_MAX ||
        !estimate_waits(problem).are_known)
        return GROWTH_OPEN;
    for (now.count = 0; now.count < running->size; now.count++) {
        now.candidates[now.count] = running->ranks[now.count].who;
        if (!estimate_is_measured(now.candidates[now.count]))
            return GROWTH_OPEN;
    }
    struct group_member newcomer = *typical_member(&now);
    struct shares_problem more = now;

    more.candidates[more.count++] = &newcomer;
    return running->is_local ? limit_of_rounds(&now, &more) : limit_of_steps(&now, &more);
}
