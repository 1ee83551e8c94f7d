/* SPDX-License-Identifier: MIT */
#ifndef NODE_DOCTOR_INSPECTOR_H
#define NODE_DOCTOR_INSPECTOR_H

/* The network part of --doctor as a step function: connects, asks for the job's description instead
 * of joining, tests the link and leaves.  It records what happened and judges nothing. */

#include <cluster/runtime/pieces.h>
#include <node/doctor/link_test.h>
#include <node/node.h>

enum inspector_state {
    INSPECTOR_NEW,
    INSPECTOR_CONNECTING,
    INSPECTOR_ASKING, /* sent INSPECT */
    INSPECTOR_QUEUED, /* the coordinator is serving other inspections */
    INSPECTOR_TESTING
};

/* Starts zeroed but for the first two fields.  After the exit, `state` says how far it got. */
struct inspector {
    const struct node_config *config;
    uint64_t wait_ns; /* for the first response */

    enum inspector_state state;
    struct uplink uplink;
    size_t attempts; /* handshakes that timed out */
    uint64_t began_ns, until_ns, next_ns;

    enum rdt_closed closed; /* RDT_CLOSED_LOCAL unless the transport ended the connection */
    uint32_t rdt_version;   /* with RDT_CLOSED_VERSION */
    bool run_ended;
    struct message answer, welcome_head; /* kind 0: not received */
    char seen_as[BODY_TEXT_MAX];         /* this node's address at the coordinator */
    uint8_t welcome_body[BODY_MAX];
    struct pieces setup; /* of a federated run; the owner closes it */
    bool has_job;        /* its description is complete */
    struct link_test link;
};

/* For struct host_client.  Exits with WORKER_STOPPED after a signal, otherwise WORKER_DONE. */
void inspector_step(void *state, const struct input *input, uint64_t now_ns, struct actions *out);
uint64_t inspector_deadline(const void *state);

#endif
