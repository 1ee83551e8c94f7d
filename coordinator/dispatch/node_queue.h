/* SPDX-License-Identifier: MIT */
#ifndef COORDINATOR_DISPATCH_NODE_QUEUE_H
#define COORDINATOR_DISPATCH_NODE_QUEUE_H

/*
 * The blocks assigned to one node, oldest first.  Each is sent, after the operands that the node
 * lacks, when the node has memory for it.  Messages own their bodies, so an operation can end while
 * a node still works on it.
 */

#include <coordinator/dispatch/operand_cache.h>
#include <coordinator/dispatch/operation.h>
#include <coordinator/dispatch/speed.h>
#include <coordinator/membership/members.h>

/* The coordinator's network link, which all queues share. */
struct link_meter {
    struct rate rate;
    uint64_t in_flight;      /* full OPERAND messages */
    uint64_t sent, since_ns; /* since none was in flight */
};

struct assignment {
    struct operation *operation; /* NULL: it has ended */
    uint64_t idx, assigned_ns;
    struct tile tile;
    struct cache_entry *operands[2]; /* NULL until there is memory */
    size_t received;                 /* bytes of C */
};

struct node_queue {
    struct members *members;
    struct member *member;
    struct link_meter *link;

    uint32_t threads; /* 0 until CAPACITY */
    uint64_t memory;
    struct speed speed;
    bool shares_cpu; /* with the coordinator */

    struct assignment assignments[BLOCK_DEPTH_MAX];
    uint32_t count, sent;
    uint64_t finished; /* also the serial number of the oldest */
    uint32_t in_flight;
    uint64_t result_bytes; /* of the node's memory */
    uint64_t progress_ns, rtt_ns;
    bool is_late; /* its blocks were given to others; it gets no more until it has caught up */
    uint32_t false_alarms; /* times that it caught up; each adds to its time for matrices */
    struct operand_cache cache;
};

void queue_assign(struct node_queue *queue, struct operation *operation, uint64_t idx);
void queue_on_released(struct node_queue *queue);

/* The assignment that a RESULT continues; NULL: the message violates the protocol. */
struct assignment *queue_on_result(struct node_queue *queue, const struct input *input);

/* Removes the oldest, whose result is complete. */
void queue_pop(struct node_queue *queue);

/* Stops using the operation's memory. */
void queue_abandon(struct node_queue *queue, const struct operation *operation);

/* Frees the operands that the cache no longer wants. */
void queue_trim(struct node_queue *queue);

/* Bytes that would have to be sent for this tile. */
size_t queue_missing(struct node_queue *queue, const struct operation *operation,
                     const struct tile *tile);

/* Estimates: of one block alone, of all that are assigned, and of when the node is late. */
double queue_block_ns(const struct node_queue *queue, const struct block *block);
double queue_backlog_ns(const struct node_queue *queue);
uint64_t queue_deadline(const struct node_queue *queue);

/* Could the idle node have done this node's oldest block several times over by now? */
bool queue_is_straggler(const struct node_queue *queue, const struct node_queue *idle);

#endif
