/* SPDX-License-Identifier: MIT */
#ifndef LIB_ELASTIC_COST_FIT_H
#define LIB_ELASTIC_COST_FIT_H

/*
 * DESIGN: fits `time = (fixed cost + cost) * time of a unit` to a member's COMPUTE tasks.  Without
 * the fixed cost, a member would look slower as its share shrinks, and get an even smaller one.
 *
 * Four successive tasks of clearly different costs give an *estimate* of the variable part of their
 * time.  A regression over all tasks would mistake a member that slowed down, and therefore got
 * less, for one with a large fixed cost.  The estimates are averaged, and the scatter of the tasks
 * gives the error of that.  The fixed cost is the low end of the resulting range: one that is too
 * high would put members on standby, where nothing corrects it.
 */

#include <cluster/proto/elastic.h>

enum { COST_FIT_HISTORY = 5, COST_FIT_ESTIMATES = 64 };

/* Starts zeroed.  The lists begin with the newest entry.  Costs are in mean samples. */
struct cost_fit {
    struct timed_task {
        double cost, taken_ns;
    } tasks[COST_FIT_HISTORY];
    /* A least-squares line through a few tasks, with costs and times relative to their means. */
    struct cost_estimate {
        double mean_cost;
        double variable_part; /* the slope */
        double weight;        /* the sum of the costs' squared deviations */
        double squared_residuals, degrees_of_freedom;
    } estimates[COST_FIT_ESTIMATES];
    uint32_t tasks_count, estimates_count;
    double fixed_cost; /* without estimates it is 0, or a guess */
    double doubt;      /* the part of a task's time by which that may be too low */
    bool is_warm;      /* the first task, which may have compiled the model, has been dropped */
};

/* Whether the times of two such tasks would show more than noise. */
bool cost_fit_are_distinct(double smaller_cost, double larger_cost);

/* Returns whether the task has given an estimate. */
bool cost_fit_add(struct cost_fit *fit, struct timed_task task);

/* Without an estimate, takes the fixed cost from the latest two tasks, if the second is larger. */
void cost_fit_guess(struct cost_fit *fit);

/* Returns the time that a mean sample adds to a task.  It is never 0. */
uint64_t cost_fit_sample_ns(const struct cost_fit *fit);

#endif
