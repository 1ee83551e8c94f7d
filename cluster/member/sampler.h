/* SPDX-License-Identifier: MIT */
#ifndef CLUSTER_MEMBER_SAMPLER_H
#define CLUSTER_MEMBER_SAMPLER_H

#include <rdt/rdt.h>

struct worker;

/* Before the loop runs: names the address that the worker's socket is bound to. */
void sampler_start(struct worker *worker, struct rdt_addr bound);

/* The `on_turn` of a struct worker: reads the kernel's figures and addresses when its
 * metrics are due. */
void sampler_on_turn(void *worker, uint64_t now_ns);

#endif
