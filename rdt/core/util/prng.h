/* SPDX-License-Identifier: MIT */
#ifndef RDT_CORE_PRNG_H
#define RDT_CORE_PRNG_H

/*
 * Random numbers that nobody need be kept from guessing: the simulated link, the phase of probes.
 */

#include <stdint.h>

/* One step of splitmix64. */
uint64_t prng_splitmix64(uint64_t *state);

#endif
