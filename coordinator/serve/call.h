/* SPDX-License-Identifier: MIT */
#ifndef COORDINATOR_SERVE_CALL_H
#define COORDINATOR_SERVE_CALL_H

/* A request that computes something, from its message to its reply.  Whoever runs the operation
 * calls these in their order.  false: the reply has a failure, and the call holds nothing. */

#include <coordinator/serve/ops/op.h>

struct call {
    struct operation operation;
    const struct call_op *op;
    void *state; /* from op->open */
    struct call_operands operands;
};

bool call_describe(struct block *out, const struct service_request *request,
                   struct service_reply *reply);

/* The operation has that block and its placement.  `layouts` may be NULL. */
bool call_open(struct call *call, struct regions *regions, const struct service_request *request,
               const struct service_layout *layouts, struct service_reply *reply);

/* Puts the outcome of the finished operation into the reply, and releases the operands. */
void call_finish(struct call *call, struct regions *regions, struct service_reply *reply);

#endif
