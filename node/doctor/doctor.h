/* SPDX-License-Identifier: MIT */
#ifndef NODE_DOCTOR_DOCTOR_H
#define NODE_DOCTOR_DOCTOR_H

#include <cluster/runtime/host.h>
#include <node/node.h>

/* gradwire-node --doctor: checks whether a node with these settings could join, and prints the
 * findings to stdout.  Returns the exit code, with one line in `why` unless it is 0.  `cap` is at
 * least ACTION_TEXT_MAX. */
int doctor_run(const struct node_config *node, const struct host_config *network, char *why,
               size_t cap);

#endif
