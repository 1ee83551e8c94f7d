/* SPDX-License-Identifier: MIT */
#ifndef COORDINATOR_FEDERATED_SITES_H
#define COORDINATOR_FEDERATED_SITES_H

/* What the coordinator knows about the nodes of a federated run, and which of them get a task. */

#include <coordinator/federated/groups.h>
#include <coordinator/membership/members.h>

enum { SITES_SHORTAGE_MAX = 160 };

struct site_entry {
    struct member *member;
    char name[BODY_NAME_MAX]; /* in groups */
    size_t group;             /* 0: none, as with plain sums */
    uint32_t group_size;      /* 1 without a group */
    bool is_usable;           /* it is able, and so is the rest of its group */
    bool is_late;             /* it did not answer its last task */

    uint32_t samples;
    bool has_test, has_schema;
    uint64_t weights_step; /* of the weights that it holds; UINT64_MAX: none */
    uint64_t correction;   /* the task that its correction comes from; 0: it has none */
    uint64_t measurement;  /* the task that compares its statistics of batch_norm; 0: none */
    bool has_measured;     /* it has had the result of such a task */
    bool is_cancelling;    /* it gets no task until it has sent FED_IDLE */
    uint64_t cancelled_ns;
};

struct sites {
    struct members *members;
    struct site_entry entries[MEMBERS_MAX]; /* by member index */
    struct groups groups;
    uint32_t group_min; /* sites in a new group; 0: sums are plain */

    /* Set by sites_update. */
    uint64_t view;
    uint32_t able, usable;
    char shortage[SITES_SHORTAGE_MAX]; /* why able nodes are not usable; "": all are */
};

/* NULL, or why the node cannot take part. */
const char *sites_admit(struct sites *sites, struct member *member, const struct body_ready *ready);

/* Follows changes of the members: forms groups of new sites, and finds the usable ones.  false:
 * out of memory. */
bool sites_update(struct sites *sites);

struct cohort_rule {
    bool needs_test;
    bool avoids_late; /* groups of several sites in which one is late */
    double fraction;
    uint32_t min, max;
    uint64_t seed, draw;
};

/* Chooses whole groups of idle nodes by their names, and sorts by name.  Returns how many nodes it
 * chose, which is below the minimum if there are too few. */
uint32_t sites_choose(struct sites *sites, const struct cohort_rule *rule,
                      struct member *cohort[MEMBERS_MAX]);

/* Labels each node of a secure sum with the place of the first node of its group. */
void sites_label(const struct sites *sites, struct member *const *cohort, uint32_t count,
                 uint8_t labels[SECAGG_CLIENTS_MAX]);

/* A group's corrections count only together.  If one site lost its own, the change of the sum
 * would reveal that site's gradient, so this takes them from the whole group.  Returns whether all
 * of the cohort still have one. */
bool sites_align_corrections(struct sites *sites, struct member *const *cohort, uint32_t count);

void sites_cancel(struct sites *sites, const struct member *member);

/* Whether a node was cancelled so recently that the next task should wait for it. */
bool sites_are_settling(const struct sites *sites);

/* Drops the nodes that have ignored a cancellation for the whole progress timeout. */
void sites_drop_stuck(struct sites *sites);

#endif
