/* SPDX-License-Identifier: MIT */
#ifndef COORDINATOR_LAUNCH_DISMISS_H
#define COORDINATOR_LAUNCH_DISMISS_H

/* Ends nodes that wait for a run which will not start. */

#include <coordinator/launch/args.h>

/* Listens at args->listen and sends BYE to each node that connects, until args->nodes have left
 * or `wait_s` has passed.  Best effort: a node that is missed gives up after its own --wait. */
void dismiss_nodes(const struct args *args, uint32_t wait_s);

#endif
