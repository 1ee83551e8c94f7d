/* SPDX-License-Identifier: MIT */
#ifndef CLUSTER_MEMBER_CONFIG_H
#define CLUSTER_MEMBER_CONFIG_H

#include <cluster/proto/body.h>
#include <rdt/rdt.h>

enum { WORKER_PEERS_MAX = 8 };

/* How a process joins a run.  It is the first field of that program's own configuration. */
struct worker_config {
    struct rdt_addr peers[WORKER_PEERS_MAX]; /* of one coordinator: tried in turn */
    size_t peers_count;
    uint64_t instance; /* random: this process */
    char name[BODY_NAME_MAX];
    uint32_t threads;
    uint64_t wait_ns; /* give up after so long without a coordinator; UINT64_MAX: never */
};

#endif
