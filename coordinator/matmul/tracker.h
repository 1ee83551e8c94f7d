/* SPDX-License-Identifier: MIT */
#ifndef COORDINATOR_MATMUL_TRACKER_H
#define COORDINATOR_MATMUL_TRACKER_H

/* Follows a running product: how far it is, when it will end, and what limits it.  No I/O. */

#include <coordinator/dispatch/dispatcher.h>
#include <coordinator/launch/args.h>
#include <coordinator/matmul/advice.h>

struct tracker {
    const struct operation *operation;
    double flops; /* of the tiles that were left at the start */
    struct product_status status;
    struct product_load load;

    double resumed_share;
    double recent_share, recent_s;    /* of progress and of time; both decay */
    double busy_s[PRODUCT_RESOURCES]; /* since the start */
    double node_s;                    /* the number of nodes, integrated over the time */
    uint32_t cpus;
};

/* `resumed` tiles were done before. */
void tracker_init(struct tracker *tracker, const struct operation *operation, uint64_t resumed,
                  const struct args *args);

/* Takes the share that is computed, `step_s` after the last one.  It dips while a tile is being
 * stored, and when one is moved or lost.  Progress then stands still, so that no work counts twice.
 */
void tracker_on_progress(struct tracker *tracker, double share, double step_s);

/* Updates the bottleneck from `load`, which has advanced by `step_s`. */
void tracker_on_load(struct tracker *tracker, double step_s);

/* Returns whether the operation is running. */
bool tracker_on_turn(struct tracker *tracker, struct dispatcher *dispatcher, uint64_t now_ns);

/* After a success.  The output then took `closing_s` to reach the disk. */
void tracker_on_end(struct tracker *tracker, const struct dispatcher_status *status,
                    double closing_s);

#endif
