/* SPDX-License-Identifier: MIT */
#ifndef TESTS_SIM_STATE_H
#define TESTS_SIM_STATE_H

/* What the parts of one simulated run share. */

#include "card.h"
#include "member.h"
#include "world.h"

#include <node/node.h>
#include <rdt/core/util/timers.h>

enum { TRAIN_MAX = 65507 };

/* The links on a datagram's way from its sender's uplink to its receiver's downlink. */
enum hop { HOP_UPLINK, HOP_HOST_UP, HOP_ZONE_UP, HOP_ZONE_DOWN, HOP_HOST_DOWN };

enum { SHARED_LINKS_MAX = 2 * (PLAN_HOSTS_MAX + PLAN_ZONES_MAX) };

/* One direction of the link of a host or of a zone. */
struct shared_link {
    struct rdt_link *link;
    enum hop hop;
    uint32_t place; /* plan_node.host or plan_node.zone */
};

/* One direction of a link, since something valid came out of it. */
struct quiet {
    bool heard; /* ever */
    uint64_t since_ns;
    uint64_t datagrams; /* put in for a connection that there is */
};

/* The newest checkpoint of the run. */
struct checkpoint {
    uint64_t step;
    struct scores scores;
    float *weights, *optimizer, *best_weights; /* NULL: none */
    struct nn_matrix workers;
};

/* A node or the coordinator, across restarts of its process. */
struct machine {
    struct world *world;
    uint32_t idx;
    char name[16];
    struct sim_member member;
    struct worker *worker;
    struct data_store store;
    struct sim_card card;
    struct rdt_link *up, *down;        /* to and from the switch */
    struct quiet quiet_up, quiet_down; /* between it and the coordinator */
    uint32_t restarts;
    bool started, killed, left, dark, stalled;
    uint64_t hung_killed_ns; /* when a process that hung was killed here; 0: none */
    uint64_t deaf_until;     /* the coordinator's packets do not reach it, but its own arrive */
    uint64_t frozen_until, dark_until;
    uint64_t chunk_bytes;
    uint64_t job_ended_ns;
    uint64_t frozen_for_cpu_ns; /* since then */
};

/* The progress of a planned fault. */
struct fault {
    uint64_t at_ns; /* 0: not yet known */
    uint32_t seen;  /* messages of its moment */
    bool done;
    struct machine *victim;
    const struct machine *from, *to; /* a cut: nothing passes this way ... */
    uint64_t until_ns;               /* ... before this time */
};

struct world {
    const struct plan *plan;
    const struct problem *problem;
    const struct world_files *files;
    bool verbose;
    struct tally *tally;
    struct world_outcome *outcome;
    uint64_t now;
    struct coord *coord;
    struct machine *machines, *coordinator; /* the nodes, then the coordinator */
    struct timers turns, uplinks;           /* when each machine, and its uplink, is next due */
    struct shared_link shared[SHARED_LINKS_MAX]; /* in `uplinks`, they follow the machines */
    uint32_t shared_count;
    uint64_t planned_ns; /* when the plan must next be looked at */
    struct world_meter meter;
    uint64_t logged[PROBLEM_STEPS_MAX + 1]; /* hash recorded after so many steps */
    uint64_t furthest;                      /* steps ever recorded */
    struct applied {
        uint64_t run_id, view, hash;
    } applied[PROBLEM_STEPS_MAX]; /* by the last node to take each step */
    struct scores saving;         /* of the checkpoint being written */
    bool from_nodes; /* resumed without a checkpoint, and not rewound to the start since */
    bool unlucky;    /* a link lost many datagrams in a row, for as long as death takes */
    uint64_t sent_up, sent_down;   /* datagrams */
    uint64_t steps, evals;         /* recorded */
    uint32_t ranks;                /* of the newest plan */
    uint64_t gradient_ns, idle_ns; /* when node 0 last finished one; as in struct world_step */
    bool end_due, end_done;        /* of plan->end */
    struct fault faults[PLAN_FAULTS_MAX];
    uint32_t left_at_end; /* nodes, before the coordinator said goodbye */
    uint64_t lost_ns;     /* when a node was last killed or told to leave; 0: never */
    struct checkpoint checkpoint;
    uint64_t crash_at, back_at; /* of the coordinator; 0: not known yet, it never went */
    uint64_t garbage_left, garbage_next, random;
    uint8_t sample[2048]; /* a datagram that went to `sample_to`, for damaged copies */
    struct rdt_arrival sample_arrival;
    struct machine *sample_to;
};

/* For nodes to come back, and for the run to wait. */
static const uint64_t world_wait_ns = 90ull * 1000000000;

__attribute__((format(printf, 2, 3))) void world_fail(struct world *world, const char *format, ...);

/* Folds bytes into the trace. */
void world_fold(struct world *world, const void *bytes, size_t len);

/* ---------- machine.c ---------- */

/* Starts its process, after killing the previous one. */
void machine_start(struct machine *machine);
void machine_kill(struct machine *machine);
void machine_close(struct machine *machine);
bool machine_is_alive(const struct machine *machine);
struct machine *machine_named(const struct world *world, const char *name);

/* Call after anything that may have changed its deadlines. */
void machine_schedule(const struct machine *machine);

/* ---------- faults.c ---------- */

void faults_on_message(struct machine *node, enum message_kind kind);
void faults_apply(struct world *world);
bool faults_cut(const struct machine *from, const struct machine *to);

/* ---------- verdict.c ---------- */

struct exchange;

/* For struct host_client; `state` is a struct machine. */
void verdict_on_event(void *state, const struct event *event, uint64_t now_ns);
void verdict_on_record(void *state, const void *bytes, uint64_t now_ns);

void verdict_on_applied(struct machine *node, const struct exchange *exchange);
void verdict(struct world *world);

/* ---------- restart.c ---------- */

void restart_apply(struct world *world); /* kills the coordinator when it is time */
void restart_config(struct world *world, struct coord_config *config);
void restart_close(struct world *world);

/* ---------- network.c ---------- */

void network_open(struct world *world);
void network_close(struct world *world);
void network_change(struct world *world); /* blackouts that begin or end now */
void network_judge(struct world *world);  /* sets `unlucky`; also done as time passes */
void network_throw_garbage(struct world *world);

struct rdt_addr network_addr(const struct plan *plan, uint32_t idx);

/* A datagram's moves: into its sender's uplink, from the link in that slot of world->uplinks into
 * the next one, and out of its receiver's downlink. */
void network_send(struct machine *from);
void network_switch(struct world *world, uint32_t slot);
void network_deliver(struct machine *to);

#endif
