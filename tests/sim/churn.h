/* SPDX-License-Identifier: MIT */
#ifndef TESTS_SIM_CHURN_H
#define TESTS_SIM_CHURN_H

/* Scenarios for the progress of a run whose nodes come and go, or have poor links. */

#include "scenario.h"

void churn_run(struct scenario *s);

#endif
