/* SPDX-License-Identifier: MIT */
#ifndef COORDINATOR_DISPATCH_SPEED_H
#define COORDINATOR_DISPATCH_SPEED_H

/* Measured rates: of a thread in block_cost per ns, and of the network in bytes per ns. */

#include <cluster/proto/blocks.h>

struct rate {
    double now, best;
};

void rate_sample(struct rate *rate, double amount, uint64_t taken_ns);

/* Moves it a little toward its best, so that what once seemed slow is eventually tried again. */
void rate_recover(struct rate *rate);

struct speed {
    struct rate blas, inference;
    bool only_probed; /* no real product has been timed */
};

struct speed speed_from_probe(uint64_t probe_ns);
void speed_sample(struct speed *speed, const struct block *block, uint64_t taken_ns);
void speed_recover(struct speed *speed);
double speed_for(const struct speed *speed, const struct block *block);

#endif
