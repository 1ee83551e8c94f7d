/* SPDX-License-Identifier: MIT */
#ifndef COORDINATOR_TRAIN_GROUP_H
#define COORDINATOR_TRAIN_GROUP_H

/*
 * The group of nodes that trains.  Feeds the nodes' measurements to the planner, changes the plan
 * when that pays, tells the nodes their places, and tells the user why others are on standby.
 */

#include <coordinator/job/planner.h>
#include <coordinator/train/link_rates.h>
#include <coordinator/train/topology.h>

struct group {
    struct roster *roster;
    struct planner_problem problem;
    struct link_rates rates;
    struct topology topology;
    uint64_t steps; /* of the whole run */
    size_t sample_bytes;
    bool rounds;                /* leaves are virtual workers */
    enum route_schedule reduce; /* for modes with workers; ROUTE_SCHEDULES: choose one */

    struct step_plan plan;
    bool has_workers; /* the plan is from placement.h, and its leaves are the workers of a mode */
    uint64_t view;    /* in which the nodes were told the plan */
    struct layout layout; /* that they were sent with it */
    uint32_t changes;     /* since steps last ran */
    bool on_trial;        /* it is new, and no step has been measured */
    bool is_working;      /* it has finished steps, and no node has failed since */
    uint32_t run_steps;   /* the most that it has finished at once */
    double overhead_ns;   /* of those last steps, as in struct planner_problem */
    double step_ns;       /* measured; 0: not yet */
    double trial_ns;      /* the slowest step measured since standby nodes were last reconsidered */
    uint64_t step;        /* that is being planned */
    double fastest_leaf_ns; /* of the available nodes without a card */
    double fastest_step_ns; /* a first guess at the time of the fastest available node alone */
    /* A node's real times over that of its rehearsal.  0: no node has trained alone. */
    double leaf_per_rehearsal, apply_per_rehearsal;
    double last_step_ns; /* measured, with this plan or an earlier one; 0: not yet */
    uint64_t changed_ns; /* when the first of the `changes` was made */
    double lost_ns;      /* to changes, since standby nodes were last reconsidered */
    uint64_t retried_ns;
    uint32_t retries;
    bool may_swap;          /* once for each retry, even a small gain justifies moving the state */
    uint32_t relayed;       /* links, as last logged */
    bool waits_for_samples; /* a rank has spent much of the last steps on that */
    double feed_share;      /* of the coordinator's link, that their samples have taken */
    double sample_wait_ns;  /* in all such steps */
    double sample_wait_share; /* of the last steps, in the rank that has waited longest */
    struct step_plan candidate;
    struct planner_node nodes[ROUTE_RANKS_MAX];
};

enum group_state {
    GROUP_READY,
    GROUP_FORMING, /* the candidate is to replace the plan */
    GROUP_EMPTY    /* no node is available */
};

/* Fills group->nodes with those available, and counts them. */
uint32_t group_survey(struct group *group, uint64_t step);

/* Finds the best plan for all-reduce steps. */
enum group_state group_propose(struct group *group, uint64_t step);

/* Whether the ranks need a new view, since their hosts or zones have changed.  The plan must have
 * their present places. */
bool group_has_old_layout(const struct group *group);

/* For a node whose rehearsal was about as fast as the fastest.  Among those, one on the
 * coordinator's machine comes first, since its snapshots cross no link. */
double group_assumed_leaf_ns(const struct group *group, const struct roster_node *node);

/* Logs the relayed links and the nodes that the plan leaves out.  standby: the strategy's reason
 * for that, or NULL. */
void group_keep_plan(struct group *group, const char *standby);

/* Sends VIEW.  Propose again when the nodes have answered. */
void group_adopt_candidate(struct group *group, uint64_t step, bool has_workers);

/* An estimate of what is left of the run. */
double group_remaining_ns(const struct group *group);

/* Whether the ranks still get their samples in time beside so many other transfers. */
bool group_can_share_uplink(const struct group *group, uint32_t transfers);

/* Whether probes of the nodes outside the plan would now cost more than they can gain. */
bool group_defers_probes(const struct group *group);

/* As probed, or else that to the coordinator. */
double group_peer_rtt_ns(const struct group *group, const struct roster_node *node);

double group_uplink_rtt_ns(const struct group *group, const struct roster_node *node);
double group_link_rtt_ns(const struct group *group, const struct roster_node *node,
                         const struct status_link *link);

struct span group_share(const struct group *group, uint32_t rank);

/* NULL: it is no longer a member. */
struct roster_node *group_rank(const struct group *group, uint32_t rank);

/* For how long, and how many steps, to run before the plan is looked at again. */
double group_run_ns(const struct group *group);
uint32_t group_run_steps(const struct group *group);

/* After this long without progress, a node may be holding the others up. */
uint64_t group_timeout_ns(const struct group *group);

/* Whether so many steps take long enough to interrupt them for a node that has just joined. */
bool group_delays_newcomer(const struct group *group, uint64_t steps_left);

/* Whether steps have become so much slower that the group should be measured and planned anew. */
bool group_has_slowed(const struct group *group, uint64_t planned_steps, uint64_t elapsed_ns);

/* Learns from steps that all ranks have finished. */
void group_on_run_done(struct group *group, uint32_t steps, uint64_t elapsed_ns);

/* Drops what was learned about the links, so that the next plan tries them again. */
void group_forget_links(struct group *group);

/* Now and then gives nodes on standby another chance; `load_ns` is what sending the state costs. */
void group_retry_standby(struct group *group, uint64_t step, uint64_t load_ns);

#endif
