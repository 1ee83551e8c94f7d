/* SPDX-License-Identifier: MIT */
#ifndef COORDINATOR_ELASTIC_BACKOFF_H
#define COORDINATOR_ELASTIC_BACKOFF_H

/*
 * How long a member that has cost its group time stays on standby.  A first miss is free, since
 * scripts evaluate and links drop out.  Each further one that follows soon doubles the wait, which
 * starts at the longest pause that a miss can cause, divided by `lost_time_part`.  So one member's
 * misses never cost the others much more than that part of their time.
 *
 * With data of its own, a member never waits for what its script did: the loop would end without
 * its samples.  Nor does a main member that keeps its role, since no other does that work.
 */

#include <coordinator/elastic/roles.h>

/* Returns how long a member stays on standby before it is next measured.  That costs its donor a
 * snapshot. */
uint64_t backoff_retry_ns(const struct policy *policy, const struct group_member *who);

/* Sets `who->backoff.miss`, unless the miss is free and the member has nothing to recover from. */
void backoff_on_miss(const struct roles_config *config, struct group_member *who, enum miss miss);

/* It has a share.  However long that took, its next miss counts as a further one if it comes soon.
 */
void backoff_on_return(struct group_member *who, uint64_t now_ns);

/* An active member is gone, so those that were not worth a share may be now. */
void backoff_on_loss(struct group_table *table);

/* Ends the waits that are over.  true: a member may work again. */
bool backoff_advance(const struct roles_config *config);

#endif
