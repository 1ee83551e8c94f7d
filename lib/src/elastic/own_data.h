/* SPDX-License-Identifier: MIT */
#ifndef LIB_ELASTIC_OWN_DATA_H
#define LIB_ELASTIC_OWN_DATA_H

/*
 * DESIGN: members with data of their own advance through it together.  If one ended first, the
 * others' later steps would make the model forget its data.
 *
 * Each member has a `size`, and what it has left is a fraction of that.  The largest such fraction
 * is the group's position.  A member waits while it is more than a quarter of that ahead, so the
 * lead shrinks towards the end.  Its part of the batch is its part of all sizes, as in one loop
 * over all the data.
 *
 * A member that comes late gets the size that puts it at the group's position.  It makes up for at
 * most half of its samples in that way, and skips the rest of what it has missed.
 *
 * Such a member does not lengthen a pass that has a number of steps.  That pass ends for all once
 * the group has taken those steps.  A member takes at most half of its share of the remaining ones
 * before it waits for an exchange.  Its first step after an exchange is exempt, so the pass ends.
 */

#include "progress.h"

/* Starts zeroed.  Only `used` is kept in a checkpoint. */
struct own_data {
    uint64_t epoch_len;
    uint64_t used; /* samples of the pass that exchanges have carried, or that were skipped */
    uint64_t left; /* of the caller's pass, when this member last saw it open */
    bool has_seen_pass;
    uint32_t resumed_passes; /* that were complete in its checkpoint */
    uint64_t size; /* 0: it had no part in the latest exchange of this pass; the rest is unset */
    double share;  /* of the batch, in (0, 1] */
    double group_left; /* in [0, 1] */
    bool is_last;      /* no member has a larger fraction left */
};

/* Samples of the pass that come after the next `pending` ones. */
uint64_t own_data_left(const struct own_data *data, const struct progress *progress,
                       uint64_t pending);

/* Takes an exchange that `progress` has applied.  `own` is in the list, or NULL.  Returns how many
 * samples it has skipped. */
uint64_t own_data_on_exchange(struct own_data *data, const struct progress *progress,
                              const struct contribution *list, uint32_t count,
                              const struct contribution *own);

/* Whether it must wait for the others before a step of `unit` samples after the `pending` ones. */
bool own_data_is_ahead(const struct own_data *data, const struct progress *progress,
                       uint64_t pending, uint32_t unit);

#endif
