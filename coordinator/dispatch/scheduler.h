/* SPDX-License-Identifier: MIT */
#ifndef COORDINATOR_DISPATCH_SCHEDULER_H
#define COORDINATOR_DISPATCH_SCHEDULER_H

/* Where work goes: an operation to the coordinator or the nodes, and a block to which node. */

#include <coordinator/dispatch/block_plan.h>
#include <coordinator/dispatch/node_queue.h>

enum { SCHEDULER_PLANS = 64 };

struct scheduler {
    struct node_queue *nodes[MEMBERS_MAX]; /* by member index; NULL: none */
    uint32_t end;
    struct link_meter link;
    struct speed local;
    uint32_t threads, cpus; /* the coordinator's compute threads, and its machine's CPUs */

    /* A repeated shape keeps its tiles while the nodes stay, or cached operands would not match. */
    struct remembered_plan {
        uint8_t block[BLOCK_BODY_MAX];
        bool kept[2];
        uint32_t nodes;
        uint64_t memory;
        struct tiling tiling;
    } plans[SCHEDULER_PLANS];
    size_t plans_made;
};

/* Sets is_local and the tiling.  `waiting` and `remote` are the block_cost of the work ahead of it,
 * here and on the nodes. */
void scheduler_plan(struct scheduler *scheduler, struct operation *operation, double waiting,
                    double remote);

/* The node that ran out of work last; NULL: all are busy. */
const struct node_queue *scheduler_idle_node(const struct scheduler *scheduler);

enum scheduler_result {
    SCHEDULER_ASSIGNED,
    SCHEDULER_WAIT, /* there is no free block, or the right node is busy */
    SCHEDULER_ALL_LATE,
    SCHEDULER_NO_NODE
};

/* Gives one block to a node. */
enum scheduler_result scheduler_assign(struct scheduler *scheduler, struct operation *operation);

#endif
