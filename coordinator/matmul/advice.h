/* SPDX-License-Identifier: MIT */
#ifndef COORDINATOR_MATMUL_ADVICE_H
#define COORDINATOR_MATMUL_ADVICE_H

/* The share of a product's time for which each resource was busy.  Pure arithmetic. */

#include <coordinator/dispatch/operation.h>
#include <coordinator/status/model.h>

struct product_load {
    double seconds; /* from the start of the operation */
    struct operation_usage usage;
    double closing_s; /* afterwards, to bring the output onto the disk */
    uint64_t tiles, bytes_sent;
    double bytes_needed;           /* if each operand were sent once */
    double link_busy_s, link_rate; /* sending operands; bytes a second, or 0 if unknown */
    double nodes;                  /* the mean over the time; 0: it ran in this process */
    uint32_t threads;              /* of the coordinator, for each kind of task */
    bool shares_cores;             /* the nodes are all on this machine, and fill its cores */
    bool link_is_cpu;              /* nothing but those cores limits the transfers */
};

/* Both cover the whole time. */
struct product_shares advice_shares(const struct product_load *load);
struct product_limit advice_find_limit(const struct product_load *load);

/* The time that the files took, which they would also take without nodes. */
double advice_disk_s(const struct product_load *load);

#endif
