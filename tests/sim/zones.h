/* SPDX-License-Identifier: MIT */
#ifndef TESTS_SIM_ZONES_H
#define TESTS_SIM_ZONES_H

#include "world.h"

/* Scenarios in which several nodes share the link of a host or of a zone.  false: one failed. */
bool zones_run(const struct world_files *files, bool verbose);

#endif
