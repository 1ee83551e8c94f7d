/* SPDX-License-Identifier: MIT */
#ifndef COORDINATOR_DISPATCH_BALANCE_H
#define COORDINATOR_DISPATCH_BALANCE_H

/* Corrects the shares of an operation that has no free tiles left: a node that is running out of
 * work takes a tile from the one that will finish last, if it can do the whole tile sooner. */

#include <coordinator/dispatch/scheduler.h>

/* Adds the time since the last call to the throughput of the nodes that have tiles, and lets the
 * alarms fade. */
void balance_on_time(struct scheduler *scheduler, uint64_t elapsed_ns);

/* Moves tiles for as long as that pays. */
void balance_move_tiles(struct scheduler *scheduler, struct operation *operation);

#endif
