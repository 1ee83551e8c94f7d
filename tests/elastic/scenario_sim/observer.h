/* SPDX-License-Identifier: MIT */
#ifndef TESTS_ELASTIC_SCENARIO_SIM_OBSERVER_H
#define TESTS_ELASTIC_SCENARIO_SIM_OBSERVER_H

/* Follows the exchanges of one run.  It prices them by the quality rules, always with the default
 * policy, and extrapolates a run that has become steady. */

#include "scenario.h"

#include <coordinator/elastic/plan/quality.h>

enum { OBSERVER_MARKS_MAX = 4096, PLAN_TEXT_MAX = 48 };

/* How the group carried out an exchange. */
struct observed_plan {
    enum elastic_mode mode;
    enum codec_kind codec;
    bool overlaps;
    uint32_t members;
    uint32_t batch;                /* in rounds, the sum of the shares */
    uint32_t working, standing_by; /* sets of machines */
};

struct outcome {
    double time_ns;        /* with that of rounds multiplied by their quality factor */
    double simulated_part; /* of the steps; the rest was extrapolated */
    struct observed_plan final;
    double round_steps;             /* the mean of the final plan; 0 without rounds */
    struct observed_plan forbidden; /* the latest that the quality rules do not allow */
    double forbidden_steps;
    uint32_t modes, codecs, overlaps, worked, stood_by; /* sets of everything that has occurred */
    double pause_ns;                                    /* the longest time without an exchange */
    uint64_t views, transfers;
    bool is_abandoned;              /* it could not reach the time to beat */
    char failure[SCENARIO_WHY_MAX]; /* "": the simulation has worked */
};

/* The progress of a run after an exchange. */
struct mark {
    double time_ns, steps, exchanges;
};

struct observer {
    const struct scenario *scenario;
    struct outcome *outcome;
    struct observed_plan plan;
    struct mark plan_start, latest;
    struct mark marks[OBSERVER_MARKS_MAX]; /* since the latest disturbance */
    uint32_t marks_count;
};

/* Describes the job to the quality rules, with its true length even if its script states none. */
struct plan_job observer_job(const struct scenario *scenario);

void observer_on_exchange(struct observer *observer, const struct observed_plan *plan,
                          struct mark mark);

/* Says that the run so far does not predict the rest. */
void observer_on_disturbance(struct observer *observer);

/* The time of a step in the two halves of the undisturbed part of a run, and in both together. */
struct trend {
    double earlier_ns, later_ns, step_ns;
    struct mark span;
};

/* Returns false if that part is still too short. */
bool observer_trend(const struct observer *observer, struct trend *out);

/* Completes the outcome.  The remaining steps, if any, follow the trend. */
void observer_finish(struct observer *observer, double time_ns, const struct trend *trend);

bool outcome_is_allowed(const struct outcome *outcome, const struct scenario *scenario);

const char *observed_plan_text(const struct observed_plan *plan, double round_steps,
                               char out[PLAN_TEXT_MAX]);

#endif
