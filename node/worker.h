/* SPDX-License-Identifier: MIT */
#ifndef NODE_WORKER_H
#define NODE_WORKER_H

/*
 * A node as a step function: inputs in, actions out (cluster/runtime/step.h).  No clock, socket,
 * file or thread; reading data and computing happen in jobs.
 *
 *     idle -> connecting -> joining -> preparing -> ready -> (the run
 * is over: exit)
 *       ^---------------------- connection lost -----------'
 */

#include <cluster/runtime/step.h>
#include <nn/blas.h>
#include <node/federated/offers.h>
#include <node/train/engine.h>
#include <node/train/peers.h>

enum { WORKER_PEERS_MAX = 8 };

struct worker_config {
    struct rdt_addr peers[WORKER_PEERS_MAX]; /* of one coordinator: tried in turn */
    size_t peers_count;
    uint64_t instance; /* random: this process */
    char name[BODY_NAME_MAX];
    uint32_t threads;
    const char *data_dir;     /* borrowed; NULL: none */
    struct data_store *store; /* borrowed; outlives the worker */
    uint64_t wait_ns;         /* give up after so long without a coordinator; UINT64_MAX: never */
    struct engine_loan loan;  /* inside the coordinator's process: its model and samples */
    uint64_t memory;          /* as in struct matrix_config, like the next */
    struct nn_device *device;
    struct offers *offers; /* borrowed; NULL: the node has no private data */
};

enum worker_exit { WORKER_DONE = 0, WORKER_FAILED = 1, WORKER_NOT_STARTED = 3, WORKER_STOPPED = 4 };

struct worker; /* opaque */

/* NN_ENOMEM. */
int worker_open(struct worker **out, const struct worker_config *config);
void worker_free(struct worker *worker);

/* The host's view (struct host_client): state is a struct worker.  The step function adds
 * gradients, so its thread must have called nn_thread_init.  Its endpoint must listen and have at
 * most PEERS_LINKS_MAX connections. */
void worker_step(void *state, const struct input *input, uint64_t now_ns, struct actions *out);
uint64_t worker_deadline(const void *state);
void worker_run(void *state, void *job);

/* NULL unless it is time to send metrics. */
struct reporter *worker_due_reporter(struct worker *worker, uint64_t now_ns);

#endif
