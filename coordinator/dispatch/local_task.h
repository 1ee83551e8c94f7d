/* SPDX-License-Identifier: MIT */
#ifndef COORDINATOR_DISPATCH_LOCAL_TASK_H
#define COORDINATOR_DISPATCH_LOCAL_TASK_H

/* Work for the coordinator's own threads. */

#include <coordinator/dispatch/operation.h>
#include <coordinator/dispatch/product_check.h>

/* Each kind has threads of its own, so that none waits behind a large product. */
enum local_kind { LOCAL_QUICK, LOCAL_LARGE, LOCAL_HASH, LOCAL_CHECK, LOCAL_KINDS };

struct local_task {
    struct local_task *next;
    enum local_kind kind;
    struct operation *operation;
    uint64_t idx;             /* of the block */
    uint64_t seed, instance;  /* CHECK; the node may be gone by then */
    char name[BODY_NAME_MAX]; /* CHECK */
    bool failed, wrong;       /* the outcome */
    uint64_t busy_ns;         /* set by whoever runs it */
};

/* One thread's state.  It starts zeroed. */
struct local_context {
    struct tile_context compute;
    struct checker checker;
};

void local_task_run(struct local_task *task, struct local_context *context);
void local_context_close(struct local_context *context);

/* First in, first out.  It starts zeroed. */
struct local_queue {
    struct local_task *first, *last;
};

void local_queue_push(struct local_queue *queue, struct local_task *task);
struct local_task *local_queue_pop(struct local_queue *queue); /* NULL: empty */
void local_queue_free(struct local_queue *queue);

#endif
