/* SPDX-License-Identifier: MIT */
#ifndef RDT_CORE_CC_GROWTH_H
#define RDT_CORE_CC_GROWTH_H

/*
 * Whether a start-up is over: the rate of the path has not grown by a quarter for three round
 * trips, or for two and there is a queue (Cardwell et al., CACM 2017: "full pipe").
 *
 * DESIGN: the rate does not grow either when the program has nothing more to send; such a round
 * trip tells nothing.  But it says so of itself, too, when the window has become larger than all
 * that the program gives - and then each message leaves much faster than the path is, and a queue
 * overflows for good.  So a round that lost very much counts all the same; and ten are enough that
 * lost less, or in which a train came out slower than it had left.  Fewer would end the start of a
 * message on a path that loses as much at random.
 */

#include "cc_model.h"

struct cc_growth {
    uint64_t rate;   /* that has to grow */
    uint32_t rounds; /* for which it has not */
};

/* A round trip of a start-up has ended.  true: the path is full. */
bool cc_growth_has_ended(struct cc_growth *g, const struct cc_model *m, const struct cc_ack *ack);

#endif
