/* SPDX-License-Identifier: MIT */
#ifndef COORDINATOR_TRAIN_SERVICE_H
#define COORDINATOR_TRAIN_SERVICE_H

/* What the coordinator does for nodes on demand: it sends samples and relays chunks. */

#include <coordinator/train/roster.h>
#include <nn/nn.h>

/* Answers WANT from `data`, which may be NULL.  false: the request is malformed or excessive. */
bool service_samples(struct roster *roster, struct roster_node *node, const struct nn_dataset *data,
                     const struct input *input);

/* Passes a CHUNK on to a node that its sender cannot reach. */
void service_relay(struct roster *roster, const struct input *input);

#endif
