/* SPDX-License-Identifier: MIT */
#ifndef COORDINATOR_DISPATCH_NODE_QUEUE_H
#define COORDINATOR_DISPATCH_NODE_QUEUE_H

/*
 * The tiles assigned to one node.  Each slice of a tile passes through three stages, in order:
 *
 *     reserved   its panels have memory on the node, and are on their way
 *     sent       they are there, and the node has been told to compute it
 *     done
 *
 * The tiles of one region are reserved slice by slice: the first of each, then the second of each.
 * So a panel serves the whole region at once, and all nodes need it at about the same time.
 * While the link is the limit, that holds only among the tiles with the same place in stages.h.
 * A thin product shares no large panels, so its tiles take longer turns that suit its file.
 *
 * Messages own their bodies, so an operation can end while a node still works on it.
 */

#include <coordinator/dispatch/bands/band_speed.h>
#include <coordinator/dispatch/panels/panel_supply.h>
#include <coordinator/dispatch/panels/slice_panels.h>
#include <coordinator/dispatch/stages.h>
#include <coordinator/dispatch/tile_gate.h>
#include <coordinator/dispatch/tile_load.h>

struct reserved_slice {
    STAILQ_ENTRY(reserved_slice) link;
    uint32_t count; /* this and the next: as in struct slice_panels */
    bool has_pieces;
    struct cache_entry *operands[SLICE_PANELS_MAX];
};

struct assignment {
    TAILQ_ENTRY(assignment) link;
    LIST_ENTRY(assignment) copy; /* in the operation's `copies` */
    struct node_queue *queue;
    struct tile_load *load;
    struct operation *operation; /* NULL: it is cancelled, but the node has not answered */
    uint64_t idx;                /* of the tile */
    uint64_t serial, region;
    struct tile tile; /* its list of slices ends with the operation */
    struct tiling tiling;
    struct stages stages; /* 0 unless its region is in their order */
    uint64_t slice_cost;
    struct tile_gate *gate;  /* NULL: its operation has none, or it is cancelled */
    uint64_t kept_slices[2]; /* by operand: the panels of later ones are dropped after their use */
    uint32_t moves;          /* from one node to another, before this one */

    uint64_t slices, reserved, sent, done;
    uint64_t slices_in_turn; /* are reserved before the next tile of the region has its turn */
    STAILQ_HEAD(, reserved_slice) pending; /* from `done` to `reserved` - 1 */
    struct reserved_slice *unsent;         /* the first of them that is; NULL: none */
    uint8_t *result;
    size_t due_len; /* the expected length of the result, once the last slice is sent */
    size_t result_len, received;
};

/* What a node has achieved for an operation, including its waits for the network. */
struct throughput {
    uint64_t operation; /* its serial number */
    double cost, ns;
    uint64_t finished_ns; /* of the latest slice */
};

struct node_queue {
    struct panel_supply supply;
    struct members *members;
    struct member *member;

    uint32_t threads;                          /* 0 until CAPACITY */
    uint64_t memory;                           /* for all panels and results */
    uint64_t usual_memory, working_memory_max; /* the range of its working memory */
    uint64_t working_memory, region_memory;    /* now, and the part of it that sizes regions */
    uint64_t fitted_operation;                 /* the latest that working_memory_fit has seen */
    struct speed speed;
    uint64_t first_timed_serial; /* earlier tiles may have run on a device that it has since lost */
    struct band_speed band_speed;
    bool shares_cpu;             /* with the coordinator */
    bool has_joined_with_device; /* unlike speed.has_device, that does not depend on timing */

    TAILQ_HEAD(assignment_list, assignment) assignments; /* oldest first */
    uint32_t count;
    struct tile_loads loads;
    uint64_t serial, regions, reservations, finished;
    uint32_t pending_slices; /* reserved, and not done */
    uint32_t sent_slices;    /* sent, and not done */
    uint64_t result_bytes;   /* of all the tiles */
    uint64_t due_bytes;      /* of those whose last slice is sent */
    uint64_t due_len_max;    /* of all nodes together, beyond one tile each */
    bool holds_results;      /* no last slice is sent, as the coordinator is behind with storing */

    uint64_t progress_ns;
    uint32_t false_alarms; /* times that it was late and caught up; each adds to its time */
    struct throughput throughput;
    struct gate_node gate_node;
};

/* Whether only the last slice is left, and the node has it. */
bool assignment_is_ending(const struct assignment *assignment);

/* Whether its gate holds it back. */
bool assignment_is_waiting(const struct assignment *assignment);

/* Its result may never come, so no other tile must wait for it. */
void assignment_abandon(const struct assignment *assignment);

/* Whether its operation is within a small factor of this block_cost.  Such operations share a node
 * by regions.  Very different ones share it by slices, and the smaller one's panels go first. */
bool tile_load_is_like(const struct tile_load *load, double operation_cost);

/* NULL: there is no memory. */
struct node_queue *queue_open(struct panel_network *network, struct member *member);

/* Sends nothing.  Accepts NULL. */
void queue_free(struct node_queue *queue);

void queue_set_working_memory(struct node_queue *queue, uint64_t len, uint64_t region_len);

/* Whether it exists, has sent CAPACITY and is not being dropped. */
bool queue_is_present(const struct node_queue *queue);

/* Whether it is also not late, and has the memory for a tile. */
bool queue_can_work_on(const struct node_queue *queue, const struct operation *operation);

/* How many more of the operation's tiles it could hold. */
uint64_t queue_capacity(const struct node_queue *queue, const struct operation *operation);

/* Adds a tile to region number `regions`, and makes the node its holder.  NULL: there is no memory,
 * and the operation has failed. */
struct assignment *queue_assign(struct node_queue *queue, struct operation *operation,
                                uint64_t idx);

/* Reserves and sends what it can. */
void queue_advance(struct node_queue *queue);

void queue_on_released(struct node_queue *queue);

/* false: the message violates the protocol. */
bool queue_on_progress(struct node_queue *queue, const struct message *head);

/* Likewise.  If the message ends an assignment, it is stored in `ended` for the caller to remove.
 */
bool queue_on_result(struct node_queue *queue, const struct input *input,
                     struct assignment **ended);
void queue_remove(struct node_queue *queue, struct assignment *assignment);

/* Cancels one tile of the operation, or all.  After the latter, its memory is no longer used. */
#define QUEUE_ALL_TILES UINT64_MAX
void queue_cancel(struct node_queue *queue, const struct operation *operation, uint64_t idx);

/* Frees the panels that an idle node should not hold, and returns to its usual memory. */
void queue_trim(struct node_queue *queue);

#endif
