/* SPDX-License-Identifier: MIT */
#ifndef LIB_ELASTIC_PACING_H
#define LIB_ELASTIC_PACING_H

/*
 * How many buckets of an offer a member takes from its weights before the link needs them.  It can
 * take them only between two steps.  With too few the link idles, and with too many they are old
 * when they arrive.  The members' steps are not in phase, so each stays two steps ahead of the
 * exchange.  On a fast link that is the whole model at once.  Pure arithmetic.
 */

#include <stdbool.h>
#include <stddef.h>

/* Starts zeroed. */
struct pacing {
    double flow;     /* buckets that the exchange finishes during a step; 0: not measured */
    size_t finished; /* by the exchange, at the last step */
    bool was_moving; /* all members had started it by then */
};

/* After a step, if all members have started the exchange. */
void pacing_on_step(struct pacing *pacing, size_t finished, size_t taken, size_t count);

/* The exchange has finished all `count` buckets. */
void pacing_on_round(struct pacing *pacing, size_t count);

/* Whether it has been measured that the link needs a round's buckets only in several turns. */
bool pacing_has_turns(const struct pacing *pacing, size_t count);

/* The buckets that should have been taken by now, of `count`. */
size_t pacing_due(const struct pacing *pacing, size_t count);

#endif
