/* SPDX-License-Identifier: MIT */
#ifndef COORDINATOR_INFERENCE_BATCHER_H
#define COORDINATOR_INFERENCE_BATCHER_H

/*
 * Dynamic batching for one model.  A request starts at once while few batches are in flight.
 * Otherwise it waits, and the next batch takes all that have gathered: there is no timer.
 */

#include <coordinator/serve/dispatch_loop.h>

#include <pthread.h>

/* One caller's samples. */
struct batch_request {
    const float *samples; /* (count, k) */
    float *outputs;       /* (count, n) */
    size_t count;
    const char *error; /* the outcome, like the next two; NULL: none */
    size_t batch_size;
    bool on_nodes;
};

/* The owner fills in the first group, and initializes the mutex. */
struct batcher {
    struct dispatch_loop *loop;
    struct block block;                /* for any number of samples */
    const struct packed_model *packed; /* for the nodes */
    struct inference *model;           /* for this process */
    uint64_t key;
    enum operation_where where;
    uint32_t threads; /* of the coordinator */

    pthread_mutex_t mutex;
    struct waiter *first, *last;
    uint32_t in_flight;
    uint32_t extra; /* batches allowed beyond the threads, while nodes take them */
};

/* Blocks until the outputs are there. */
void batcher_run(struct batcher *batcher, struct batch_request *request);

#endif
