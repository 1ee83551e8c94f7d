/* SPDX-License-Identifier: MIT */
#ifndef LIB_ELASTIC_PASS_ENDS_H
#define LIB_ELASTIC_PASS_ENDS_H

/*
 * Snapshots from the ends of passes, for members that wait in those passes.
 *
 * DESIGN: a member on standby waits inside its caller's loop, and the code after that loop must see
 * the weights with which the loop ended.  Sending them at once would load the link that may be the
 * reason for the standby, and waiting for the member would stall the group.  So the active members
 * keep them, and a donor sends them only in front of the next snapshot that the member gets.
 *
 * The view names the passes in which members wait.  A follower moves on too fast for that, so its
 * donor also keeps the latest few.
 */

#include "block.h"

#include <cluster/proto/elastic.h>

/* Starts zeroed.  The oldest is first. */
struct pass_ends {
    uint32_t count;
    struct pass_end {
        struct block *snapshot;
        uint32_t pass;
        uint64_t position; /* of the history after it */
        bool is_pinned;    /* later ones do not replace it */
    } list[ELASTIC_PASSES_MAX];
};

/* Takes a reference of its own. */
void pass_ends_add(struct pass_ends *ends, struct pass_end end);

/* Pins these, and drops the others.  With `keeps_others` those stay as they are. */
void pass_ends_retain(struct pass_ends *ends, const struct elastic_passes *passes,
                      bool keeps_others);

void pass_ends_drop(struct pass_ends *ends, uint32_t pass);

/* Drops those after this position, as when the run has gone back to it. */
void pass_ends_truncate(struct pass_ends *ends, uint64_t position);

/* Both return a borrowed snapshot, or NULL. */
struct block *pass_ends_find(const struct pass_ends *ends, uint32_t pass);
struct block *pass_ends_first_after(const struct pass_ends *ends, uint64_t position);

struct elastic_passes pass_ends_list(const struct pass_ends *ends);

#endif
