/* SPDX-License-Identifier: MIT */
#ifndef TRAIN_EXCHANGE_SHARES_H
#define TRAIN_EXCHANGE_SHARES_H

/*
 * Divides a segment into rounds, and each round's samples among the workers.  Shares are equal
 * unless the segment is balanced: then they are whole batches, and follow the ranks' speeds.
 */

#include <train/exchange/segment.h>

/* Of one rank at the start of a round, as on the wire. */
struct progress {
    uint64_t elapsed_ns;
    uint64_t batch_ns; /* 0: the rank can only take equal shares */
};

/* Of one round.  Starts zeroed. */
struct shares {
    struct slice samples[STRATEGY_WORKERS_MAX];
    uint32_t batches[STRATEGY_WORKERS_MAX]; /* if balanced */
    struct progress ranks[STRATEGY_WORKERS_MAX];
    uint64_t earlier_samples, earlier_compute_ns; /* of this rank, before the round */
};

uint32_t shares_rounds(const struct exchange_config *config);
uint32_t shares_first_step(const struct exchange_config *config, uint32_t round);
struct slice shares_round_slice(const struct exchange_config *config, uint32_t round);
bool shares_are_balanced(const struct exchange_config *config);

/* As in struct exchange_type.  Shares stay equal while any rank lacks samples. */
bool shares_samples(const struct exchange_config *config, uint32_t round, struct slice *out);

/* Replaces the shares of the round before.  A replay that does not fit ends the segment. */
void shares_next(struct shares *shares, struct segment *segment, uint32_t round);

/* After that, notes this rank's progress.  true: the next round needs that of all ranks. */
bool shares_note_progress(struct shares *shares, const struct segment *segment, uint32_t round);

#endif
