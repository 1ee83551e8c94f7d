/* SPDX-License-Identifier: MIT */
#ifndef CLUSTER_MEMBER_SAMPLER_H
#define CLUSTER_MEMBER_SAMPLER_H

#include <stdint.h>

/* The `on_turn` of a struct worker: reads the kernel's figures when its metrics are due. */
void sampler_on_turn(void *worker, uint64_t now_ns);

#endif
