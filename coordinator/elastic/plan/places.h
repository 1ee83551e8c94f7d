/* SPDX-License-Identifier: MIT */
#ifndef COORDINATOR_ELASTIC_PLAN_PLACES_H
#define COORDINATOR_ELASTIC_PLAN_PLACES_H

/* The hosts and zones of the planner's input, as sets of members and as layouts of ranks. */

#include <coordinator/elastic/plan/input.h>

/* Returns those of `members` that are on the member's host, or in its zone. */
uint64_t places_neighbours(const struct plan_input *input, uint64_t members, uint32_t member,
                           enum layout_level level);

/* As layout_is_flat. */
bool places_are_flat(const struct plan_input *input, uint64_t members);

void places_to_layout(const struct plan_place *places, uint32_t size, struct layout *out);

/* Whether the ranks of each host and of each zone are consecutive. */
bool places_are_in_order(const struct plan_input *input, const struct plan *plan);

/* Makes them so.  Rank 0 stays. */
void places_order(const struct plan_input *input, struct plan *plan);

/* Returns the place of an imagined member `copy` that is like `original`.  It joins a host with
 * several members, and otherwise gets one of its own. */
struct plan_place places_for_copy(const struct plan_input *input, uint32_t original, uint32_t copy);

#endif
