/* SPDX-License-Identifier: MIT */
#include <coordinator/launch/args.h>

#include <cluster/util/cpus.h>

uint32_t args_nodes(const struct args *args)
{
    if (args->where == WHERE_STANDALONE)
        return args->standalone;
    return args->has_nodes ? args->nodes : 0;
}

uint32_t args_threads(const struct args *args)
{
    uint32_t nodes = args->where == WHERE_STANDALONE && args->standalone ? args->standalone : 1;
    uint32_t threads;

    if (args->threads)
        return args->threads;
    threads = cpus_available() / nodes;
    if (threads > ARGS_THREADS_MAX)
        return ARGS_THREADS_MAX;
    return threads ? threads : 1;
}
