/* SPDX-License-Identifier: MIT */
#include <coordinator/inference/batcher.h>

#include <semaphore.h>
#include <stdlib.h>

enum { BATCHES_PER_NODE = 2 };

struct waiter {
    struct waiter *next; /* in the queue, and later in its batch */
    struct batch_request *request;
    bool leads; /* its thread runs the batch */
    sem_t woken;
};

static void wait_on(struct waiter *waiter)
{
    while (sem_wait(&waiter->woken) < 0)
        continue;
}

static void on_finished(struct operation *operation)
{
    sem_post(operation->context);
}

/* Runs the requests from `leader` on as one operation. */
static void run_batch(const struct batcher *batcher, struct waiter *leader)
{
    const size_t k = batcher->block.k, n = batcher->block.n;
    struct operation operation = {.block = batcher->block,
                                  .data = {.operands = {leader->request->samples, batcher->packed},
                                           .c = leader->request->outputs,
                                           .model = batcher->model},
                                  .where = batcher->where,
                                  .keys[BLOCK_B] = batcher->key,
                                  .kept[BLOCK_B] = true,
                                  .finished = on_finished,
                                  .context = &leader->woken};
    size_t total = 0, at = 0;

    for (const struct waiter *w = leader; w; w = w->next)
        total += w->request->count;
    operation.block.m = total;
    float *joined = leader->next ? malloc(total * (k + n) * sizeof *joined) : NULL;
    for (const struct waiter *w = leader; w && joined; at += w->request->count * k, w = w->next)
        memcpy(joined + at, w->request->samples, w->request->count * k * sizeof *joined);
    if (joined) {
        operation.data.operands[BLOCK_A] = joined;
        operation.data.c = joined + at;
    }
    if (leader->next && !joined) {
        operation.error = "not enough memory for the batch";
    } else {
        dispatch_loop_submit(batcher->loop, &operation);
        wait_on(leader);
    }
    for (const struct waiter *w = leader; w; at += w->request->count * n, w = w->next) {
        if (joined)
            memcpy(w->request->outputs, joined + at, w->request->count * n * sizeof *joined);
        w->request->error = operation.error;
        w->request->batch_size = total;
        w->request->on_nodes = operation.remote_blocks > 0;
    }
    free(joined);
}

/* Under the mutex.  With nodes, one batch more than the threads shows the dispatcher a backlog. */
static void start_batches(struct batcher *batcher)
{
    const uint32_t limit =
        batcher->threads + (dispatch_loop_nodes(batcher->loop) > 0) + batcher->extra;

    for (; batcher->first && batcher->in_flight < limit; batcher->in_flight++) {
        struct waiter *leader = batcher->first, *last = leader;
        size_t total = leader->request->count;

        while (last->next && total + last->next->request->count <= INFERENCE_BATCH) {
            last = last->next;
            total += last->request->count;
        }
        batcher->first = last->next;
        last->next = NULL;
        leader->leads = true;
        sem_post(&leader->woken);
    }
}

static void end_batch(struct batcher *batcher, const struct waiter *leader)
{
    pthread_mutex_lock(&batcher->mutex);
    batcher->in_flight--;
    if (leader->request->on_nodes)
        batcher->extra += batcher->extra < BATCHES_PER_NODE * dispatch_loop_nodes(batcher->loop);
    else
        batcher->extra -= batcher->extra > 0;
    start_batches(batcher);
    pthread_mutex_unlock(&batcher->mutex);
    for (struct waiter *waiter = leader->next, *next; waiter; waiter = next) {
        next = waiter->next;
        sem_post(&waiter->woken);
    }
}

void batcher_run(struct batcher *batcher, struct batch_request *request)
{
    struct waiter waiter = {.request = request};

    sem_init(&waiter.woken, 0, 0);
    if (request->count > INFERENCE_BATCH) { /* it must not hold up the small ones */
        run_batch(batcher, &waiter);
    } else {
        pthread_mutex_lock(&batcher->mutex);
        *(batcher->first ? &batcher->last->next : &batcher->first) = &waiter;
        batcher->last = &waiter;
        start_batches(batcher);
        pthread_mutex_unlock(&batcher->mutex);
        wait_on(&waiter);
    }
    if (waiter.leads) {
        run_batch(batcher, &waiter);
        end_batch(batcher, &waiter);
    }
    sem_destroy(&waiter.woken);
}
