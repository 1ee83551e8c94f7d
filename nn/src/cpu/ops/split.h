/* SPDX-License-Identifier: MIT */
#ifndef NN_SRC_SPLIT_H
#define NN_SRC_SPLIT_H

/* Splits a loop of an op over idle threads.  Ops split their outputs, never a sum, so the bits do
 * not depend on the split. */
#include "../../base/sizes.h"
#include "nn/parallel.h"
#include "op.h"

struct nn_pool {
    struct nn_pool_config config;
    float *workspaces; /* (threads, workspace_size) */
    size_t workspace_size;
};

/* Costs are in multiply-adds.  A value that goes through memory counts as this many. */
enum { COST_OF_VALUE = 32 };

struct part {
    size_t first, end;
    float *workspace; /* the thread's own */
};

typedef void split_fn(const void *arg, struct part part);

/* The number of parts into which work of this cost would be split now. */
size_t split_width(const struct op_pass *pass, size_t cost);

/* Calls fn for parts that cover the items 0 ... count - 1, which cost `cost` in all. */
void split(const struct op_pass *pass, size_t count, size_t cost, split_fn *fn, const void *arg);

/* The same for the floats of the pass's output. */
void split_outputs(const struct op_pass *pass, split_fn *fn);

/* As split, in up to so many parts, which must be 1 if the pass has no threads. */
void split_into(const struct op_pass *pass, size_t count, size_t parts, split_fn *fn,
                const void *arg);

#endif
