/* SPDX-License-Identifier: MIT */
#ifndef COORDINATOR_STATUS_PRODUCT_LIMIT_H
#define COORDINATOR_STATUS_PRODUCT_LIMIT_H

/* Names what limits `matmul` or `nearest`.  It decides by the same shares that it quotes, so a view
 * that passes its own figures cannot contradict them.  Pure arithmetic. */

#include <cluster/runtime/step.h>

enum product_resource {
    PRODUCT_COMPUTE,
    PRODUCT_LINK,
    PRODUCT_DISK,
    PRODUCT_CHECK,
    PRODUCT_RESOURCES
};

struct product_shares {
    double busy[PRODUCT_RESOURCES]; /* shares of the time */
    double total_s, closing_s; /* of a finished job: that time, and its part after the last tile */
    double fallback;           /* share of the bytes sent that a different node had */
    bool has_nodes;            /* otherwise it runs in this process */
    bool has_few_tiles;        /* no more than nodes */
    bool sends_repeatedly;
    bool shares_cores; /* the nodes are all on this machine, and fill its cores */
    bool link_is_cpu;  /* nothing but those cores limits the transfers */
};

struct product_limit {
    const char *kind; /* static */
    char text[2 * ACTION_TEXT_MAX];
};

struct product_limit product_limit_find(const struct product_shares *shares);

#endif
