/* SPDX-License-Identifier: MIT */
#ifndef NODE_WORKER_H
#define NODE_WORKER_H

/*
 * A node as a step function: inputs in, actions out (cluster/runtime/step.h).  It keeps the
 * connections to the coordinator and to peers, and passes everything else to its job (job.h).  No
 * clock, socket, file or thread; reading data and computing happen on the compute thread.
 *
 *     idle -> connecting -> joining -> (setup) -> preparing -> ready -> exit
 *       ^------------------------ connection lost ---------------'
 */

#include <node/config.h>
#include <node/train/peering.h>

enum worker_exit { WORKER_DONE = 0, WORKER_FAILED = 1, WORKER_NOT_STARTED = 3, WORKER_STOPPED = 4 };

struct worker; /* opaque */

/* NN_ENOMEM. */
int worker_open(struct worker **out, const struct worker_config *config);
void worker_free(struct worker *worker);

/* The host's view (struct host_client): state is a struct worker.  The step function adds
 * gradients, so its thread must have called nn_thread_init.  Its endpoint must listen and have at
 * most PEERING_CONNECTIONS_MAX connections. */
void worker_step(void *state, const struct input *input, uint64_t now_ns, struct actions *out);
uint64_t worker_deadline(const void *state);
void worker_run(void *state, void *job);

/* NULL unless it is time to send metrics. */
struct reporter *worker_due_reporter(struct worker *worker, uint64_t now_ns);

#endif
