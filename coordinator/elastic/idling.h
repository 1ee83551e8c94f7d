/* SPDX-License-Identifier: MIT */
#ifndef COORDINATOR_ELASTIC_IDLING_H
#define COORDINATOR_ELASTIC_IDLING_H

/*
 * Measures for how long members are idle in a synchronous step.  Their mean speeds do not show
 * that, because every step waits for the member that happens to be slowest in it.
 *
 * The measuring windows grow, so that they come to include regular pauses, as for an evaluation.
 * The lower of the last two counts, so that a single stall does not.
 */

#include <coordinator/elastic/roles.h>

/* Starts zeroed, and must be zeroed again when the members or the mode change. */
struct idling {
    uint64_t first_step;
    uint64_t window_step, window_ns, window_held_ns; /* at the start of the present window */
    uint64_t last_ns; /* for each member and step, in the last window */
    uint64_t idle_ns; /* the result; 0 until two windows have ended */
};

/* Updates `who->idle_ns`, the mean of the member's latest steps in its view, or 0 if unknown. */
void idling_on_report(struct group_member *who, const struct elastic_report *before,
                      const struct policy *policy);

/* Call it regularly while all members of the running plan are at work. */
void idling_observe(struct idling *idling, const struct roles_config *config, uint64_t step);

#endif
