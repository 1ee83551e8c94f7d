/* SPDX-License-Identifier: MIT */
#ifndef COORDINATOR_STRATEGY_AUTO_H
#define COORDINATOR_STRATEGY_AUTO_H

#include <coordinator/strategy/round_plan.h>

/* Plans the rounds of `auto`, whatever the strategy of the context is.  Returns whether it would
 * give up synchronous steps for them. */
bool auto_plan_rounds(const struct strategy_context *context, struct round_plan *out);

#endif
