/* SPDX-License-Identifier: MIT */
#ifndef COORDINATOR_DRIVER_IN_PROCESS_H
#define COORDINATOR_DRIVER_IN_PROCESS_H

/*
 * The event loop of --standalone 0.  It runs the coordinator's step function in this thread, for
 * training together with one node's, and passes their messages in memory.  No socket is opened.
 */

#include <cluster/runtime/host.h>
#include <nn/nn.h>
#include <train/device_choice.h>

/* Starts zeroed. */
struct in_process_waker {
    _Atomic uint32_t state;
};

/* Either `wake` or the rest is set.  All pointers are borrowed. */
struct in_process_config {
    struct in_process_waker *wake; /* no node: the job has its own threads */
    uint32_t threads;              /* of the node */
    bool tunes_threads;            /* as in struct node_config */
    struct device_choice device;
    struct nn_model *model;
    struct nn_dataset *train, *test;
};

/* Like host_run. */
int in_process_run(const struct in_process_config *config, const struct host_client *coordinator,
                   char text[ACTION_TEXT_MAX]);

/* Like host_wake.  Safe in any thread and in a signal handler. */
void in_process_wake(struct in_process_waker *waker);

#endif
