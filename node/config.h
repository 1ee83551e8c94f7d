/* SPDX-License-Identifier: MIT */
#ifndef NODE_CONFIG_H
#define NODE_CONFIG_H

#include <nn/blas.h>
#include <node/federated/offers.h>
#include <node/train/data.h>
#include <rdt/rdt.h>

enum { WORKER_PEERS_MAX = 8 };

/* What a node inside the coordinator's process borrows instead of loading it. */
struct engine_loan {
    struct nn_model *model; /* NULL: nothing is borrowed */
    struct nn_dataset *train, *test;
};

struct worker_config {
    struct rdt_addr peers[WORKER_PEERS_MAX]; /* of one coordinator: tried in turn */
    size_t peers_count;
    uint64_t instance; /* random: this process */
    char name[BODY_NAME_MAX];
    uint32_t threads;
    const char *data_dir;     /* borrowed; NULL: none */
    struct data_store *store; /* borrowed; outlives the worker */
    uint64_t wait_ns;         /* give up after so long without a coordinator; UINT64_MAX: never */
    struct engine_loan loan;  /* inside the coordinator's process: its model and samples */
    uint64_t memory;          /* for matrix operands and results; 0: by the machine's size */
    struct nn_device *device; /* borrowed; NULL: the CPU */
    struct offers *offers;    /* borrowed; NULL: the node has no private data */
};

#endif
