/* SPDX-License-Identifier: MIT */
#ifndef COORDINATOR_ELASTIC_GRADIENT_PLAN_H
#define COORDINATOR_ELASTIC_GRADIENT_PLAN_H

/*
 * How the gradients of synchronous steps travel: in which codec, and whether during the backward
 * pass.  Mode auto takes the most bits with which a step is hardly longer than with the fewest.
 *
 * Whether either is considered at all depends only on the links' rates, which a stalled machine
 * hardly changes.  So a group on a fast link keeps exact gradients.
 */

#include <coordinator/elastic/plan.h>

/* Plans the synchronous steps: the members and their shares, the codec and the overlap. */
void gradient_plan_choose(const struct shares_problem *problem, struct shares *out);

/* Lowers the bits of `steps` until a follower gets the totals much faster than they are made.  Its
 * rate is 0 if that has not been measured. */
void gradient_plan_serve_follower(const struct shares_problem *problem, struct shares *steps,
                                  uint64_t follower_bps);

#endif
