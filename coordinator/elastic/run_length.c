/* SPDX-License-Identifier: MIT */
#include <coordinator/elastic/run_length.h>

#include <math.h>

enum {
    /* Twice what the members enforce, so that an optimistic estimate does not make them wait. */
    ROUNDS_MIN = 2 * ELASTIC_ROUNDS_MIN,
    /* About as many as in the run from scratch in which rounds cost little (docs/benchmarks). */
    HARMLESS_ROUNDS_MIN = 128,
    ROUNDS_LEFT_MIN = 4 /* nothing overlaps the last exchange */
};

static bool is_limited(const struct shares_problem *problem)
{
    return problem->model->mode == ELASTIC_AUTO && problem->totals.steps_total > 0 &&
           !problem->totals.has_own_data;
}

double run_length_exchange_steps_max(const struct shares_problem *problem)
{
    if (!is_limited(problem))
        return (double)INFINITY;
    return (double)elastic_round_steps_max(problem->totals.steps_total);
}

bool run_length_allows(const struct shares_problem *problem, const struct shares *steps,
                       const struct shares *rounds)
{
    const struct elastic_totals *totals = &problem->totals;
    const bool is_asked_for = problem->use_all && steps->size < rounds->size;

    if (problem->model->is_fine_tuning && elastic_may_compress(problem->model))
        return is_asked_for;
    if (!is_limited(problem) || is_asked_for)
        return true;
    const double steps_left = (double)totals->steps_total - (double)totals->steps;
    /* A script that has begun a second pass probably has one for each epoch. */
    const bool may_continue = totals->passes > 1;
    const double rounds_min =
        elastic_may_compress(problem->model) ? HARMLESS_ROUNDS_MIN : ROUNDS_MIN;

    return (double)totals->steps_total >= rounds_min * rounds->round_steps &&
           (may_continue || steps_left >= ROUNDS_LEFT_MIN * rounds->round_steps);
}
