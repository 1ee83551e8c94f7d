/* SPDX-License-Identifier: MIT */
#ifndef COMPUTE_MEMORY_H
#define COMPUTE_MEMORY_H

/*
 * The one budget of memory of a process that has loaded this library.  The workspaces of all
 * models, and the threads and caches of all matrix calls, count against it.  Any thread may call
 * these functions.  The child of a fork starts with an empty budget.
 *
 * DESIGN: the process is not ours, so its limits may change between any two calls.  Reading all of
 * them takes longer than many calls do, so a reading serves for up to a second.  The resource
 * limits and the affinity mask are cheap to read, and are always current.
 */

#include <blocks/model_memory.h>
#include <cluster/util/machine.h>

struct model_memory *compute_memory(void);

/* Returns the limits of the process, and fits the budget to them.  A call that is about to allocate
 * much memory should ask for a fresh reading. */
struct machine_limits compute_machine(bool wants_fresh);

#endif
