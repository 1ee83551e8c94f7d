/* SPDX-License-Identifier: MIT */
#ifndef RDT_CORE_LOSS_COUNTS_H
#define RDT_CORE_LOSS_COUNTS_H

/*
 * Counts of lost packets, and a test of whether two of them differ.  Pure arithmetic.
 */

#include <stdbool.h>

/* Counts that are halved now and then, so that recent packets weigh more. */
struct loss_counts {
    double packets;
    double lost;
    double bursts;
};

static inline struct loss_counts loss_counts_sum(struct loss_counts a, struct loss_counts b)
{
    return (struct loss_counts){a.packets + b.packets, a.lost + b.lost, a.bursts + b.bursts};
}

static inline struct loss_counts loss_counts_half(struct loss_counts counts)
{
    return (struct loss_counts){counts.packets / 2, counts.lost / 2, counts.bursts / 2};
}

/* Whether chance cannot explain `seen`, if its odds were `factor` times those of `reference`. */
bool loss_counts_exceed(struct loss_counts seen, struct loss_counts reference, double factor);

#endif
