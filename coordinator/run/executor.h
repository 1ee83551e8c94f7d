/* SPDX-License-Identifier: MIT */
#ifndef COORDINATOR_RUN_EXECUTOR_H
#define COORDINATOR_RUN_EXECUTOR_H

/*
 * --standalone 0: runs the coordinator's and one node's step functions in this thread and passes
 * their messages in memory.  No socket is opened.
 */

#include <cluster/runtime/host.h>
#include <nn/nn.h>

/* The node borrows the model and samples of a training run. */
struct executor_config {
    uint32_t threads;
    struct nn_model *model;
    struct nn_dataset *train, *test;
};

/* Like host_run. */
int executor_run(const struct executor_config *config, const struct host_client *coordinator,
                 char text[ACTION_TEXT_MAX]);

#endif
