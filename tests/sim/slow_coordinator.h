/* SPDX-License-Identifier: MIT */
#ifndef TESTS_SIM_SLOW_COORDINATOR_H
#define TESTS_SIM_SLOW_COORDINATOR_H

/* Scenarios in which the coordinator has a far worse link than the nodes. */

#include "scenario.h"

void slow_coordinator_run(struct scenario *s);

#endif
