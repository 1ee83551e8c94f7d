/* SPDX-License-Identifier: MIT */
#ifndef COORDINATOR_STRATEGY_COMPRESSION_H
#define COORDINATOR_STRATEGY_COMPRESSION_H

/* The choice behind train.codec "auto". */

#include <coordinator/strategy/strategy.h>

/* Sets the codec of a decision whose exchange is chosen, and adds the reason for a change.
 * compute_ns: the most that can be computed for each exchange. */
void compression_choose(const struct strategy_context *context, double compute_ns,
                        struct decision *out);

/* The codec of equalized rounds.  For the same bytes, topk is less accurate than fewer rounds. */
uint8_t compression_of_rounds(const struct strategy_context *context);

#endif
