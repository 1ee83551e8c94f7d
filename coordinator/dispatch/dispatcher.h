/* SPDX-License-Identifier: MIT */
#ifndef COORDINATOR_DISPATCH_DISPATCHER_H
#define COORDINATOR_DISPATCH_DISPATCHER_H

/*
 * The job behind `matmul`, `nearest` and `serve`: it cuts operations into tiles, computes them here
 * or on the nodes, and reissues those of a node that is lost or late.  No clock, socket, file or
 * thread.
 *
 * Calls other than the lifecycle's step only queue their argument for the next step.
 */

#include <coordinator/dispatch/local_task.h>
#include <coordinator/job/lifecycle.h>

struct dispatcher_config {
    /* With needs_no_nodes, the coordinator computes what no node can. */
    struct lifecycle_config lifecycle;
    struct block_welcome welcome;
    uint64_t fingerprint; /* tile_fingerprint here */
    uint64_t probe_ns;    /* of tile_probe here */
    uint32_t threads, cpus;
    uint64_t scratch_len, results_len; /* as in struct budget; 0: memory is plentiful */
    bool check;      /* test the nodes' matrices by Freivalds' method, and ban nodes that fail */
    bool is_service; /* otherwise the job ends with its first operation */
};

struct dispatcher; /* opaque */

/* NN_ENOMEM. */
int dispatcher_open(struct dispatcher **out, const struct dispatcher_config *config);
void dispatcher_free(struct dispatcher *d);

struct lifecycle *dispatcher_lifecycle(struct dispatcher *d);
uint64_t dispatcher_deadline(const struct dispatcher *d);

void dispatcher_submit(struct dispatcher *d, struct operation *operation);

/* Whether a node's device would speed up the product or search.  It gains nothing in a short one,
 * or in a product with a few vectors. */
bool dispatcher_wants_devices(const struct operation *operation);

/* Frees a kept operand on the nodes. */
void dispatcher_forget(struct dispatcher *d, uint64_t key);

/* After each step: the tasks to start at once, and the operations that have ended; then NULL. */
struct local_task *dispatcher_next_task(struct dispatcher *d);
struct operation *dispatcher_next_finished(struct dispatcher *d);

void dispatcher_task_done(struct dispatcher *d, struct local_task *task);

/* After the last step, when no task is running: ends the remaining operations with an error. */
void dispatcher_abort(struct dispatcher *d, const char *error);

struct dispatcher_status {
    uint32_t ready;            /* nodes now */
    uint32_t helped;           /* nodes that have ever been ready */
    uint32_t wrong;            /* nodes that failed the check */
    uint64_t begun_ns, end_ns; /* of the latest operation */
    uint64_t link_busy_ns;     /* with operands in flight from the coordinator */
    double link_rate;          /* the highest that it has measured, in bytes per ns; 0: none */
    bool disagreed; /* two nodes disagreed on a tile, so the stored ones cannot be trusted */
    bool stopping;  /* a service got a signal; its owner ends it with lifecycle_fail */
};

struct dispatcher_status dispatcher_status(const struct dispatcher *d);

/* The share of a submitted operation that is computed, including the slices of unfinished tiles. */
double dispatcher_progress(const struct dispatcher *d, const struct operation *operation);

#endif
