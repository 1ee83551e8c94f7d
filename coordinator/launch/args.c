/* SPDX-License-Identifier: MIT */
#include <coordinator/launch/args.h>

#include <cluster/util/cpus.h>
#include <cluster/util/text.h>
#include <coordinator/job/lifecycle.h>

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

int args_fork_nodes(const struct args *args, struct standalone *nodes, char *why, size_t cap)
{
    const struct standalone_config config = {.count = args->standalone,
                                             .threads = args_threads(args),
                                             .impair = args->impair,
                                             .token_file = args->token_file};
    const char *network_option = args->impair  ? "--impair"
                                 : args->trace ? "--trace"
                                 : args->pcap  ? "--pcap"
                                               : NULL;

    nodes->count = 0;
    if (args->standalone > 0)
        return standalone_fork(nodes, &config, why, cap) < 0 ? EXIT_NOT_STARTED : 0;
    if (args->where != WHERE_STANDALONE || !network_option)
        return 0;
    text_format(why, cap, "%s needs nodes: --standalone 0 does not use the network",
                network_option);
    return EXIT_USAGE;
}
