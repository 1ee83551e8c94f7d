/* SPDX-License-Identifier: MIT */
#include "cost_fit.h"

#include <math.h>
#include <stdlib.h>

enum { COMPARED_TASKS = 4 };

static const double distinct_ratio = 1.3;   /* of two costs; closer ones would show only noise */
static const double fixed_ratio_max = 50;   /* of the fixed cost to a task's */
static const double sample_max_ns = 3.6e12; /* so that a report stays valid */

static const double disturbed_ratio = 1.3; /* of a task's time to the expected one */
static const double standard_errors = 1.5; /* from the mean to each end of the range */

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

static struct cost_estimate fit_line(const struct timed_task *tasks, uint32_t count)
{
    double mean_cost = 0, mean_ns = 0, xx = 0, xy = 0, yy = 0;

    for (uint32_t i = 0; i < count; i++) {
        mean_cost += tasks[i].cost / count;
        mean_ns += tasks[i].taken_ns / count;
    }
    for (uint32_t i = 0; i < count; i++) {
        const double x = tasks[i].cost / mean_cost - 1, y = tasks[i].taken_ns / mean_ns - 1;

        xx += x * x;
        xy += x * y;
        yy += y * y;
    }
    /* Noise may take the slope beyond 0 or 1, and must do so to average out, but not far. */
    return (struct cost_estimate){.mean_cost = mean_cost,
                                  .variable_part = fmin(fmax(xy / xx, -0.5), 1.5),
                                  .weight = xx,
                                  .squared_residuals = fmax(yy - xy * xy / xx, 0),
                                  .degrees_of_freedom = count - 2};
}

/* Returns the fixed cost with which the estimates' tasks have this variable part on average. */
static double solve_fixed_cost(const struct cost_fit *fit, double variable_part)
{
    enum { BISECTIONS = 32 };
    const struct cost_estimate *const end = fit->estimates + fit->estimates_count;
    double low = 0, high = 0;

    for (const struct cost_estimate *at = fit->estimates; at < end; at++)
        high = fmax(high, fixed_ratio_max * at->mean_cost);
    for (int i = 0; i < BISECTIONS; i++) {
        const double middle = (low + high) / 2;
        double excess = 0;

        for (const struct cost_estimate *at = fit->estimates; at < end; at++)
            excess += at->weight * (at->mean_cost / (middle + at->mean_cost) - variable_part);
        if (excess > 0)
            low = middle;
        else
            high = middle;
    }
    return low;
}

static void combine_estimates(struct cost_fit *fit)
{
    double weight = 0, weighted_parts = 0, squared_residuals = 0, degrees = 0;

    for (uint32_t i = 0; i < fit->estimates_count; i++) {
        const struct cost_estimate *at = &fit->estimates[i];

        weight += at->weight;
        weighted_parts += at->weight * at->variable_part;
        squared_residuals += at->squared_residuals;
        degrees += at->degrees_of_freedom;
    }
    /* Few residuals may be small by chance.  The factor is about that of Student's distribution. */
    const double noise = sqrt(squared_residuals / degrees) * (1 + 1 / degrees);
    /* Successive estimates share all tasks but one, so each task has counted up to so often. */
    const double count = fit->estimates_count;
    const double uses = COMPARED_TASKS * count / (count + COMPARED_TASKS - 1);
    const double error = standard_errors * noise * sqrt(uses / weight);
    const double most_variable = fmax(weighted_parts / weight, 0) + error;
    const double least_variable = fmin(weighted_parts / weight, 1) - error;

    fit->fixed_cost = solve_fixed_cost(fit, most_variable);
    fit->doubt = fmin(most_variable, 1) - fmax(least_variable, 0);
}

/* Pauses and compiling only lengthen a task.  So the faster of the two smaller tasks and of the two
 * larger ones show what to expect, and a task that took far longer is left out. */
static bool add_estimate(struct cost_fit *fit)
{
    struct timed_task sorted[COMPARED_TASKS], kept[COMPARED_TASKS];
    uint32_t count = 0;

    memcpy(sorted, fit->tasks, sizeof sorted);
    qsort(sorted, COMPARED_TASKS, sizeof *sorted, by_cost);
    const struct timed_task small = faster_of(fit, sorted[0], sorted[1]);
    const struct timed_task large = faster_of(fit, sorted[3], sorted[2]);
    const bool are_small_ones_disturbed = small.taken_ns >= disturbed_ratio * large.taken_ns;

    if (!cost_fit_are_distinct(small.cost, large.cost) || are_small_ones_disturbed)
        return false;
    for (uint32_t i = 0; i < COMPARED_TASKS; i++) {
        const double along = (sorted[i].cost - small.cost) / (large.cost - small.cost);
        const double expected_ns = small.taken_ns + along * (large.taken_ns - small.taken_ns);

        if (sorted[i].taken_ns <= disturbed_ratio * expected_ns)
            kept[count++] = sorted[i];
    }
    if (count < COMPARED_TASKS - 1) /* the member may rather have changed its speed */
        return false;
    memmove(fit->estimates + 1, fit->estimates, (COST_FIT_ESTIMATES - 1) * sizeof *fit->estimates);
    fit->estimates[0] = fit_line(kept, count);
    fit->estimates_count += fit->estimates_count < COST_FIT_ESTIMATES;
    combine_estimates(fit);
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
