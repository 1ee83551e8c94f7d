/* SPDX-License-Identifier: MIT */
#ifndef TESTS_ELASTIC_SCENARIO_SIM_VERDICT_H
#define TESTS_ELASTIC_SCENARIO_SIM_VERDICT_H

/* Judges the default's run of a scenario. */

#include "fixed.h"

struct verdict {
    enum verdict_kind { VERDICT_PASSED, VERDICT_FAILED, VERDICT_CRASHED } kind;
    char why[SCENARIO_WHY_MAX];
};

/* Without `best`, the ratio is not judged. */
struct verdict verdict_of(const struct scenario *scenario, const struct outcome *outcome,
                          const struct best_plan *best);

/* Returns the speed-up over a plain loop on the fastest machine, without any event. */
double verdict_speed_up(const struct scenario *scenario, const struct outcome *outcome);

#endif
