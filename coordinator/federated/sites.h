/* SPDX-License-Identifier: MIT */
#ifndef COORDINATOR_FEDERATED_SITES_H
#define COORDINATOR_FEDERATED_SITES_H

/* What the coordinator knows about the nodes of a federated run, and which of them get a task. */

#include <coordinator/membership/members.h>

struct site_entry {
    uint32_t samples;
    bool has_test, has_schema;
    uint64_t weights_step; /* of the weights that it holds; UINT64_MAX: none */
    bool is_cancelling;    /* it gets no task until it has sent FED_IDLE */
    uint64_t cancelled_ns;
};

struct sites {
    struct members *members;
    struct site_entry entries[MEMBERS_MAX]; /* by member index */
};

struct cohort_rule {
    bool needs_test;
    double fraction;
    uint32_t min, max;
    uint64_t seed, draw;
};

/* Chooses among the idle nodes by their names, and sorts by name.  Returns how many it chose, which
 * is below the minimum if there are too few. */
uint32_t sites_choose(struct sites *sites, const struct cohort_rule *rule,
                      struct member *cohort[MEMBERS_MAX]);

void sites_cancel(struct sites *sites, const struct member *member);

/* Whether a node was cancelled so recently that the next task should wait for it. */
bool sites_are_settling(const struct sites *sites);

/* Drops the nodes that have ignored a cancellation for the whole progress timeout. */
void sites_drop_stuck(struct sites *sites);

#endif
