/* SPDX-License-Identifier: MIT */
#ifndef NODE_DOCTOR_NETWORK_CHECKS_H
#define NODE_DOCTOR_NETWORK_CHECKS_H

/* Turns what --doctor observed of the network into findings. */

#include <cluster/runtime/caution.h>
#include <node/doctor/checklist.h>
#include <node/doctor/inspector.h>

void check_socket(struct finding list[CHECK_COUNT], const struct caution_facts *facts);

/* For a coordinator that did not respond.  `error`: the errno of sending to it, or 0. */
void check_silence(struct finding list[CHECK_COUNT], const struct inspector *in, int error);

/* For one that did. */
void check_connection(struct finding list[CHECK_COUNT], const struct inspector *in, bool has_key);

/* What became of GSO batches in a link test that has finished. */
void check_offload(struct finding *offload, const struct link_test *link, bool has_gso);

#endif
