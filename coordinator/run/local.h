/* SPDX-License-Identifier: MIT */
#ifndef COORDINATOR_LOCAL_H
#define COORDINATOR_LOCAL_H

/* Training and evaluation in this process: the jobs of a node and of the coordinator, one after
 * the other, without messages. */

#include <coordinator/run/session.h>

/* Trains; returns the exit code. */
int local_train(struct session *session, uint32_t threads);

/* Of the whole test set: what the model gives, (samples, outputs), and the mean loss.  Negative:
 * no memory. */
int local_evaluate(const struct setup *setup, const float *weights, uint32_t threads,
                   float *outputs, double *loss);

#endif
