/* SPDX-License-Identifier: MIT */
#ifndef TESTS_ELASTIC_SCENARIO_SIM_CACHE_H
#define TESTS_ELASTIC_SCENARIO_SIM_CACHE_H

/* A file of best fixed plans, for tuning the planner.  An entry is keyed by the scenario's text and
 * the seed, so it outlasts a change of the code.  Several processes may share the file. */

#include "fixed.h"

/* Returns false if the file has no such entry, or does not exist. */
bool cache_find(const char *path, const struct simulation *simulation, struct best_plan *out);

/* Returns false, with errno set, if the file cannot be written. */
bool cache_add(const char *path, const struct simulation *simulation, const struct best_plan *best);

#endif
