/* SPDX-License-Identifier: MIT */
#ifndef COORDINATOR_STATE_H
#define COORDINATOR_STATE_H

/* What the parts of the coordinator's step function share.  Private to coordinator/. */

#include <cluster/proto/body.h>
#include <coordinator/membership/guest.h>
#include <coordinator/train/coord.h>
#include <coordinator/train/save.h>

enum {
    /* SAMPLES messages on their way to one member. */
    SAMPLES_FLYING_MAX = 2,
    /* Pieces asked of one member: below what its queue of assignments and our transport hold. */
    MEMBER_PIECES_MAX = 64
};

enum { SET_COUNT = 2 }; /* BODY_TRAIN, BODY_TEST */

/* Bytes that we lent to rdt: the `user` of their send. */
struct loan {
    enum { LOAN_WEIGHTS, LOAN_SAMPLES } kind;
};

struct samples_buf {
    struct loan loan;
    struct samples_buf *next; /* in the list of spare ones */
    uint32_t member;
    uint8_t bytes[BODY_MAX];
};

struct member {
    struct guest guest;
    struct coord_node node;   /* once it is ready */
    uint8_t *sent[SET_COUNT]; /* a bit for each sample sent to it */
    uint64_t given;           /* 1 + the step of the newest weights sent to it; 0: none yet */
    struct span telling;      /* STEP or EVAL for these leaves follows (count 0: none) ... */
    uint64_t position, end;   /* ... when the samples at these positions are on their way */
    uint32_t flying;          /* SAMPLES messages not released */
    uint32_t untaken;         /* WEIGHTS messages, likewise: a later commit waits for them */
};

/* A subtree of the step or the evaluation at hand: who computes it, and where its sum lands.  The
 * pieces that are not gone cover every leaf once. */
struct piece {
    enum {
        PIECE_GONE,  /* part of another piece now */
        PIECE_LOST,  /* of nobody: not handed out yet, or its node is lost */
        PIECE_ASKED, /* of a step: its landing is posted to the member */
        PIECE_HERE
    } state;
    struct span span;
    uint32_t member;        /* ASKED */
    bool told;              /* ASKED: STEP or EVAL has been sent or is being prepared */
    char by[BODY_NAME_MAX]; /* HERE: computed by */
    uint8_t *buf;           /* MESSAGE_HEADER + body_partial_len; NULL: not needed so far */
    double loss;
    uint64_t hash;
};

enum phase { PHASE_GATHER, PHASE_STEP, PHASE_COMMIT, PHASE_EVAL, PHASE_END };

struct eval_leaf {
    bool have;
    double loss;
    uint32_t correct;
    uint32_t count;
};

struct coord {
    struct coord_config config;
    size_t parameters;
    enum phase phase;
    bool begun; /* the clock of the gathering runs */
    bool stopping;
    bool owes_commit; /* covered, but the next weights are still lent */
    bool committing;  /* the job is at the compute thread */
    bool saving;      /* likewise; a commit waits for it */
    bool evaluated;   /* the evaluation that is due after `step` has been done */
    uint64_t kept;    /* the step of the newest checkpoint, be it on its way */
    struct save save;
    struct record save_record;
    uint64_t gather_until, end_at;
    struct guests guests;
    struct member members[GUESTS_MAX];
    struct coord_node gone[GUESTS_MAX]; /* were ready, are not members any more */
    size_t gone_count;

    uint64_t step; /* committed so far; also the step at hand */
    uint64_t steps;
    uint64_t started_ns; /* of the step or evaluation at hand */
    float *weights[2];   /* of step n in [n % 2] */
    struct best best;
    struct loan loans[2];
    uint32_t lent[2];

    struct piece *pieces; /* one for each leaf is always enough */
    uint32_t pieces_count, pieces_max;
    bool hurry; /* pieces are left that did not fit into this call's actions */
    struct partial *partials;
    struct committer *committer;
    struct commit commit;

    struct eval_leaf *evals;
    struct partial *eval_partials;
    uint32_t eval_leaves, eval_have;

    struct samples_buf *spare;
    uint64_t *ids; /* of one SAMPLES message */
    uint32_t ids_max;

    bool waiting; /* there are too few nodes to go on */
    uint64_t wait_until;
    char last_lost[ACTION_TEXT_MAX]; /* which node, and why */

    struct record record;
    int code;
    char text[ACTION_TEXT_MAX];
    bool failing; /* code and text were set from outside */

    /* of the call at hand */
    struct actions *out;
    uint64_t now;
};

/* members.c */
struct member *member_of(struct coord *coord, const struct guest *guest);
bool member_is_able(const struct member *member); /* to compute */
bool coord_is_running(const struct coord *coord); /* between gathering and the end */
void member_connected(struct coord *coord, const struct input *input);
void member_closed(struct coord *coord, struct member *member, enum rdt_closed reason);
void member_drop(struct coord *coord, struct member *member, enum guest_end end);
void member_welcome(struct coord *coord, struct member *member);
void member_ready(struct coord *coord, struct member *member, const struct body_ready *ready);
void member_send(struct coord *coord, struct member *member, struct message head, const void *body,
                 size_t body_len, void *user);

/* assign.c: who computes what, and samples for whoever lacks them. */
void assign_begin(struct coord *coord, uint32_t leaves); /* a new step or evaluation */
void assign_pieces(struct coord *coord);                 /* those of nobody, as far as it can be */
void assign_pump(struct coord *coord, struct member *member);
void assign_released(struct coord *coord, struct samples_buf *buf);
struct samples_buf *assign_buf(struct coord *coord, struct member *member);

/* reduce.c: partials and evaluations that come back. */
void reduce_partial(struct coord *coord, struct member *member, const struct input *input);
bool reduce_covered(const struct coord *coord);
void reduce_commit(struct coord *coord);
void reduce_evaluated(struct coord *coord, struct member *member, const struct input *input);

/* saving.c: checkpoints. */
void saving_after_step(struct coord *coord);
void saving_at_end(struct coord *coord);
void saving_done(struct coord *coord);

/* quorum.c: go on with at least so many nodes; with fewer wait, then end. */
void quorum_check(struct coord *coord);

/* stuck.c */
void stuck_check(struct coord *coord);

/* coord.c */
void coord_finish(struct coord *coord, enum exit_code code, const char *text);
void coord_begin(struct coord *coord);
struct action *coord_event(struct coord *coord);
void coord_record(struct coord *coord);

#endif
