/* SPDX-License-Identifier: MIT */
#ifndef COORDINATOR_TRAIN_SEGMENTS_H
#define COORDINATOR_TRAIN_SEGMENTS_H

/* Asks the strategy, or the log of a run that is replayed, how to take the next steps, and starts
 * them. */

#include <coordinator/strategy/strategy.h>
#include <coordinator/train/admission.h>

struct segments {
    struct group *group;
    struct journal *journal;
    struct admission admission;
    struct strategy_context context;
    struct decision next;
    struct mode logged;
    bool has_logged;
    /* The last segment that was started.  It may take effect even if the nodes are halted. */
    struct position from;
    uint64_t until;
    uint32_t workers_before, workers_after;
    uint32_t alone_steps; /* consecutive local steps of a single worker */
};

/* Decides the next mode, and forms the group for it.  GROUP_FORMING: call again when the nodes have
 * answered. */
enum group_state segments_prepare(struct segments *segments);

/* Sends RUN for at most so many steps, unless a replay needs more.  Returns their number.
 * is_restored: the ranks hold the workers of a snapshot. */
uint32_t segments_start(struct segments *segments, uint64_t steps_max, bool is_restored);

/* All ranks have finished them. */
void segments_on_done(struct segments *segments, uint32_t steps);

/* Forgets the earlier segments, when the run starts again. */
void segments_restart(struct segments *segments);

/* The number of workers at the journal's position; 0 unless idle nodes hold them all. */
uint32_t segments_held_workers(const struct segments *segments);

#endif
