/* SPDX-License-Identifier: MIT */
#ifndef COORDINATOR_TRAIN_CATCH_UP_H
#define COORDINATOR_TRAIN_CATCH_UP_H

/*
 * Brings newcomers to the current step while the group trains.  Ranks feed copies of the workers
 * that are to move.  One of them, the donor, goes on with the replicated state and then each RUN
 * and total.  The pieces go to these followers from one source at a time.  The coordinator counts
 * them, and forwards them if there is no direct path.  Only a small window is in transit, so the
 * ranks' other messages are not held up.
 */

#include <coordinator/train/group.h>
#include <coordinator/train/journal.h>

struct catch_up {
    struct group *group;
    const struct journal *journal;
    double slice_bytes; /* of one worker, which can be sent only at the end; 0: it has none */

    struct catch_up_feed {
        uint64_t id;   /* 0: there is none */
        uint64_t view; /* of the group when it started */
        uint32_t donor_id;
        uint32_t source_id, source_rank; /* that is sending; id 0: none */
        bool is_source_open;             /* it has been allowed its first pieces */
        struct feed_followers direct;    /* that the sources are asked to send to */
        bool sends_slices;
        double rate_bps; /* expected, for the slowest follower */
        uint32_t piece_len, window;
        uint64_t forwarded, allowed, before_source; /* pieces */
        double lag_max_ns;    /* beyond which the followers are losing ground; 0: not set */
        uint64_t deadline_ns; /* of the wait for the last pieces; 0: the group is not waiting */
    } feed;
};

/* The longest that the group waits for a newcomer's whole state: about one step. */
double catch_up_pause_ns(const struct group *group);

/* The rank that would feed newcomers; NULL: it is no longer a member. */
struct roster_node *catch_up_donor(const struct group *group);

bool catch_up_follows(const struct roster_node *node);

/* Before steps start.  Ends a feed that cannot follow their mode, or begins one for the nodes held
 * for that, with so many vectors of the state. */
void catch_up_start(struct catch_up *catch_up, const struct mode *mode, uint32_t vectors);

/* The first takes PIECE and SENT.  false: the message violates the protocol. */
bool catch_up_on_piece(struct catch_up *catch_up, const struct roster_node *node,
                       const struct input *input);
bool catch_up_on_taken(const struct catch_up *catch_up, struct roster_node *node,
                       const struct message *head);

/* After every input: moves the window, and ends a feed that has lost its ranks or its followers. */
void catch_up_advance(struct catch_up *catch_up);

/* Between runs.  true: the followers have all but caught up, and the next steps wait for them. */
bool catch_up_is_finishing(struct catch_up *catch_up);

#endif
