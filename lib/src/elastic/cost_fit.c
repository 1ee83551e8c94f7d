/* SPDX-License-Identifier: MIT */
#include "cost_fit.h"

#include <math.h>
#include <stdlib.h>

enum { COMPARED_TASKS = 4 };

static const double distinct_ratio = 1.3;   /* of two costs; closer ones would show only noise */
static const double fixed_ratio_max = 50;   /* of the fixed cost to the larger of those */
static const double sample_max_ns = 3.6e12; /* so that a report stays valid */

/* Returns the least value that, with the smaller ones, has half of the weight; 0 without values. */
static double weighted_median(const double *values, const double *weights, uint32_t count)
{
    double median = count > 0 ? (double)INFINITY : 0;

    for (uint32_t i = 0; i < count; i++) {
        double balance = 0;

        for (uint32_t j = 0; j < count; j++)
            balance += values[j] <= values[i] ? weights[j] : -weights[j];
        if (balance >= 0 && values[i] < median)
            median = values[i];
    }
    return median;
}

bool cost_fit_are_distinct(double smaller_cost, double larger_cost)
{
    return larger_cost >= distinct_ratio * smaller_cost;
}

/* The line through two tasks gives the time of no samples. */
static double fixed_cost_of(struct timed_task small, struct timed_task large)
{
    const double unit_ns = (large.taken_ns - small.taken_ns) / (large.cost - small.cost);
    const double most = fixed_ratio_max * large.cost;
    const double fixed_cost = unit_ns > 0 ? small.taken_ns / unit_ns - small.cost : most;

    return fmin(fmax(fixed_cost, 0), most);
}

static double unit_ns_of(const struct cost_fit *fit, struct timed_task task)
{
    return task.taken_ns / (fit->fixed_cost + task.cost);
}

/* The outer task makes the better estimate, so the further out it is, the slower it may be. */
static struct timed_task faster_of(const struct cost_fit *fit, struct timed_task outer,
                                   struct timed_task inner)
{
    const double ratio = fmax(outer.cost, inner.cost) / fmin(outer.cost, inner.cost);
    const double allowance = pow(ratio, 0.2);

    return unit_ns_of(fit, outer) < allowance * unit_ns_of(fit, inner) ? outer : inner;
}

static int by_cost(const void *left, const void *right)
{
    const struct timed_task *a = left, *b = right;

    return (a->cost > b->cost) - (a->cost < b->cost);
}

static void push_front(double list[COST_FIT_HISTORY], double value)
{
    memmove(list + 1, list, (COST_FIT_HISTORY - 1) * sizeof *list);
    list[0] = value;
}

static bool add_estimate(struct cost_fit *fit)
{
    struct timed_task sorted[COMPARED_TASKS];

    memcpy(sorted, fit->tasks, sizeof sorted);
    qsort(sorted, COMPARED_TASKS, sizeof *sorted, by_cost);
    const struct timed_task small = faster_of(fit, sorted[0], sorted[1]);
    const struct timed_task large = faster_of(fit, sorted[3], sorted[2]);
    const bool are_small_ones_disturbed = small.taken_ns > distinct_ratio * large.taken_ns;

    if (!cost_fit_are_distinct(small.cost, large.cost) || are_small_ones_disturbed)
        return false;
    push_front(fit->estimates, fixed_cost_of(small, large));
    push_front(fit->spans, large.cost - small.cost);
    fit->estimates_count += fit->estimates_count < COST_FIT_HISTORY;
    fit->fixed_cost = weighted_median(fit->estimates, fit->spans, fit->estimates_count);
    return true;
}

bool cost_fit_add(struct cost_fit *fit, struct timed_task task)
{
    assert(task.cost > 0);
    if (fit->tasks_count == 1 && !fit->is_warm) {
        fit->tasks_count = 0;
        fit->is_warm = true;
    }
    memmove(fit->tasks + 1, fit->tasks, (COST_FIT_HISTORY - 1) * sizeof task);
    fit->tasks[0] = task;
    fit->tasks_count += fit->tasks_count < COST_FIT_HISTORY;
    return fit->tasks_count >= COMPARED_TASKS && add_estimate(fit);
}

void cost_fit_guess(struct cost_fit *fit)
{
    /* Two small tasks must not suggest that a whole step is as cheap as they are. */
    const double guessed_ratio_max = 5;
    const struct timed_task small = fit->tasks[1], large = fit->tasks[0];

    if (fit->estimates_count == 0 && fit->tasks_count >= 2 &&
        cost_fit_are_distinct(small.cost, large.cost))
        fit->fixed_cost = fmin(fixed_cost_of(small, large), guessed_ratio_max * large.cost);
}

uint64_t cost_fit_sample_ns(const struct cost_fit *fit)
{
    double units_ns[COST_FIT_HISTORY] = {0}, costs[COST_FIT_HISTORY] = {0};

    /* By their costs, a newcomer's first real share outweighs its small rehearsals. */
    for (uint32_t i = 0; i < fit->tasks_count; i++) {
        costs[i] = fit->tasks[i].cost;
        units_ns[i] = unit_ns_of(fit, fit->tasks[i]);
    }
    return (uint64_t)fmin(weighted_median(units_ns, costs, fit->tasks_count), sample_max_ns) + 1;
}
