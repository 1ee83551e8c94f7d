/* SPDX-License-Identifier: MIT */
#include "split.h"

enum {
    PART_COST_MIN = 1 << 18, /* less is done sooner than handed over */

    /* Several parts for each thread let a slow core take fewer.  Parts repeat some packing, so
     * that pays only if each still has this cost. */
    PARTS_PER_THREAD_MAX = 3,
    LARGE_PART_COST = 1 << 22
};

struct loop {
    const struct nn_pool *pool;
    size_t count, parts;
    split_fn *fn;
    const void *arg;
};

size_t split_width(const struct op_pass *pass, size_t cost)
{
    const struct nn_pool *pool = pass->threads;

    if (pool == NULL || cost < 2 * PART_COST_MIN)
        return 1;
    const size_t threads = pool->config.available(pool->config.context);
    const size_t per_thread = size_min(cost / threads / LARGE_PART_COST, PARTS_PER_THREAD_MAX);

    if (threads == 1)
        return 1;
    return size_min(threads * size_max(per_thread, 1), cost / PART_COST_MIN);
}

static void run_part(void *arg, uint32_t part, uint32_t thread)
{
    const struct loop *loop = arg;

    loop->fn(loop->arg,
             (struct part){loop->count * part / loop->parts, loop->count * (part + 1) / loop->parts,
                           loop->pool->workspaces + thread * loop->pool->workspace_size});
}

void split_into(const struct op_pass *pass, size_t count, size_t parts, split_fn *fn,
                const void *arg)
{
    struct loop loop = {pass->threads, count, size_min(parts, count), fn, arg};

    if (loop.parts > 1)
        loop.pool->config.run(loop.pool->config.context, (uint32_t)loop.parts, run_part, &loop);
    else
        fn(arg, (struct part){0, count, pass->workspace});
}

void split(const struct op_pass *pass, size_t count, size_t cost, split_fn *fn, const void *arg)
{
    split_into(pass, count, split_width(pass, cost), fn, arg);
}

void split_outputs(const struct op_pass *pass, split_fn *fn)
{
    const size_t count = shape_size(pass->node->out) * pass->count;

    split(pass, count, count * COST_OF_VALUE, fn, pass);
}
