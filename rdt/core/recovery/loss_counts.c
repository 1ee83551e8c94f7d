/* SPDX-License-Identifier: MIT */
#include "loss_counts.h"

enum { BURSTS_LEAST = 6 }; /* fewer say too little about their length */

/* So many, because every loss of every connection repeats the test. */
static const double deviations = 3.5;

bool loss_counts_exceed(struct loss_counts seen, struct loss_counts reference, double factor)
{
    if (seen.bursts < BURSTS_LEAST)
        return false;
    const double odds = factor * (reference.lost + 1) / (reference.packets - reference.lost + 1);
    const double share = odds / (1 + odds);
    const double excess = seen.lost - share * seen.packets;
    /* Independent losses have bursts too, of 1 / (1 - share).  Longer ones add to the variance. */
    const double burst_len = seen.lost / seen.bursts * (1 - seen.lost / seen.packets);
    const double of_bursts = burst_len > 1 ? 2 * burst_len - 1 : 1;
    const double of_reference = 1 + seen.packets / (reference.packets + 1);
    const double variance = seen.packets * share * (1 - share) * of_bursts * of_reference;

    return excess > 0 && excess * excess > deviations * deviations * variance;
}
