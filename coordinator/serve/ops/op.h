/* SPDX-License-Identifier: MIT */
#ifndef COORDINATOR_SERVE_OPS_OP_H
#define COORDINATOR_SERVE_OPS_OP_H

/* How each kind of request becomes an operation.  See cluster/proto/ops/op.h.  Inference arrives
 * over HTTP instead, so it has no entry here.  All of these run on the client's thread. */

#include <coordinator/serve/call_operands.h>

struct call_op {
    enum block_op op;

    /* Optional.  Completes a block that has the request's shape.  false: the reply has a failure.
     */
    bool (*describe)(struct block *block, const struct service_request *request,
                     struct service_reply *reply);

    /* Takes the results and operands, and fills in the operation's types, data, io and keys, or
     * puts a failure into the reply.  Returns the state for the next two, or NULL if it has none.
     */
    void *(*open)(const struct call_opening *opening);

    /* Optional.  Whether it may take much longer than the block's cost suggests. */
    bool (*may_be_slow)(const struct block *block);

    /* Adds the outcome of the finished operation to the reply. */
    void (*explain)(const void *state, struct service_reply *reply);
    void (*close)(void *state);
};

extern const struct call_op call_op_product, call_op_sum, call_op_search;

/* NULL: requests of this enum service_kind compute nothing. */
static inline const struct call_op *call_op_of(uint32_t kind)
{
    static const struct call_op *const all[] = {
        [SERVICE_MULTIPLY] = &call_op_product,
        [SERVICE_COMBINE] = &call_op_sum,
        [SERVICE_SEARCH] = &call_op_search,
    };

    return kind < sizeof all / sizeof(const struct call_op *) ? all[kind] : NULL;
}

#endif
