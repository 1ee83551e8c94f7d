/* SPDX-License-Identifier: MIT */
#ifndef TRAIN_SEGMENT_SHARES_H
#define TRAIN_SEGMENT_SHARES_H

/*
 * Divides a segment into rounds, and each round's samples among the workers.  Shares are equal
 * unless the segment is balanced: then they are whole batches, and follow the ranks' speeds.
 */

#include <train/segment/segment.h>

/* Of one round.  Starts zeroed. */
struct shares {
    struct slice samples[STRATEGY_WORKERS_MAX];
    uint32_t batches[STRATEGY_WORKERS_MAX];       /* if balanced */
    uint64_t earlier_samples, earlier_compute_ns; /* of this rank, before the round */
};

uint32_t shares_rounds(const struct segment_config *config);
uint32_t shares_first_step(const struct segment_config *config, uint32_t round);
struct slice shares_round_slice(const struct segment_config *config, uint32_t round);
bool shares_are_balanced(const struct segment_config *config);

/* As in struct exchange.  Shares stay equal while any rank lacks samples. */
bool shares_samples(const struct segment_config *config, uint32_t round, struct slice *out);

/* Replaces the shares of the round before.  false: mail is missing, or the segment has failed. */
bool shares_next(struct shares *shares, struct segment *segment, uint32_t round);

#endif
