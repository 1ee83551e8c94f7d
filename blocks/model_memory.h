/* SPDX-License-Identifier: MIT */
#ifndef BLOCKS_MODEL_MEMORY_H
#define BLOCKS_MODEL_MEMORY_H

/*
 * One budget for all that running models takes: what the owner reserves, such as weights and
 * samples, and the workspaces that hold the activations.  Any thread may call these functions.
 *
 * DESIGN: no output depends on how many samples are computed at one time.  Workspaces therefore get
 * whatever is not reserved, and a caller that finds too little waits for another to finish.  A
 * reservation is refused if it would leave too little for one workspace, so every wait ends.
 * Workspaces are kept for the next caller, until their memory is needed for something else.
 */

#include <blocks/layer_threads.h>
#include <nn/internal/inference.h>

#include <pthread.h>
#include <sys/queue.h>

/* Workspaces of one kind can replace each other. */
struct workspace_kind {
    const void *owner;
    uint32_t threads;
    size_t len; /* the most bytes that one takes */
};

/* The memory of one call at a time. */
struct workspace {
    TAILQ_ENTRY(workspace) link;
    struct workspace_kind kind;
    struct layer_lease lease;
    struct nn_inference_scratch *scratch; /* NULL until its first user opens it */
};

/* Sizes are in bytes.  It must not move. */
struct model_memory {
    pthread_mutex_t mutex;
    pthread_cond_t has_freed;
    size_t limit;
    size_t reserved_len, busy_len, idle_len;
    size_t workspace_len;             /* that reservations must leave */
    TAILQ_HEAD(idle, workspace) idle; /* the one that was used last comes first */
};

/* It holds nothing of its own, so it needs no closing. */
void model_memory_init(struct model_memory *memory, size_t limit);
void model_memory_set_limit(struct model_memory *memory, size_t limit);

/* Reserves `len` bytes, and from now on leaves space for a workspace of `workspace_len`.  It may
 * wait for busy workspaces.  false: that does not fit beside the other reservations. */
bool model_memory_reserve(struct model_memory *memory, size_t len, size_t workspace_len);
void model_memory_release(struct model_memory *memory, size_t len);

/* What the reservations leave now, and what they must leave. */
size_t model_memory_unreserved(struct model_memory *memory);
size_t model_memory_workspace_len(struct model_memory *memory);

/* With `waits`, it waits until the workspace fits or is the only one.  NULL: it does not fit and
 * `waits` is false, or the heap is exhausted. */
struct workspace *model_memory_take(struct model_memory *memory, const struct workspace_kind *kind,
                                    bool waits);
void model_memory_return(struct model_memory *memory, struct workspace *workspace);

/* Whether a workspace of the owner is waiting for its next caller. */
bool model_memory_has_idle(struct model_memory *memory, const void *owner);

/* Frees an owner's workspaces, none of which may be taken. */
void model_memory_forget(struct model_memory *memory, const void *owner);

#endif
