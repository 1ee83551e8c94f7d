/* SPDX-License-Identifier: MIT */
#ifndef TESTS_SIM_ORACLE_H
#define TESTS_SIM_ORACLE_H

/* Training as a sequential loop over nn.  It shares only the sample schedule with the cluster. */

#include "problem.h"

/* Fills in the problem's expected results. */
void oracle_run(struct problem *problem);

#endif
