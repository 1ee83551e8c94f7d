/* SPDX-License-Identifier: MIT */
#ifndef COORDINATOR_DISPATCH_OPERATION_H
#define COORDINATOR_DISPATCH_OPERATION_H

/* A request to the dispatcher: one product, weighted sum or batch of samples. */

#include <cluster/proto/tiling.h>
#include <coordinator/job/tasks.h>

enum operation_where { OPERATION_AUTO, OPERATION_LOCAL, OPERATION_NODES };

/* The submitter zeroes it and fills in the first group.  It and its memory are borrowed until it
 * has finished. */
struct operation {
    struct block block;
    struct block_data data;
    enum operation_where where;
    struct tiling tiling; /* all 0: the dispatcher chooses */
    uint64_t keys[2];     /* name the contents of A and B in the nodes' caches; 0: used once */
    bool kept[2];         /* the key will be used again, until dispatcher_forget */
    /* Not 0: the memory is shared with this client.  Operands that are not kept get their keys by
     * hashing, and might change at any time. */
    uint64_t client;
    _Atomic bool cancelled; /* any thread may set it */
    void (*finished)(struct operation *operation);
    void *context;

    /* The outcome. */
    const char *error; /* NULL: C is complete */
    uint64_t blocks, done, remote_blocks, repeated, bytes_sent;

    /* The dispatcher's. */
    struct operation *next;
    enum { OPERATION_NEW, OPERATION_HASHING, OPERATION_RUNNING } state;
    uint64_t serial;
    bool is_local;
    struct tasks tasks;
    uint32_t *writers; /* (blocks): the one holder that may write each part of C; 0: any */
    uint32_t local_tasks;
};

/* Hashes a client's operands. */
void operation_set_keys(struct operation *operation);

struct tile operation_tile(const struct operation *operation, uint64_t idx);
double operation_cost_left(const struct operation *operation);

/* Is it short enough that it should not queue behind large products? */
bool operation_is_quick(const struct operation *operation);

#endif
