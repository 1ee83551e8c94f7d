/* SPDX-License-Identifier: MIT */
#ifndef TESTS_SIM_CARD_SCENARIOS_H
#define TESTS_SIM_CARD_SCENARIOS_H

#include "world.h"

/* Runs with modelled cards.  Each also checks every step's hash against the oracle. */
bool card_scenarios_run(const struct world_files *files, bool verbose);

#endif
