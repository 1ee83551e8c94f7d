/* SPDX-License-Identifier: MIT */
#ifndef COORDINATOR_TRAIN_ROSTER_H
#define COORDINATOR_TRAIN_ROSTER_H

/*
 * What the coordinator knows about each node of a training run: the state it holds, its measured
 * speed, and the request it has yet to answer.
 */

#include <cluster/proto/training.h>
#include <cluster/runtime/echo.h>
#include <coordinator/membership/members.h>
#include <coordinator/train/card_speed.h>
#include <coordinator/train/node_work.h>
#include <coordinator/train/throttling.h>

/* A point of the run. */
struct position {
    uint64_t step; /* steps applied */
    uint64_t hash; /* of the weights */
    struct scores scores;
};

/* 0: unknown. */
struct measurements {
    uint64_t leaf_ns, apply_ns, rate_bps; /* smoothed */
    uint32_t threads;                     /* with which leaf_ns was measured */
    uint32_t rate_ranks;                  /* in the group in which the rate was measured */
    uint64_t alone_leaf_ns;               /* as measured without peers, or the least seen since */
    uint64_t rehearsal_ns;                /* of its last synthetic leaf */
    bool has_real_alone_leaf;             /* otherwise alone_leaf_ns is from that */
    bool includes_waits;                  /* for samples, in leaf_ns */
    double rtt_ns;                        /* to its nearest peer when it last had any */
    double uplink_bps;                    /* bytes a second to and from the coordinator */
    struct throttling throttling;
    struct card_speed card; /* with a card, plans follow this instead of the times above */

    /* The best path to a different node that a probe has found (peer_probe.h). */
    struct peer_path {
        uint32_t partner_id; /* 0: there has been no probe */
        bool is_direct;      /* otherwise the coordinator relays it */
        double rate_bytes_per_s, rtt_ns;
    } path;
};

/* What outlives a node's connection, with its row of nodes.csv. */
struct coord_node {
    char name[BODY_NAME_MAX];
    uint64_t instance;
    struct rdt_addr peer;
    uint32_t threads;
    bool has_train, has_test;
    bool lost;
    uint64_t leaves;       /* computed */
    uint64_t samples_sent; /* to it */
    struct node_work work;

    struct measurements measured; /* when its connection ended */
    bool has_samples;             /* of the training set, all of them */
    bool is_rank;                 /* of the newest plan, and its process may still exist */
    uint32_t outages;
    uint64_t present_ns; /* when it first answered after the last one; 0: not yet */
    uint64_t stay_ns;    /* for how long it had been present before that outage */
};

/* Why a node that the planner would use stays out of the group (admission.h). */
enum hold {
    HOLD_NONE,
    HOLD_RECOVERY,
    HOLD_LINK,
    HOLD_SAMPLES,
    HOLD_STATE,
    HOLD_CATCH_UP,
    HOLD_BEHIND,
    HOLD_RETRY,
    HOLD_OUTAGES
};

/* A newcomer's progress in catching up (catch_up.h). */
struct following {
    /* From the last candidate that had it. */
    struct span workers; /* whose state it needs */
    double total_ns;     /* for a total to reach it, if that candidate had rounds; otherwise 0 */
    bool is_ready;       /* it lacked nothing */

    uint64_t view;     /* of the HALT that started it */
    bool has_started;  /* it has confirmed that HALT */
    uint64_t pieces;   /* taken */
    uint64_t step;     /* reached; 0: it does not have the state yet */
    uint64_t retry_ns; /* after a failure, it does not start again before this time */
    uint32_t failures;
};

/* A measurement of the link to the coordinator (link_probe.h). */
struct link_probe {
    bool is_wanted;
    uint32_t crowd; /* the nodes that are being probed during the current round */
    uint32_t finished;
    struct echo echo;
};

/* A measurement of the path to a node (peer_probe.h). */
struct peer_probe {
    bool is_wanted;
    uint32_t partner_id;
    uint32_t finished;
    uint64_t started_ns, ended_ns; /* of the latest */
};

enum { LOCATION_ROUND_TRIPS_MAX = 8 };

/* Where a node is (topology.h). */
struct location {
    uint32_t serial;        /* rises with each node that joins or moves; 0: it has none yet */
    struct contact contact; /* when it got that */
    uint64_t uplink_rtt_ns; /* to the coordinator */
    uint32_t round_trips_count;
    struct round_trip {
        uint32_t id, serial; /* of a node with a lower serial */
        bool is_pending;
        uint64_t rtt_ns; /* 0: there has been no direct path */
    } round_trips[LOCATION_ROUND_TRIPS_MAX];

    /* These are as in struct planner_node. */
    uint16_t place[LAYOUT_LEVELS];
    uint64_t zone_rtt_ns;
    double shared_bytes_per_s[LAYOUT_LEVELS]; /* see shared_links.h */
};

struct roster_node {
    struct member *member; /* NULL: none */
    size_t row;
    uint64_t view;             /* that its answers must carry */
    enum message_kind request; /* unanswered; 0: none */
    bool background;           /* the run does not wait for the answer */
    uint64_t halted_at;        /* the step that the last HALT named */
    bool fetches_samples;      /* that HALT asked for all of them */
    uint64_t discarded_hash;   /* of weights that it has from diverged rounds; 0: none */
    struct status status;      /* its last answer */
    uint64_t sample_wait_ns;   /* from the header of that */
    struct measurements measured;
    struct location location;
    struct link_probe probe;
    struct peer_probe peer_probe;
    struct following following;
    struct span fed_workers; /* that it sends to followers */
    enum hold hold, logged_hold;
    const float *lent;      /* a snapshot that it may still be receiving */
    uint64_t load_limit_ns; /* the group waits no longer for it to load one; 0: no limit */
    uint32_t donor_id;      /* of its last LOAD, until it has the state or is halted; 0: none */
    uint64_t lineage;       /* in a ring, nodes with the same number share their whole state */
    bool leaving;           /* waits to be released */
    bool on_standby;        /* the user has been told */
    uint64_t fetch_at, fetch_end; /* floats of a snapshot that it still owes */
    uint32_t workers_total;       /* of all ranks, in the last RUN or STATE sent to it */
    uint32_t evals;               /* unanswered */
    uint32_t wants;               /* answers to WANT in flight */
    uint64_t jobs_done;           /* in a segment, at the POLL before */
    struct message poll_answer;   /* its answer to the last POLL; kind 0: none yet */
};

struct roster {
    struct members *members;
    struct roster_node nodes[MEMBERS_MAX]; /* by member index */
    uint32_t awaited;                      /* requests that the run waits for */
    bool waits_for_stragglers; /* the bits of a ring, or a worker's state, depend on them */
    uint32_t step_leaves;      /* that a card rehearses; 0: leaves are virtual workers */
    uint32_t saved_workers;    /* virtual workers whose state is part of a snapshot */
    struct coord_node *rows;   /* every node that has ever been ready */
    size_t rows_count;
    uint64_t bytes_sent, bytes_retransmitted, exchange_bytes; /* by the nodes */
};

void roster_close(struct roster *roster);

/* NULL: out of memory. */
struct roster_node *roster_add(struct roster *roster, struct member *member,
                               const struct body_ready *ready);
void roster_remove(struct roster *roster, struct roster_node *node, bool lost);

/* Counts an outage.  It lasts until the node's next STATUS. */
void roster_note_outage(struct roster *roster, const struct roster_node *node);

/* Whether a rank of the newest plan is away or busy, and may come back with its state. */
bool roster_misses_a_rank(struct roster *roster);

/* Iterates over the able members, starting from NULL. */
struct roster_node *roster_next(struct roster *roster, const struct roster_node *node);

/* NULL: it is no longer an able member. */
struct roster_node *roster_by_id(struct roster *roster, uint32_t id);

/* Whether a plan may use it. */
bool roster_is_available(const struct roster_node *node);

/* Whether it is idle and holds the state of this position. */
bool roster_holds(const struct roster_node *node, const struct position *position);
uint32_t roster_holders(struct roster *roster, const struct position *position);

/* Whether it has at least these. */
bool roster_has_workers(const struct roster_node *node, struct span workers);

/* A holder of the position that has this worker's state, or NULL. */
struct roster_node *roster_worker_holder(struct roster *roster, const struct position *position,
                                         uint32_t worker);

/* Whether the nodes together hold the whole state, with that of every saved worker. */
bool roster_covers(struct roster *roster, const struct position *position);

/* Whether it is idle and has continued from this position. */
bool roster_is_ahead(const struct roster_node *node, const struct position *position);

/* A message in the node's view; roster_ask also waits for its STATUS. */
struct action *roster_send(struct roster *roster, const struct roster_node *node,
                           struct message head);
struct action *roster_ask(struct roster *roster, struct roster_node *node, struct message head);

/* roster_ask with the position's step, hash and scores. */
void roster_ask_at(struct roster *roster, struct roster_node *node, struct message head,
                   const struct position *position);

/* Makes two nodes connect to each other, whatever their views. */
void roster_introduce(struct roster *roster, const struct roster_node *a,
                      const struct roster_node *b);

/* The same, and the first node reports the round trip with LINK_TIMED. */
void roster_ask_round_trip(struct roster *roster, const struct roster_node *node,
                           const struct roster_node *other);

/* Lets the run go on while the node's request is open. */
void roster_stop_waiting(struct roster *roster, struct roster_node *node);

/* For a request that is not answered with STATUS. */
void roster_clear_request(struct roster *roster, struct roster_node *node);

/* Makes it abandon its work and report its state. */
void roster_halt(struct roster *roster, struct roster_node *node, uint64_t step);

/* The same, but the run goes on without it until it answers.  `tasks`: enum halt_task. */
struct action *roster_halt_in_background(struct roster *roster, struct roster_node *node,
                                         uint64_t step, uint32_t tasks);

/* The same, and it measures its speed again. */
void roster_set_aside(struct roster *roster, struct roster_node *node, uint64_t step);

/* The leaves that the node computes at once, in the time of its measured leaf_ns. */
uint32_t roster_threads(const struct roster_node *node);

/* false: malformed or out of place. */
bool roster_on_status(struct roster *roster, struct roster_node *node, const struct input *input);

#endif
