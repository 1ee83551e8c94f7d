/* SPDX-License-Identifier: MIT */
#include <coordinator/serve/dispatch_budget.h>

#include <blocks/kernel.h>
#include <blocks/tile_compute.h>
#include <cluster/runtime/host.h>
#include <coordinator/dispatch/block_plan.h>
#include <coordinator/dispatch/operation.h>
#include <coordinator/launch/remote.h>

#include <math.h>

enum {
    IDLE_NODE_LEN = 2 << 20, /* at least */
    THIN_MAX = 128
};

static bool is_in_process(const struct args *args)
{
    return args->where == WHERE_STANDALONE && args->standalone == 0;
}

static struct budget budget_with(const struct args *args, struct demand demand)
{
    const struct machine_limits machine = args_machine(args);

    demand.is_coordinator = true;
    demand.threads = args->threads;
    demand.unused_len = is_in_process(args) ? 0 : remote_mapped_len();
    if (machine.spare_addresses > 0) /* Otherwise all possible connections are counted already. */
        demand.unused_len += host_connections_len(&machine, args_nodes(args));
    demand.more_memory_len += (double)machine.local_nodes * IDLE_NODE_LEN;
    return kernel_budget(machine, demand);
}

struct budget dispatch_budget_for_job(const struct args *args, const struct block *whole,
                                      struct tiling tiling)
{
    const uint64_t tiles = tiling_count(whole, tiling);
    const struct tile tile = operation_typical_tile(
        &(struct operation){.block = *whole, .tiling = tiling, .blocks = tiles});
    const struct block slice = tile_slice(&tile, tiling, 0).block;
    const double scratch_len =
        fmax((double)tile_thread_len(&slice), (double)block_widened_len(&slice));
    const double tile_len = (double)plan_memory(whole, tiling) + scratch_len;
    const double mirror_len = whole->symmetric ? (double)block_len(&slice, BLOCK_C) : 0;
    const double busy_nodes = fmin(args_machine(args).local_nodes, (double)tiles);

    struct budget budget = budget_with(
        args, (struct demand){.least_len = tile_len,
                              .task_len = tile_len + mirror_len,
                              .tasks = (uint32_t)fmin((double)tiles, BUDGET_THREADS_MAX),
                              .more_memory_len = busy_nodes * tile_len});

    /* Reading is most of a thin product's work, so a spare tile would amount to a further thread.
     */
    const bool is_thick = fmin((double)slice.m, (double)slice.n) > THIN_MAX;
    if (!is_in_process(args) || !is_thick || tile_slices(&tile, tiling) == 1)
        budget.tiles = budget.threads;
    return budget;
}

struct budget dispatch_budget_for_service(const struct args *args)
{
    return budget_with(
        args, (struct demand){.thread_len = BUDGET_SERVICE_THREAD_LEN, .is_service = true});
}
