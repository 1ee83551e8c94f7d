/* SPDX-License-Identifier: MIT */
#ifndef COORDINATOR_JOB_PLANNER_H
#define COORDINATOR_JOB_PLANNER_H

/*
 * The scheduler for synchronous steps: which nodes take part, how many leaves each computes, and
 * how they exchange their sums.  It picks the candidate with the shortest estimated step.  Pure
 * arithmetic on measurements; except with a ring, no choice changes the result's bits.
 */

#include <cluster/collective/layout.h>
#include <cluster/collective/route.h>

#include <stdbool.h>

struct planner_node {
    uint32_t id;
    uint32_t threads;     /* leaves that it computes at once */
    double leaf_ns;       /* for that many; > 0 */
    double alone_leaf_ns; /* the same when no exchange competes for its CPU; 0: no different */
    double apply_ns;
    double rtt_ns;
    double rate_bps;   /* bytes a second; > 0 */
    uint32_t leaves;   /* its share, in a plan */
    double overlap_ns; /* at the end of its share, in which it can already send */

    /* These two are 0 for CPUs. */
    double fixed_ns;      /* of a card, for each subtree of its share */
    double alone_step_ns; /* of a card without peers, which keeps the whole step on the card */

    /* The rest is zero if no link is shared by some nodes but not by all. */
    uint16_t place[LAYOUT_LEVELS]; /* numbers of its host and zone, each below LAYOUT_RANKS_MAX */
    double shared_bytes_per_s[LAYOUT_LEVELS]; /* of the links of those; 0: they are no limit */
    double zone_rtt_ns;                       /* to the nearest other zone */
};

struct planner_problem {
    uint32_t leaves;
    /* If not 0, leaves only measure work, and this many make a sample.  A node then sends one sum,
     * and needs the time for at least one sample. */
    uint32_t sample_leaves;
    double vector_bytes;
    bool use_all_nodes;
    uint32_t size_min, size_max; /* of a plan; 0: no limit */
    double codec_ns; /* of CPU time for encoding and decoding, which runs beside the transfer */
    enum route_schedule schedule; /* ROUTE_SCHEDULES: choose one */
    bool rates_unknown;           /* then no plan spends bytes to save a hop */
    double correction;            /* measured over estimated exchange time */
    double overhead_ns; /* of a step with peers, beyond its typical compute and exchange times */
    double medium_bps;  /* bytes a second that all nodes can send together; 0: no such limit */
    bool is_encoded;    /* a node sends one sum, which no other node may add to before its owner */
    bool overlaps;      /* the nodes use their `overlap_ns` */
    /* These two count only for the links of hosts and zones. */
    double encoded_ratio; /* `vector_bytes` over the bytes of the plain vector; 0: 1 */
    bool cuts_by_layout;  /* each node sends one plain sum, with the leaves of subtrees_cut */
};

struct step_plan {
    enum route_schedule schedule;
    uint32_t size;
    double compute_ns;  /* of the slowest rank, with the optimizer */
    double exchange_ns; /* before the correction */
    double latency_ns;  /* the part of that which does not depend on the bytes */
    double step_ns;
    struct planner_node ranks[ROUTE_RANKS_MAX];
};

/* The time for a share that consists of so many subtrees, with peers and with the optimizer. */
double planner_share_ns(const struct planner_node *node, uint32_t leaves, uint32_t subtrees);

/* The overlap that a node has with its share. */
double planner_overlap_ns(const struct planner_problem *problem, const struct planner_node *node);

/* Gives each rank the vectors that cross the link of its host or zone in the busier direction. */
void planner_link_vectors(const struct planner_problem *problem, const struct step_plan *plan,
                          enum layout_level level, double *vectors);

/* Fills in the plan's times. */
void planner_estimate(const struct planner_problem *problem, struct step_plan *plan);

/* The fastest first; equal ones by id. */
void planner_sort_by_speed(struct planner_node *nodes, uint32_t count);
void planner_sort_by_rate(struct planner_node *nodes, uint32_t count);

/* Reorders `nodes`, of which there are 1 to ROUTE_RANKS_MAX. */
void planner_choose(const struct planner_problem *problem, struct planner_node *nodes,
                    uint32_t count, struct step_plan *out);

#endif
