/* SPDX-License-Identifier: MIT */
#ifndef TESTS_LIB_FAKE_MEMORY_H
#define TESTS_LIB_FAKE_MEMORY_H

/* Shared memory for the ranks of network.h, which has them on the hosts of network_layout. */

#include "network.h"

enum fake_call { FAKE_NONE, FAKE_LISTEN, FAKE_CONNECT, FAKE_ACCEPT, FAKE_FINISH, FAKE_CALLS };

/* By rank: the call that always fails. */
extern enum fake_call fake_failures[NETWORK_RANKS_MAX];

/* After network_open. */
void fake_memory_equip(uint32_t rank);

/* Those that any rank still holds. */
uint32_t fake_memory_blocks_count(void);

#endif
