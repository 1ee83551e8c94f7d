/* SPDX-License-Identifier: MIT */
#ifndef TESTS_ELASTIC_SCENARIO_SIM_FIXED_H
#define TESTS_ELASTIC_SCENARIO_SIM_FIXED_H

/* The search for the best fixed plan that the quality rules allow.  It uses none of the planner's
 * estimates, and always the default policy. */

#include "simulation.h"

struct best_plan {
    double time_ns;
    char text[PLAN_TEXT_MAX];
    char failure[SCENARIO_WHY_MAX]; /* "": the search has worked */
};

/* Takes the scenario, the seed and the flags from `base`.  With `lists_plans` it prints a line for
 * each plan that it runs. */
struct best_plan fixed_find_best(const struct simulation *base, bool lists_plans);

#endif
