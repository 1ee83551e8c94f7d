/* SPDX-License-Identifier: MIT */
#ifndef COORDINATOR_STRATEGY_AUTO_H
#define COORDINATOR_STRATEGY_AUTO_H

#include <coordinator/strategy/strategy.h>

/* The time that `auto` expects to need for a step with local steps, whatever the strategy of the
 * context is.  0: it would keep synchronous steps. */
double auto_expected_step_ns(const struct strategy_context *context);

#endif
