/* SPDX-License-Identifier: MIT */
#ifndef COORDINATOR_TRAIN_CATCH_UP_H
#define COORDINATOR_TRAIN_CATCH_UP_H

/*
 * Brings newcomers to the current step while the group takes all-reduce steps.  One rank, the
 * donor, feeds a copy of its state and then the total of each step, and the coordinator forwards
 * the pieces to these followers.  Only a small window is in transit, so the donor's other messages
 * are not held up.
 */

#include <coordinator/train/group.h>

struct catch_up {
    struct group *group;
    uint64_t feed; /* its number; 0: there is none */
    uint32_t donor_id;
    uint32_t window;             /* pieces */
    uint64_t forwarded, allowed; /* pieces */
    uint64_t deadline_ns;        /* of the wait for the last totals; 0: the group is not waiting */
};

/* The longest that the group waits for a newcomer's state: about one step. */
double catch_up_pause_ns(const struct group *group);

/* The rank that would feed newcomers; NULL: it is no longer a member. */
struct roster_node *catch_up_donor(const struct group *group);

/* Before steps start: begins a feed for the nodes held for that, unless one is in progress. */
void catch_up_start(struct catch_up *catch_up, uint64_t step);

/* false: the message violates the protocol. */
bool catch_up_on_piece(struct catch_up *catch_up, const struct roster_node *node,
                       const struct input *input, uint64_t step);
bool catch_up_on_taken(const struct catch_up *catch_up, struct roster_node *node,
                       const struct message *head);

/* After every input: moves the window, and ends a feed that has lost its donor or its followers. */
void catch_up_advance(struct catch_up *catch_up, uint64_t step);

/* Between runs.  true: the followers have all but caught up, and the next steps wait for them. */
bool catch_up_is_finishing(struct catch_up *catch_up, uint64_t step);

#endif
