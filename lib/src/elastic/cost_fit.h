/* SPDX-License-Identifier: MIT */
#ifndef LIB_ELASTIC_COST_FIT_H
#define LIB_ELASTIC_COST_FIT_H

/*
 * DESIGN: fits `time = (fixed cost + cost) * time of a unit` to a member's COMPUTE tasks.  Without
 * the fixed cost, a member would look slower as its share shrinks, and get an even smaller one.
 *
 * The fixed cost comes from successive tasks of clearly different costs.  A regression over all
 * tasks would mistake a member that slowed down, and therefore got less, for one with a large fixed
 * cost.  Both figures are medians, so that a pause changes neither.
 */

#include <cluster/proto/elastic.h>

enum { COST_FIT_HISTORY = 5 };

/* Starts zeroed.  The lists begin with the newest entry. */
struct cost_fit {
    struct timed_task {
        double cost, taken_ns;
    } tasks[COST_FIT_HISTORY];
    double fixed_costs[COST_FIT_HISTORY];
    uint32_t tasks_count, fixed_costs_count;
    bool is_warm; /* the first task, which may have compiled the model, has been dropped */
};

/* Takes the time of a task whose cost is `times->task_cost`, and sets `sample_ns` and `leaf_ns`. */
void cost_fit_add(struct cost_fit *fit, struct elastic_times *times, uint64_t taken_ns);

#endif
