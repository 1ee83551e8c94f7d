/* SPDX-License-Identifier: MIT */
#ifndef COORDINATOR_ELASTIC_SLOWDOWN_H
#define COORDINATOR_ELASTIC_SLOWDOWN_H

/*
 * Tells a lasting slowdown of synchronous steps from a stall, so that mode auto gives up exact
 * steps only for the former.  Members report moving averages, in which a stall shows for many steps
 * after it has ended.  A slowdown therefore counts only once it has lasted without fading.
 */

#include <coordinator/elastic/plan.h>

/* Zeroed, there is none. */
struct slowdown {
    double loss_ns, sample_ns; /* the largest since it began */
    uint64_t first_step, began_ns;
    bool is_lasting;
};

/* `plan` is the best one by the latest reports. */
void slowdown_observe(struct slowdown *slowdown, const struct shares *plan, uint64_t step,
                      uint64_t now_ns);

#endif
