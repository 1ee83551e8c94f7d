/* SPDX-License-Identifier: MIT */
#ifndef COORDINATOR_TRAIN_CARD_SPEED_H
#define COORDINATOR_TRAIN_CARD_SPEED_H

/*
 * How fast a node is with its card.  Pure arithmetic.
 *
 * DESIGN: a card works in two ways, and the time for one says little about the other.  Alone, it
 * takes a series of steps without the host.  With peers, every step stores the weights, fetches the
 * gradient, and runs the optimizer on the host.  The node measures both when it opens the card, and
 * real steps then correct the one that they use.  A share's time cannot separate the fixed cost
 * from that of the leaves, so it scales both.
 */

#include <cluster/proto/training.h>

/* Zeros: the node computes on CPUs. */
struct card_speed {
    struct card_costs opened;
    double share_factor;   /* the real time for a share over that by `opened`; 0: not measured */
    double step_ns;        /* in a series */
    double last_step_ns;   /* the latest measurement of that */
    double apply_ns;       /* of the optimizer on the host; 0: not measured */
    double worker_step_ns; /* of a whole batch in a segment; 0: not measured */
    bool is_new;           /* so the times in the last STATUS may be those of its CPUs */
};

bool card_speed_has_card(const struct card_speed *speed);

/* Takes the costs of any STATUS.  true: the node has gained or lost its card. */
bool card_speed_on_status(struct card_speed *speed, const struct status *status);

/* These take the times of the same STATUS, according to the work that it answers.  `leaves` is a
 * whole step, or the node's share, and `lanes` of them count as one in status->leaf_ns. */
struct timed_share {
    uint32_t leaves, subtrees, lanes;
};

void card_speed_on_rehearsal(struct card_speed *speed, const struct status *status,
                             struct timed_share whole);
void card_speed_on_steps(struct card_speed *speed, const struct status *status,
                         struct timed_share share);
void card_speed_on_segment(struct card_speed *speed, const struct status *status,
                           struct timed_share whole);

/* The present estimates. */
struct card_costs card_speed_costs(const struct card_speed *speed);

#endif
