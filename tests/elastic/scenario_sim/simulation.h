/* SPDX-License-Identifier: MIT */
#ifndef TESTS_ELASTIC_SCENARIO_SIM_SIMULATION_H
#define TESTS_ELASTIC_SCENARIO_SIM_SIMULATION_H

/* One run of a scenario in the elastic world, with the default plan or a fixed one. */

#include "observer.h"

struct fixed_plan {
    uint32_t machines;      /* that are started, and must all be used */
    enum elastic_mode mode; /* this and the next are as a user would name them */
    enum codec_kind codec;
    double least_step_ns,
        least_factor; /* lower bounds of a step's time and of its quality factor */
};

struct simulation {
    const struct scenario *scenario;
    struct policy policy;
    uint32_t seed;
    bool is_whole, is_verbose;
    const struct fixed_plan *fixed; /* NULL: the planner chooses */
    double time_to_beat_ns;         /* for a fixed plan */
};

/* Uses a child process, so that a failed check or a crash only sets the outcome's `failure`. */
struct outcome simulation_run(const struct simulation *simulation);

#endif
