/* SPDX-License-Identifier: MIT */
#ifndef NODE_NODE_H
#define NODE_NODE_H

/* A worker (cluster/member/worker.h) with the jobs of gradwire-node. */

#include <cluster/member/job.h>
#include <cluster/member/worker.h>
#include <node/config.h>

extern const struct node_job_type training_job_type, matrix_job_type, federated_job_type;

/* As worker_open.  The step function adds gradients, so its thread must have called nn_thread_init.
 */
int node_open(struct worker **out, const struct node_config *config);

/* As `select` of struct worker_program. */
const struct node_job_type *node_job_select(const struct worker_config *config, uint64_t purpose,
                                            const char **objection);

#endif
