/* SPDX-License-Identifier: MIT */
#include "cost_fit.h"

#include <math.h>

static const double distinct_ratio = 1.3;   /* of two costs; closer ones would show only noise */
static const double fixed_ratio_max = 5;    /* of the fixed cost to the larger of those */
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

static void compare_tasks(struct cost_fit *fit, struct timed_task a, struct timed_task b)
{
    const struct timed_task small = a.cost < b.cost ? a : b, large = a.cost < b.cost ? b : a;

    if (large.cost < distinct_ratio * small.cost)
        return;
    const double unit_ns = (large.taken_ns - small.taken_ns) / (large.cost - small.cost);
    const double most = fixed_ratio_max * large.cost;
    const double fixed_cost = unit_ns > 0 ? small.taken_ns / unit_ns - small.cost : most;

    memmove(fit->fixed_costs + 1, fit->fixed_costs, (COST_FIT_HISTORY - 1) * sizeof(double));
    fit->fixed_costs[0] = fmin(fmax(fixed_cost, 0), most);
    fit->fixed_costs_count += fit->fixed_costs_count < COST_FIT_HISTORY;
}

static void record(struct cost_fit *fit, struct timed_task task)
{
    if (fit->tasks_count == 1 && !fit->is_warm) {
        fit->tasks_count = 0;
        fit->is_warm = true;
    }
    if (fit->tasks_count > 0)
        compare_tasks(fit, fit->tasks[0], task);
    memmove(fit->tasks + 1, fit->tasks, (COST_FIT_HISTORY - 1) * sizeof task);
    fit->tasks[0] = task;
    fit->tasks_count += fit->tasks_count < COST_FIT_HISTORY;
}

void cost_fit_add(struct cost_fit *fit, struct elastic_times *times, uint64_t taken_ns)
{
    static const double equal_weights[COST_FIT_HISTORY] = {1, 1, 1, 1, 1};
    double units_ns[COST_FIT_HISTORY] = {0}, costs[COST_FIT_HISTORY] = {0};

    assert(times->task_cost > 0);
    record(fit, (struct timed_task){(double)times->task_cost, (double)taken_ns});
    const double fixed_cost =
        weighted_median(fit->fixed_costs, equal_weights, fit->fixed_costs_count);

    /* By their costs, a newcomer's first real share outweighs its small rehearsals. */
    for (uint32_t i = 0; i < fit->tasks_count; i++) {
        costs[i] = fit->tasks[i].cost;
        units_ns[i] = fit->tasks[i].taken_ns / (fixed_cost + costs[i]);
    }
    const double unit_ns = weighted_median(units_ns, costs, fit->tasks_count);

    times->sample_ns = (uint64_t)fmin(unit_ns * ELASTIC_MEAN_COST, sample_max_ns) + 1;
    times->leaf_ns = (uint64_t)(unit_ns * fixed_cost);
}
