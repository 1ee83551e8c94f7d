/* SPDX-License-Identifier: MIT */
#ifndef COORDINATOR_ELASTIC_WAITING_H
#define COORDINATOR_ELASTIC_WAITING_H

/*
 * The passes in which the callers of members without a share wait.  The active members keep the
 * state from the end of each (lib/src/elastic/pass_ends.h).
 */

#include <coordinator/elastic/table.h>

/* For a new view, before the member takes its next role. */
void waiting_update(struct group_member *who, enum role next, const struct group_member *leader);

/* After all updates.  It includes the members that are absent. */
struct elastic_passes waiting_passes(struct group_table *table, const struct group_member *leader);

/* Whether the donor has the end of the pass in which this member waits. */
bool waiting_is_served_by(const struct group_member *who, const struct group_member *donor);

#endif
