/* SPDX-License-Identifier: MIT */
#ifndef COORDINATOR_ELASTIC_DEADLINE_H
#define COORDINATOR_ELASTIC_DEADLINE_H

/*
 * DESIGN: finds the members that an elastic group waits for, and decides when it stops waiting.
 *
 * Going on without a member costs the time in which the others compute the step again.  Waiting for
 * as long as that takes is never worse than twice the best choice, and keeps a pause within
 * `pause_steps`.  Short steps get what is left of `pause_s`.  Every figure comes from the members
 * that are on time, so what delays all of them, such as compiling or an evaluation, moves the
 * deadline too.
 *
 * A member is late because of its script, if it is busy while others are idle, or because of its
 * link, if it is the one end that all slow connections have in common.  Stalls that stay within the
 * deadline are added up, and make it late once they cost more than it contributes.  A step that is
 * being repeated after a miss gets `doubt_factor` times as long, since its samples may be the
 * cause.  If the samples have costs, a member also gets `late_factor` times what those of its share
 * predict.
 */

#include <coordinator/elastic/roles.h>

/* Starts zeroed. */
struct deadlines {
    uint64_t checked_ns;
    uint64_t counted_ns; /* the members' `stalls` cover the time since */
    uint64_t position;   /* of the latest synchronous step for which a script was late */
    uint32_t misses;     /* in that step */
};

struct deadline_view {
    uint64_t number, installed_ns;
    uint64_t halted_ns; /* since then a member that could take over waits too; 0: no halt */
};

enum deadline_verdict {
    DEADLINE_MET,
    DEADLINE_OFTEN_CLOSE, /* a member is to leave after the next exchange */
    DEADLINE_MISSED       /* the step is to be computed again without the late members */
};

/* Several times a second while a view runs.  Records each miss (backoff.h). */
enum deadline_verdict deadline_check(struct deadlines *deadlines, const struct roles_config *config,
                                     struct deadline_view view);

/* Records in each member's plan, for `status`, how it delays the group or lags behind it. */
void deadline_describe(const struct roles_config *config, uint64_t view);

#endif
