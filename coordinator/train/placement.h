/* SPDX-License-Identifier: MIT */
#ifndef COORDINATOR_TRAIN_PLACEMENT_H
#define COORDINATOR_TRAIN_PLACEMENT_H

/* Places the virtual workers and servers of a mode on nodes, by their measured speeds and links. */

#include <coordinator/strategy/strategy.h>
#include <coordinator/train/group.h>

/* `workers`: the current number, which is kept unless another is clearly faster. */
struct conditions placement_survey(struct group *group, uint64_t step, uint32_t workers,
                                   uint32_t workers_max);

/* group_propose for a mode with workers.  The servers are the first ranks. */
enum group_state placement_propose(struct group *group, uint64_t step, const struct mode *mode,
                                   uint32_t nodes_max);

/* group_adopt_candidate for the same. */
void placement_adopt(struct group *group, uint64_t step, const struct mode *mode);

#endif
