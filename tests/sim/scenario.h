/* SPDX-License-Identifier: MIT */
#ifndef TESTS_SIM_SCENARIO_H
#define TESTS_SIM_SCENARIO_H

/* What scenarios share: a plan, its outcome, and expectations that print the plan when they fail.
 */

#include "world.h"

static const uint64_t ms = 1000000;

enum { NODES = 4, LAST_STEP = 119 /* of PROBLEM_LONG, which has 32 leaves, and PROBLEM_BULK */ };

struct scenario {
    const struct problem *problems;
    const struct world_files *files;
    bool verbose, failed;
    struct plan plan;
    struct tally tally;
    struct world_outcome outcome;
};

/* NODES equal nodes on perfect links, with standby. */
void prepare(struct scenario *s, uint32_t problem);
void set_rate(struct scenario *s, uint32_t node, uint64_t rate_bps);
void add_fault(struct scenario *s, struct plan_fault fault);
void expect(struct scenario *s, const char *what, double value, double low, double high);
void expect_standby(struct scenario *s, const char *reason); /* in the last such event */

/* Both expect the run to agree with the oracle, and every planned fault to happen. */
void run_problem(struct scenario *s, const struct problem *problem);
void run(struct scenario *s);

double longest_pause_s(const struct scenario *s);

#endif
