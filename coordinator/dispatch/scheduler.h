/* SPDX-License-Identifier: MIT */
#ifndef COORDINATOR_DISPATCH_SCHEDULER_H
#define COORDINATOR_DISPATCH_SCHEDULER_H

/* Where work goes: an operation to the coordinator or the nodes, and a tile to which node. */

#include <coordinator/dispatch/block_plan.h>
#include <coordinator/dispatch/node_queue.h>

struct scheduler {
    struct node_queue *nodes[MEMBERS_MAX]; /* by member index; NULL: none */
    uint32_t end;
    struct panel_network network;
    double alarms;  /* nodes that have recently been late; it fades */
    bool is_shared; /* several operations are unfinished */
    struct speed local;
    LIST_HEAD(, matrix_bands) matrices; /* of band_owners.h */
    uint32_t threads, cpus; /* the coordinator's compute threads, and its machine's CPUs */
    uint64_t scratch_len;   /* of those threads together; 0: memory is plentiful */
};

/* Sets is_local and the tiling.  `waiting` and `remote` are the block_cost of the work ahead of it,
 * here and on the nodes. */
void scheduler_plan(struct scheduler *scheduler, struct operation *operation, double waiting,
                    double remote);

/* For an operation that has come with its tiles: plan_for_devices with the present nodes. */
struct tiling scheduler_tiles_for_devices(const struct scheduler *scheduler,
                                          const struct operation *operation);

enum scheduler_result {
    SCHEDULER_ASSIGNED,
    SCHEDULER_WAIT, /* there is no free tile, or the right node is busy */
    SCHEDULER_ALL_LATE,
    SCHEDULER_NO_NODE
};

/* Must follow every change of the node at this index, also its end. */
void scheduler_on_change(const struct scheduler *scheduler, struct operation *operation,
                         uint32_t idx);

/* Gives one region to a node. */
enum scheduler_result scheduler_assign(struct scheduler *scheduler, struct operation *operation);

#endif
