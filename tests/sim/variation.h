/* SPDX-License-Identifier: MIT */
#ifndef TESTS_SIM_VARIATION_H
#define TESTS_SIM_VARIATION_H

/* Links that vary over time, on top of the steady ones that the cluster's simulators draw. */

#include <rdt/link.h>

#include <assert.h>

/* Only seeds from here on draw them, so the lower ones keep their meaning. */
enum { VARIATION_SEEDS = 2000000000 };

/* Settings for rdt_link_model_parse, or NULL for a link that stays steady. */
static inline const char *variation_draw(uint64_t random)
{
    static const char *const variations[] = {
        NULL,
        NULL,
        "lte",
        "starlink,offset=12s",
        "wifi-busy",
        "police=2mbit:100k",
        "police=20mbit:16k",
        "bunch=10ms",
        "bunch=0:100ms",
        "pause=50ms:200ms",
        "pause=800ms:3s,offset=2s",
        "codel,rate=5mbit",
    };

    return variations[random % (sizeof variations / sizeof *variations)];
}

/* The link keeps its `steady` settings, unless the variation has a rate of its own. */
static inline void variation_apply(struct rdt_link *link, struct rdt_link_config steady,
                                   const char *variation, uint64_t now_ns)
{
    struct rdt_link_model *model = NULL;
    struct rdt_link_config own;

    if (!variation)
        return;
    int err = rdt_link_model_parse(&model, &own, variation, NULL, NULL, 0);

    assert(err == 0);
    if (own.rate_bps > 0) {
        steady.rate_bps = own.rate_bps;
        steady.queue_bytes = own.queue_bytes;
    }
    err = rdt_link_follow(link, &steady, model, 0, now_ns);
    assert(err == 0);
    rdt_link_model_free(model);
}

#endif
