/* SPDX-License-Identifier: MIT */
#ifndef COORDINATOR_DISPATCH_NODE_DISK_H
#define COORDINATOR_DISPATCH_NODE_DISK_H

/* What the nodes' disks hold of the job's two operands, and whether they are worth reading. */

#include <cluster/proto/operand_file.h>
#include <coordinator/dispatch/operation.h>
#include <coordinator/membership/members.h>

/* Of one node.  Arrays are by node_disk_operand, and by enum disk_place. */
struct node_disk {
    struct disk_index *index; /* NULL: the node has not been asked */
    const struct member *member;
    uint32_t unanswered; /* a bit for each FOUND that is due */
    uint64_t asked_ns;
    enum disk_finding findings[2][DISK_PLACES];
    struct panel_set cached[2];

    uint64_t read_ns[DISK_PLACES];    /* when the latest READ was answered */
    double waited_ns;                 /* that reads have taken while the node was starved */
    double lag_ns[DISK_PLACES];       /* the part of that which the network would have saved */
    uint64_t resumes_ns[DISK_PLACES]; /* the place is too slow, and is not read before this */
};

/* Of all nodes.  It starts zeroed but for the members, and holds no memory once they are closed. */
struct disk_index {
    struct members *members;
    struct node_disk *nodes[MEMBERS_MAX];
    struct panel_set cached[2]; /* held by member indices */
    bool is_current;
};

/* The number under which nodes know that side's file: A's for both, if they share their panels. */
enum block_side node_disk_operand(const struct operation *operation, enum block_side side);

/* On zeroed memory.  Asks the node for the operation's files. */
void node_disk_open(struct node_disk *disk, struct disk_index *index, const struct member *member,
                    const struct operation *operation);
void node_disk_close(struct node_disk *disk);

/* Takes FOUND.  false: it violates the protocol. */
bool node_disk_on_found(struct node_disk *disk, const struct input *input);

/* Whether the node has answered, or has had the time to. */
bool node_disk_is_settled(const struct node_disk *disk);

/* DISK_MISSING: the panel is not there, or that place is not to be read at present. */
enum disk_finding node_disk_find(const struct node_disk *disk, enum disk_place place,
                                 enum block_side operand, const struct panel *panel);

/* Some node that can read the panel from its cache, or NULL. */
const struct member *disk_index_find(struct disk_index *index, enum block_side operand,
                                     const struct panel *panel);

/* Whether the node should cache the panels that the coordinator sends it. */
bool node_disk_should_keep(const struct node_disk *disk, enum block_side operand);

/* A starved node has waited for a read.  The network would have taken `network_ns`. */
void node_disk_on_waited(struct node_disk *disk, enum disk_place place, uint64_t taken_ns,
                         double network_ns);

/* Leaves the place unused for a while. */
void node_disk_suspend(struct node_disk *disk, enum disk_place place);

#endif
