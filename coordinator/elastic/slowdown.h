/* SPDX-License-Identifier: MIT */
#ifndef COORDINATOR_ELASTIC_SLOWDOWN_H
#define COORDINATOR_ELASTIC_SLOWDOWN_H

/*
 * Measures for how long a change of mode has been better, so that the planner can tell a lasting
 * slowdown from a stall.  Members report moving averages, in which a stall shows for many steps
 * after it has ended.  The measurement therefore starts again whenever the gain halves.
 */

#include <coordinator/elastic/plan/choose.h>

/* Zeroed, there is none. */
struct slowdown {
    double gain_ns, sample_ns; /* the largest since it began */
    uint64_t first_step, began_ns;
    uint64_t lasted_ns, lasted_steps;
};

void slowdown_observe(struct slowdown *slowdown, const struct policy *policy,
                      const struct plan_input *input, const struct plan_decision *decision,
                      uint64_t now_ns);

#endif
