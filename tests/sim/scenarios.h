/* SPDX-License-Identifier: MIT */
#ifndef TESTS_SIM_SCENARIOS_H
#define TESTS_SIM_SCENARIOS_H

/* Runs on clean links, where more than the result can be checked: shares, delays and lost work. */

#include "world.h"

/* false: a check failed, as printed on stdout. */
bool scenarios_run(const struct problem *problems, const struct world_files *files, bool verbose);

#endif
