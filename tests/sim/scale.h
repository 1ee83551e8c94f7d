/* SPDX-License-Identifier: MIT */
#ifndef TESTS_SIM_SCALE_H
#define TESTS_SIM_SCALE_H

/* Large clusters of equal nodes on one switch.  Both return false after printing what failed. */

#include "world.h"

/* Trains on this many nodes and kills one.  The coordinator's work must be linear in the nodes. */
bool scale_check(const struct problem *problem, const struct world_files *files, uint32_t nodes,
                 bool verbose);

/* Prints the time and the traffic of a step on this many nodes, as one line of JSON. */
bool scale_point(const struct problem *problem, const struct world_files *files, uint32_t nodes,
                 double sample_ns, bool verbose);

#endif
