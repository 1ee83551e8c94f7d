/* SPDX-License-Identifier: MIT */
#ifndef CLUSTER_PROTO_TRAINING_H
#define CLUSTER_PROTO_TRAINING_H

/*
 * Bodies of the messages that control a training run.  Layouts: docs/protocol.md, "Cluster".
 * Encoders write to BODY_MAX bytes at most; decoders return false for anything out of range.
 */

#include <cluster/collective/layout.h>
#include <cluster/collective/route.h>
#include <cluster/collective/tree.h>
#include <cluster/group/candidates.h>
#include <cluster/proto/message.h>
#include <cluster/proto/strategy.h>
#include <cluster/util/bytes.h>
#include <rdt/rdt.h>

enum {
    TRAINING_RUN_MAX = 1800,       /* steps of one RUN; a node remembers the results of this many */
    TRAINING_STATE_FLOATS = 16320, /* of one STATE at most; a PIECE is no longer */
    TRAINING_PIECES_MAX = 256,     /* PIECE messages that a node has not yet taken */
    TRAINING_FOLLOWERS_MAX = 32,   /* to which a rank sends pieces directly */
    TRAINING_WANT_BYTES = 1 << 18, /* of the samples of one WANT, unless it asks for only one */
    TRAINING_EVALS_MAX = 2,        /* unanswered EVAL messages of a node */
    TRAINING_BODY_MAX = 12288      /* of VIEW, RUN, LOADED and STATUS */
};

/* Bits of `tasks` in HALT: what the node does before it answers. */
enum halt_task { HALT_MEASURE = 1, HALT_FETCH_SAMPLES = 2, HALT_CATCH_UP = 4 };

/* `cause` of FAULT. */
enum training_fault {
    FAULT_LINK,     /* the connection to `peer_id` ended, so chunks may be lost */
    FAULT_GRADIENT, /* not finite at `location` */
    FAULT_WEIGHTS,  /* not finite; body: a text that names the tensor and the loss */
    FAULT_LEAVING   /* the node was told to stop, and waits in case its state is needed */
};

/* The outcome of one evaluation. */
struct test_score {
    uint64_t step; /* steps done at the time; 0: there is none */
    uint64_t correct;
    double loss; /* mean */
};

/* RUN, LOADED: the evaluations so far.  Nodes keep them with their state, so that a restarted
 * coordinator can continue early stopping. */
struct scores {
    struct test_score last, best;
    uint32_t stale;   /* evaluations since the best one */
    uint64_t samples; /* of the best one, if test sets vary (federated); not sent to nodes */
};

void wire_scores(struct wire_cursor *c, struct scores *scores);

/* How to reach another member. */
struct view_peer {
    uint32_t rank, id;
    struct contact contact;
};

enum { VIEW_PEER_LEN_MAX = 6 + CONTACT_LEN_MAX };

void wire_view_peer(struct wire_cursor *c, struct view_peer *peer);

/* VIEW: a node's place in the group that trains. */
struct view {
    struct route_group group;
    uint32_t cuts[ROUTE_RANKS_MAX + 1]; /* as in struct collective_call, for a full batch */
    uint32_t peers_count;
    struct view_peer peers[ROUTE_FULL_MAX];
    struct layout layout; /* sent only if view_has_layout; otherwise it arrives zeroed */
};

/* Whether the layout changes the routes of such a group. */
bool view_has_layout(const struct route_group *group, const struct layout *layout);

void wire_view(struct wire_cursor *c, struct view *view);
bool view_decode(struct view *out, const uint8_t *body, size_t len);

/* `record` of PIECE: what it is part of. */
enum piece_kind {
    PIECE_WORKER, /* the state of a virtual worker */
    PIECE_VECTOR, /* a vector of the replicated state */
    PIECE_RUN,    /* the body of a RUN, with its `step`, `step_count` and `weights_hash` */
    PIECE_TOTAL,  /* the next total of that RUN, in its codec */
    PIECE_SLICE   /* the residual of the totals that a worker owns */
};

/* `failure` of an empty PIECE, which ends a feed. */
enum feed_failure { FEED_QUEUE_FULL, FEED_LINK_LOST };

struct feed_followers {
    uint32_t count; /* 0: the coordinator forwards the pieces */
    struct feed_follower {
        uint32_t id;
        uint64_t view;       /* that its pieces must carry */
        struct span workers; /* that it takes over */
    } list[TRAINING_FOLLOWERS_MAX];
};

/* Whether a follower that takes over `workers` needs the record of this PIECE or SENT. */
bool piece_is_needed(const struct message *head, struct span workers);

/* The FEED that starts a feed: what the rank copies at once. */
struct feed_request {
    uint32_t piece_len;
    struct span workers;
    bool only_slices; /* of those workers */
    uint32_t vectors; /* not 0: it is the donor, and also passes on each later RUN and total */
    struct feed_followers followers;
};

void wire_feed_request(struct wire_cursor *c, struct feed_request *request);

/* What a node's card needs, as measured when it was opened.  Zeros: the node computes on CPUs. */
struct card_costs {
    uint64_t fixed_ns; /* of each subtree of a share, for the copies to and from the card */
    uint64_t leaf_ns;  /* that each leaf or virtual worker adds; not 0 */
    uint64_t step_ns;  /* of a whole step in a series, without peers; 0: it takes no series */
};

/* STATUS: a node has done what it was asked to do.  Times and rates are 0 where not measured. */
struct status {
    bool has_state;
    uint64_t step, hash; /* steps applied, and the hash of the weights */
    uint64_t asked_hash; /* after HALT: the hash at the step it named; 0: not remembered */
    struct scores scores;
    uint32_t threads;  /* that it has chosen for its steps; 0 without leaf_ns */
    uint64_t leaf_ns;  /* for one leaf on each of those, or for one virtual worker */
    uint64_t apply_ns; /* for one optimizer step */
    uint64_t wait_ns;  /* of a step, between the end of the backward pass and the total */
    uint64_t rate_bps; /* bytes a second while sending to peers */
    uint64_t leaves, bytes_sent, bytes_retransmitted; /* since the previous STATUS */
    uint64_t exchange_bytes;                          /* of CHUNK bodies, likewise */
    struct span workers;                              /* whose state it holds */
    uint32_t divergence_ppm; /* the workers' distance from their mean, relative to the weights */
    uint64_t cpu_wait_ns;    /* in all steps of the RUN: its threads were ready, but had no CPU */
    struct card_costs card;  /* these three are sent only by a node that has or opens a card */
    uint64_t series_step_ns; /* as card.step_ns, but of the steps of the RUN */
    bool is_opening_card;    /* in the background; its next work takes the card into use */
    uint32_t links_count;
    struct status_link {
        uint32_t id;
        uint32_t rtt_us; /* 0: relayed by the coordinator */
    } links[ROUTE_FULL_MAX];
};

void wire_status(struct wire_cursor *c, struct status *status);
bool status_decode(struct status *out, const uint8_t *body, size_t len);

/* REPORT: one of these for each finished step. */
struct step_report {
    double loss;   /* mean */
    uint64_t hash; /* of the weights after it */
    uint64_t taken_ns;
    struct step_note note;
};

enum { STEP_REPORT_BYTES = 36 };

void wire_step_report(struct wire_cursor *c, struct step_report *report);

#endif
