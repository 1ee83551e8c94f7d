/* SPDX-License-Identifier: MIT */
#ifndef COORDINATOR_RUN_IN_PROCESS_H
#define COORDINATOR_RUN_IN_PROCESS_H

/*
 * The event loop of --standalone 0.  It runs the coordinator's step function in this thread, for
 * training together with one node's, and passes their messages in memory.  No socket is opened.
 */

#include <cluster/runtime/host.h>
#include <nn/nn.h>

#include <semaphore.h>

/* Either `wake` or the rest is set.  All pointers are borrowed. */
struct in_process_config {
    sem_t *wake; /* no node: the job has its own threads, which post this instead of host_wake */
    uint32_t threads; /* of the node */
    struct nn_model *model;
    struct nn_dataset *train, *test;
};

/* Like host_run. */
int in_process_run(const struct in_process_config *config, const struct host_client *coordinator,
                   char text[ACTION_TEXT_MAX]);

#endif
