/* SPDX-License-Identifier: MIT */

/*
 * usage: link_replay SETTINGS
 *
 * Offers a simulated link of release 0.7.0 a datagram every millisecond, and prints what arrives.
 */

#include <rdt/link.h>

#include <inttypes.h>
#include <stdio.h>

enum { DATAGRAMS = 3000, DATAGRAM_LEN = 1200, INTERVAL_NS = 1000000, WHY_MAX = 256 };

struct arrivals {
    uint64_t count, last_ns, sum_ns;
};

static void take_until(struct rdt_link *link, uint64_t end_ns, struct arrivals *arrivals)
{
    struct rdt_arrival datagram;

    for (uint64_t now_ns; (now_ns = rdt_link_deadline(link)) < end_ns;)
        while (rdt_link_next(link, now_ns, &datagram))
            *arrivals = (struct arrivals){arrivals->count + 1, now_ns, arrivals->sum_ns + now_ns};
}

int main(int argc, char **argv)
{
    static uint8_t bytes[DATAGRAM_LEN];
    char why[WHY_MAX] = "cannot open the link";
    struct arrivals arrivals = {0};
    struct rdt_link_config config;
    struct rdt_link_model *model;
    struct rdt_link *link;

    if (argc != 2 || rdt_link_model_load(&model, &config, argv[1], why, sizeof why) < 0 ||
        rdt_link_open(&link, &config, 0) < 0 || rdt_link_follow(link, &config, model, 0, 0) < 0) {
        fprintf(stderr, "link_replay: %s\n", why);
        return 1;
    }
    for (uint64_t i = 0; i < DATAGRAMS; i++) {
        take_until(link, i * INTERVAL_NS, &arrivals);
        rdt_link_put(link, &(struct rdt_arrival){.bytes = bytes, .len = sizeof bytes},
                     i * INTERVAL_NS);
    }
    take_until(link, UINT64_MAX, &arrivals);
    printf("mean_rate_bps: %" PRIu64 "\narrived: %" PRIu64 "\nlast_ns: %" PRIu64
           "\nsum_ns: %" PRIu64 "\n",
           config.rate_bps, arrivals.count, arrivals.last_ns, arrivals.sum_ns);
    rdt_link_free(link);
    rdt_link_model_free(model);
    return 0;
}
