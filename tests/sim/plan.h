/* SPDX-License-Identifier: MIT */
#ifndef TESTS_SIM_PLAN_H
#define TESTS_SIM_PLAN_H

/*
 * What a seed decides: how many nodes, when they start, what the links do to their datagrams, what
 * breaks and when.  Nothing is drawn later, so a plan can be printed and a seed replayed.
 */

#include <coordinator/train/coord.h>
#include <rdt/link.h>

#include <stdio.h>

enum {
    PLAN_NODES_MAX = 7, /* of a seeded plan, which may start three more processes */
    PLAN_PROCESSES_MAX = COORD_NODES_MAX,
    PLAN_STRATEGY_SEEDS = 1000000000, /* from here on, seeds draw the strategies with workers */
    PLAN_BLACKOUTS_MAX = 3,
    PLAN_FAULTS_MAX = 3,
    PLAN_ZONES_MAX = 3,
    PLAN_HOSTS_MAX = 4 /* that several nodes share */
};

#define PLAN_NEVER UINT64_MAX

enum plan_end {
    PLAN_DONE, /* the run is left alone: exit 0 while there are nodes enough */
    PLAN_STOP  /* SIGTERM to the coordinator: exit 4 */
};

/* What happens to a member in mid-run. */
enum plan_fault_kind {
    PLAN_KILL,      /* it vanishes */
    PLAN_RESTART,   /* the same, and is started anew at once under the same address */
    PLAN_LEAVE,     /* SIGTERM */
    PLAN_FREEZE,    /* it does not run for `length_ns`, and goes on then */
    PLAN_PARTITION, /* nothing gets through to it or from it for `length_ns` */
    PLAN_HANG, /* it answers, and its compute thread does nothing, for 6 s more than `length_ns` */
    PLAN_CUT_COORDINATOR, /* a partition between it and the coordinator only */
    PLAN_CUT_PAIR,        /* between it and one other node */
    PLAN_CUT_ONE_WAY,     /* of one direction between it and a node or the coordinator */
    PLAN_SPEED,           /* its compute time is multiplied by `factor` from now on */
    PLAN_LOSE_ALL,        /* PLAN_RESTART for every node at once */
    PLAN_FAULT_KINDS
};

/* Except at PLAN_ANY_TIME, a fault strikes a node that has just received such a message. */
enum plan_moment {
    PLAN_ANY_TIME,
    PLAN_COLLECTIVE, /* CHUNK */
    PLAN_SNAPSHOT,   /* FETCH */
    PLAN_LOAD,       /* STATE or PIECE */
    PLAN_EVALUATION, /* EVAL */
    PLAN_REGROUPING, /* HALT, HISTORY or VIEW */
    PLAN_MOMENTS
};

extern const char *const plan_fault_names[PLAN_FAULT_KINDS];
extern const char *const plan_moment_names[PLAN_MOMENTS];
extern const char *const plan_reduce_names[REDUCE_RING + 1];

struct plan_fault {
    enum plan_fault_kind kind;
    uint64_t step;     /* when so many are done ... */
    uint64_t delay_ns; /* ... and then so much later */
    uint64_t length_ns;
    uint32_t victim; /* the first running node from this one on */
    enum plan_moment moment;
    uint32_t skip;        /* messages of that moment that pass first */
    bool spares_receiver; /* of that message, and strikes `victim` */
    double factor;
    uint64_t period_ns; /* it strikes the same node again after this time; 0: once */
};

/* What lies under the names of the data files in a node's directory. */
enum plan_data { PLAN_DATA_NONE, PLAN_DATA_RIGHT, PLAN_DATA_WRONG };

/* A modelled card (card.h).  The node's sample_ns is then that of its CPUs. */
struct plan_card {
    uint64_t fixed_ns, leaf_ns, step_ns; /* as in struct device_costs; step_ns 0: there is none */
    uint64_t opening_ns;                 /* from the node's rehearsals on; 0: it is named */
    uint64_t lost_step;                  /* it is lost when so many are done; 0: never */
};

struct plan_node {
    uint64_t start_ns;
    uint64_t start_step; /* not before so many steps are done */
    uint64_t kill_ns;    /* it vanishes, unless the run has begun by then; PLAN_NEVER */
    uint32_t identity;   /* two processes with one identity: somebody copied a machine */
    enum plan_data data;
    double sample_ns;       /* compute time of one sample */
    double update_ns;       /* of an optimizer step */
    double rehearsal_error; /* a synthetic leaf takes this fraction less */
    double jitter;          /* a job takes up to this fraction longer */
    struct plan_card card;
    uint32_t unreachable;             /* bit i: no datagram ever passes between it and node i */
    uint64_t stall_from_ns, stall_ns; /* the process does not run: SIGSTOP, a busy machine */
    struct rdt_link_config up, down;
    const char *up_variation, *down_variation; /* see variation.h */

    /* Nodes with the same host have one address, and the links of the first of them.  Between two
     * of them, datagrams take a loopback link instead.  0: it has a machine of its own. */
    uint32_t host;
    uint32_t zone;         /* its host is behind plan.zone_links[zone - 1]; 0: behind none */
    const char *zone_name; /* its GRADWIRE_ZONE, which may be wrong, or NULL */
};

/* The coordinator vanishes, and another one goes on from the nodes or its newest checkpoint. */
struct plan_restart {
    uint64_t step;       /* when so many are done; 0: never */
    uint64_t delay_ns;   /* and then so much later */
    uint64_t down_ns;    /* for so long there is none */
    uint32_t keep_every; /* steps between checkpoints; 0: none */
};

struct plan_blackout {
    uint64_t from_ns, until_ns;
    uint32_t node;
};

/* Datagrams of one direction that are lost whatever the link says. */
struct plan_drop {
    uint64_t first; /* counted from 1; 0: none */
    uint64_t count;
};

struct plan {
    uint64_t seed;
    uint32_t problem;
    uint32_t nodes;     /* the run waits for so many */
    uint32_t min_nodes; /* it goes on with so many */
    uint32_t busy_max;  /* the coordinator's connections with packets in flight; 0: all */
    enum rdt_cc cc;     /* of all members */
    bool cookies;       /* every address has to prove itself, not only in a crowd */
    uint32_t processes; /* nodes that are started: one may stand in for another, or be too many */
    bool token;         /* connections are encrypted */
    enum coord_reduce reduce;
    bool use_all_nodes; /* no standby */
    bool full_size;     /* clean links, and endpoints with the programs' limits */
    struct rdt_link_config coordinator_link;           /* each direction */
    struct rdt_link_config zone_links[PLAN_ZONES_MAX]; /* likewise; rate 0: unused */
    bool shared_medium; /* all nodes send through the uplink of the first */
    bool reports_exits; /* a machine whose process has ended answers with ICMP errors */
    uint64_t coordinator_start_ns;
    struct plan_node node[PLAN_PROCESSES_MAX];
    uint32_t blackouts;
    struct plan_blackout blackout[PLAN_BLACKOUTS_MAX];
    uint32_t garbage;  /* random, damaged or repeated datagrams, one every 7 ms */
    uint64_t epoch_ns; /* where the monotonic clock starts */
    enum plan_end end;
    uint64_t end_step; /* PLAN_STOP: 0 for `end_ns` instead */
    uint64_t end_ns;
    uint32_t faults;
    struct plan_fault fault[PLAN_FAULTS_MAX];
    struct plan_drop drop_up, drop_down; /* sent by nodes; by the coordinator */
    struct plan_restart restart;
    uint64_t slow_from, slow_until; /* steps during which every uplink has 100 ms more delay */
    bool is_slow_for_cpu;           /* the nodes spend that delay waiting for a CPU */
    bool freezes_for_cpu;           /* a node spends each PLAN_FREEZE waiting for a CPU */
};

void plan_make(struct plan *plan, uint64_t seed);
void plan_print(const struct plan *plan, FILE *out);

/* `nodes` nodes over links without a fault; every second one has no data. */
void plan_make_perfect(struct plan *plan, uint32_t problem, uint32_t nodes);

/* splitmix64. */
uint64_t plan_random(uint64_t *state);

#endif
