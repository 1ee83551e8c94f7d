/* SPDX-License-Identifier: MIT */
#ifndef COORDINATOR_MATMUL_PRODUCT_H
#define COORDINATOR_MATMUL_PRODUCT_H

/*
 * A matrix product as a job of the lifecycle.  B goes to every node once, in pieces; blocks of rows
 * of A are tasks, and come back as rows of C.  No clock, socket, file or thread.
 */

#include <cluster/proto/blocks.h>
#include <coordinator/job/lifecycle.h>

struct product_config {
    struct lifecycle_config lifecycle;
    struct body_product shape; /* from blocks_plan; its depth is set for each node */
    const float *a, *b;        /* borrowed until the event loop is closed, like c */
    float *c;
    uint64_t fingerprint; /* nn_product_fingerprint here */
    bool check;           /* test every block by Freivalds' method, and drop nodes that fail */
};

struct product; /* opaque */

/* NN_ENOMEM. */
int product_open(struct product **out, const struct product_config *config);
void product_free(struct product *product);

/* The step function's state, for the event loop. */
struct lifecycle *product_lifecycle(struct product *product);

struct product_status {
    uint64_t blocks, done;
    uint64_t again;            /* blocks assigned more than once */
    uint32_t ready;            /* nodes now */
    uint32_t helped;           /* nodes that have ever been ready */
    uint32_t wrong;            /* nodes that failed the check */
    uint64_t begun_ns, end_ns; /* all nodes were ready; the last block arrived */
};

struct product_status product_status(const struct product *product);

#endif
