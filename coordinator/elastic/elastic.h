/* SPDX-License-Identifier: MIT */
#ifndef COORDINATOR_ELASTIC_ELASTIC_H
#define COORDINATOR_ELASTIC_ELASTIC_H

/*
 * The job of `gradwire-coordinator group`: membership for processes that bring their own model.  It
 * holds no weights.  Every change, planned or not, is a new view:
 *
 *     running -> halting -> installing -> running
 *
 * Halting collects each active member's history; the longest is where the new view starts, and
 * the others get what they lack from a peer.  A planned change halts after the next exchange and
 * loses no work.  A failure abandons the exchange in progress.
 */

#include <coordinator/elastic/roles.h>
#include <coordinator/job/lifecycle.h>

struct elastic {
    struct lifecycle life;
    bool use_all;
    bool
        is_restart; /* set by the user: members that have not reconnected yet may need the result */
    uint64_t earliest_end_ns;
    struct group_table table;
    struct shares running;
    enum { ELASTIC_HALTING, ELASTIC_INSTALLING, ELASTIC_RUNNING } phase;
    enum change { CHANGE_NONE, CHANGE_PLANNED, CHANGE_NOW, CHANGE_ALL } wanted, halting;
    uint64_t halt, view, transfers; /* numbers of the latest */
    uint64_t review_ns;             /* no planned change for speed before then */
    bool has_news;                  /* for the next review */
    struct elastic_totals totals;   /* as recorded */
    uint64_t recorded_ns;
};

/* On zeroed memory.  Run `life`. */
void elastic_init(struct elastic *job, const struct lifecycle_config *config, bool use_all);

#endif
