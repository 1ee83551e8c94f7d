/* SPDX-License-Identifier: MIT */
#ifndef CLUSTER_GROUP_TRIAL_H
#define CLUSTER_GROUP_TRIAL_H

/*
 * Measures a path by the time from sending a large PROBE to its answer, which reflects both its
 * delay and its rate.  The best of a few rounds counts.  A slow path gets only one.
 */

#include <stdbool.h>
#include <stdint.h>

enum { TRIAL_PROBE_LEN = 60000 };

/* Starts zeroed. */
struct trial {
    uint64_t sent_ns, best_ns, total_ns;
    uint32_t rounds; /* that were answered */
    bool is_waiting;
};

/* true: send a PROBE now. */
bool trial_start_round(struct trial *trial, uint64_t now_ns);
void trial_on_answer(struct trial *trial, uint64_t now_ns);

/* After trial_start_round: the result is final from this time on. */
uint64_t trial_end_ns(const struct trial *trial);

/* By enough to justify a switch.  A path that has not answered is infinitely slow. */
bool trial_is_faster(const struct trial *trial, const struct trial *other);

#endif
