/* SPDX-License-Identifier: MIT */
#ifndef TESTS_SIM_JOINS_H
#define TESTS_SIM_JOINS_H

/* Scenarios in which a node on a slow link joins a run that has virtual workers. */

#include "world.h"

/* false: one has failed, and has been printed. */
bool joins_run(const struct world_files *files, bool verbose);

#endif
