/* SPDX-License-Identifier: MIT */
#ifndef COORDINATOR_SETUP_RARITY_H
#define COORDINATOR_SETUP_RARITY_H

/* Counts what only few training samples can teach: rare classes, and rare categories of inputs. */

#include <coordinator/setup/setup.h>
#include <coordinator/strategy/strategy.h>

/* Finding the categories takes a pass over all inputs.  false: out of memory. */
bool rarity_measure(const struct setup *setup, bool with_categories, struct rarity *out);

#endif
