/* SPDX-License-Identifier: MIT */
#ifndef CLUSTER_PROTO_ELASTIC_H
#define CLUSTER_PROTO_ELASTIC_H

/* What the members of an elastic group and their coordinator tell each other.  Layouts:
 * docs/protocol.md, "Elastic groups".  Decoders return false for anything out of range. */

#include <cluster/collective/layout.h>
#include <cluster/proto/body.h>
#include <cluster/proto/training.h>

enum {
    ELASTIC_MEMBERS_MAX = ROUTE_FULL_MAX,
    ELASTIC_DESCRIPTION_MAX = 1024, /* with the NUL */
    ELASTIC_SAMPLES_TEXT_MAX = 128, /* likewise */
    ELASTIC_SUBSTITUTE_MAX = 128,   /* likewise */
    ELASTIC_CAUSE_MAX = 160,        /* likewise */
    ELASTIC_PASSES_MAX = 8,
    ELASTIC_RESULT_LEN_MAX = 27 + ELASTIC_SUBSTITUTE_MAX,
    ELASTIC_BODY_MAX = 32768
};

/* The largest time in nanoseconds, or rate in bytes a second, that a message can have. */
#define ELASTIC_MEASUREMENT_MAX ((UINT64_C(1) << 50) - 1)

/* For a pass whose samples have costs.  Its micro-batch equals its batch. */
enum {
    ELASTIC_MEAN_COST = 1 << 10, /* of a sample */
    ELASTIC_COST_MAX = 1 << 24,
    ELASTIC_UNIT_TIME_MAX = 1 << 20,
    ELASTIC_COSTS_BATCH_MAX = 1 << 16
};

/* A share of such a pass takes its member a time of (fixed_cost + its cost) * unit_time. */
struct elastic_speed {
    uint32_t unit_time; /* relative to the other members'; at least 1 */
    uint32_t fixed_cost;
};

enum elastic_mode {
    ELASTIC_AUTO,
    ELASTIC_SYNC,
    ELASTIC_LOCAL,
    ELASTIC_MODES,     /* of members that each have the whole model */
    ELASTIC_SPLIT = 16 /* split.h */
};

const char *elastic_mode_name(enum elastic_mode mode);

/* What a member does to the deltas of its matrices before they are averaged. */
enum elastic_merge {
    MERGE_AUTO,     /* it equalizes them if the group has further members */
    MERGE_MEAN,     /* nothing */
    MERGE_EQUALIZE, /* it equalizes them, also as the only member */
    ELASTIC_MERGES
};

const char *elastic_merge_name(enum elastic_merge merge);

/* How the callers turn a gradient into a step.  It decides how few bits a gradient may have. */
enum elastic_optimizer {
    OPTIMIZER_UNKNOWN,
    OPTIMIZER_SGD,        /* with or without momentum */
    OPTIMIZER_ADAPTIVE,   /* Adam and other rules that scale each value */
    OPTIMIZER_ORTHOGONAL, /* Muon, Shampoo and other rules that transform whole matrices */
    ELASTIC_OPTIMIZERS
};

const char *elastic_optimizer_name(enum elastic_optimizer optimizer);

/* GROUP_DESCRIBE: what all members must agree on. */
struct elastic_model {
    uint64_t count;        /* floats of an update */
    uint64_t buckets_hash; /* of how they are cut */
    enum elastic_mode mode;
    uint32_t codec; /* enum codec_kind, or STRATEGY_CODEC_AUTO */
    enum elastic_merge merge;
    uint64_t parameters; /* floats at the start of a gradient that may be compressed */
    bool hands_in_early; /* the callers can send a gradient during its backward pass */
    char description[ELASTIC_DESCRIPTION_MAX];

    /* Hints for the planner, in which members may differ. */
    enum elastic_optimizer optimizer;
    bool is_fine_tuning;
    bool avoids_rounds;         /* of several members, since the user has not asked for them */
    uint64_t matrix_parameters; /* floats of the tensors that the merge rule can equalize */
    bool has_one_output;        /* its last matrix has one row, as in a regression */
};

/* The hints are the last so many bytes of the message. */
enum { ELASTIC_MODEL_HINTS_LEN = 12 };

void wire_elastic_model(struct wire_cursor *c, struct elastic_model *model);

/* Whether an exchange is long enough to be worth a probe of the link.  A small one is over as soon.
 */
bool elastic_is_large(const struct elastic_model *model);

/* Whether the first members probe their links before the first exchange, to choose the plan. */
bool elastic_is_probed(const struct elastic_model *model);

/* Whether the group's settings allow compressed gradients. */
bool elastic_may_compress(const struct elastic_model *model);

/* Members with the same history hold the same state. */
struct history {
    uint64_t position; /* exchanges that have finished */
    uint64_t hash;     /* of the first state and of all those exchanges */
    uint64_t samples;  /* that went into them */
};

void wire_history(struct wire_cursor *c, struct history *history);
bool history_is_longer(struct history a, struct history b);
bool history_equal(struct history a, struct history b);

/* Over the samples whose loss was reported. */
struct loss {
    double sum;
    uint64_t samples;
};

void wire_loss(struct wire_cursor *c, struct loss *loss);
void loss_add(struct loss *to, struct loss more);
double loss_mean(struct loss loss);

/* NAN: none was reported in between. */
double loss_mean_since(struct loss now, struct loss before);

enum { COMPARISON_STEPS_MIN = 12 };

enum comparison_phase {
    COMPARISON_IDLE,
    COMPARISON_READY,   /* the losses of rounds have a trend, so a synchronous step begins one */
    COMPARISON_RUNNING, /* it needs further synchronous steps */
    COMPARISON_PHASES
};

/* Of the loss in rounds with that of shared gradients (lib/src/elastic/comparison.h). */
struct elastic_comparison {
    enum comparison_phase phase;
    uint32_t attempts;
    uint64_t attempt_step; /* at which the latest began */
    struct comparison_result {
        uint64_t step;                   /* at which it was found; 0: there is none */
        double shared_loss, rounds_loss; /* measured, and predicted for the same steps */
        double error;                    /* the standard error of their difference */
        bool are_rounds_worse;           /* then no further comparison follows */
        bool is_unclear; /* they were not, but the noise or a wrong trend could have hidden it */
    } result;
};

void wire_elastic_comparison(struct wire_cursor *c, struct elastic_comparison *comparison);

/* Writes a clause for the user, or "" if there is no result. */
void comparison_result_text(const struct comparison_result *result, char out[ELASTIC_CAUSE_MAX]);

/* How far the caller of the library has got. */
struct elastic_totals {
    uint64_t applied;            /* exchanges */
    uint32_t batch, micro_batch; /* of the latest pass; 0: none has begun */
    uint64_t steps, steps_total, samples;
    uint32_t epoch, epochs;
    uint32_t passes; /* that have been opened */
    uint64_t data;   /* a hash of the data set and the settings of the latest */
    struct loss loss;
    bool is_in_pass; /* that one is still open */
    bool is_local;   /* in a report: at the end of its history, however much has been applied */
    bool has_own_data, has_costs, has_batch_norm;
    struct elastic_comparison comparison;
};

enum { ELASTIC_ROUNDS_MIN = 16 };

/* The steps of a run that one round of several members may cover: so few that the run has
 * ELASTIC_ROUNDS_MIN rounds, but at least two.  UINT64_MAX if `steps_total` is 0, for unknown. */
uint64_t elastic_round_steps_max(uint64_t steps_total);

/* 0: not measured.  With costs, a sample is one of the mean cost. */
struct elastic_times {
    uint64_t sample_ns;   /* that each sample adds to a micro-batch */
    uint64_t leaf_ns;     /* of a micro-batch, whatever its size; if 0, it is part of sample_ns */
    uint64_t excess_ns;   /* the most by which a recent step's micro-batches took longer */
    uint64_t apply_ns;    /* of an optimizer step */
    uint64_t overhead_ns; /* of a step, for adding and moving gradients; not in those two */
    uint64_t overlap_ns;  /* before the end of a share, in which its gradient can be sent */
    uint64_t merge_ns;    /* CPU time that a round adds to its local steps */
    uint64_t wait_ns;     /* of an exchange, once all members have started it */
    uint64_t rate_bps;    /* bytes a second */
    uint64_t lone_rate_bytes_per_s; /* by a probe while no other member was sending */
    /* Of the links that lead out of its host and out of its zone, for all who share them. */
    uint64_t link_bytes_per_s[LAYOUT_LEVELS];
    uint64_t rtt_ns;
    uint64_t task_cost; /* of its present or latest micro-batch; 0 without costs */
    /* Micro-batches of very different sizes have been timed, so leaf_ns is known, even if 0.  Until
     * then it is 0, or a guess from rehearsals. */
    bool is_leaf_measured;
    uint32_t leaf_doubt_percent; /* of a micro-batch's time, by which a measured one may be low */
};

/* What a member's process has computed, and the group has applied. */
struct elastic_work {
    uint64_t samples;
    uint64_t exchanges;  /* steps or rounds to which it has added samples */
    uint64_t compute_ns; /* of their micro-batches */
    uint64_t held_ns;    /* for which its caller has waited for the group, or moved a state */
    /* These also count the work that was dropped, such as rehearsals. */
    uint64_t leaves; /* micro-batches */
    uint64_t cost;   /* of those; a sample without a cost has the mean one */
    uint64_t steps;  /* of its optimizer */
};

/* What a member is doing at this moment. */
struct elastic_pace {
    bool is_waiting;      /* its caller, for a task */
    bool is_moving_state; /* its caller saves or loads one */
    bool lacks_state;     /* it is active, but has yet to receive or load the start of its view */
    bool has_no_share;    /* it has had a view, perhaps from an earlier coordinator, and not been
                             active */
    bool is_starting;     /* its caller has taken only a few steps */
    /* Since its caller last waited, began an optimizer step or moved a state.  While it waits: from
     * the latest optimizer step to the end of its work. */
    uint64_t busy_ns;
    uint64_t idle_ns; /* while it waits: since the end of its work */
    /* The longest time for which an active member had unacknowledged messages from it since its
     * last exchange, and a bit for each rank for which it was at least half as long. */
    uint64_t sending_ns, slow_peers;
    uint64_t queue_ns; /* by which its round trip to the coordinator exceeds the shortest */
};

/* Of the result at the end of a member's history.  A caller that cannot store it is done at once.
 */
enum elastic_saving { SAVING_NOT_DONE, SAVING_DONE, SAVING_FAILED, SAVING_STATES };

/* Whether rounds suit the job.  A later value overrides an earlier one. */
enum fitness_verdict {
    FITNESS_UNSTATED, /* the caller measures nothing, so only the model's hints count */
    FITNESS_PENDING,
    FITNESS_PASSED,
    FITNESS_UNSUITED, /* this holds unless the user's options ask for rounds */
    FITNESS_FAILED,   /* rounds have gone wrong, so only mode local still takes them */
    FITNESS_VERDICTS
};

struct elastic_fitness {
    enum fitness_verdict verdict;
    char cause[ELASTIC_CAUSE_MAX]; /* a clause that says what was found; may be "" */
};

/* Does nothing unless the verdict overrides the present one.  `cause` is cut and made quotable. */
void elastic_fitness_raise(struct elastic_fitness *fitness, enum fitness_verdict verdict,
                           const char *cause);

/* What the coordinator needs for its map of hosts and zones. */
struct elastic_paths {
    uint32_t rated_id; /* the peer of the probe or transfer that gave `rate_bps`; 0: none did */
    uint32_t rtts_count;
    struct elastic_rtt {
        uint32_t id;
        uint32_t rtt_us; /* as peers_rtt_us gives it; not 0 */
    } rtts[ELASTIC_MEMBERS_MAX];
};

/* A set of passes, which are numbered from 0.  Starts zeroed. */
struct elastic_passes {
    uint32_t count;
    uint32_t list[ELASTIC_PASSES_MAX];
};

bool elastic_passes_include(const struct elastic_passes *passes, uint32_t pass);

/* A full set stays as it is. */
void elastic_passes_add(struct elastic_passes *passes, uint32_t pass);

/* GROUP_REPORT. */
struct elastic_report {
    struct history history;
    uint64_t run;        /* that the history belongs to; not 0 if that has samples */
    uint64_t seed;       /* of its latest view; before the first, its own */
    uint64_t installed;  /* the view that it has */
    uint64_t halted;     /* the GROUP_HALT that it has carried out */
    uint32_t exchanges;  /* that have finished in its view */
    bool is_view_over;   /* on all members, after the same exchange */
    bool is_caught_up;   /* with its donor, and ready to work */
    bool is_stalled;     /* its caller holds up the group */
    bool is_finished;    /* it will do no more work, and has applied its whole history */
    bool has_tried;      /* its link and a micro-batch, in a trial */
    bool wants_work;     /* its caller is in the pass that its history has reached */
    bool is_leaving;     /* it does no more work, and waits in case its state is needed */
    bool has_left_early; /* its history has gained samples since it finished */
    bool can_save;       /* the result */
    bool is_main;        /* it has received END_MAIN */
    bool is_home;        /* it is to be the main member whenever it is present */
    bool wants_stop;     /* its caller waits for the group to stop the run */
    bool ends_passes;    /* its caller is to see the end of a pass that it is in */
    bool may_end_pass;   /* its next exchange could be the last of a pass */
    uint64_t refresh_ns; /* of a home member: how often it wants the state while on standby */
    enum elastic_saving saving;
    uint64_t overdue_ns; /* by which its caller's present task has outlasted the usual time */
    struct elastic_pace pace;
    struct elastic_totals totals;
    struct elastic_times times;
    struct elastic_work work;
    struct elastic_fitness fitness;
    struct elastic_paths paths;
    struct elastic_passes kept_ends; /* whose last states it could send */
    /* 0 unless an alarm has ended the rounds at the end of its history.  Then it ranks the state to
     * which it returns.  1: it has none; 2: no calm rounds have followed it; otherwise 3 + its
     * step, plus 2^62 if its weights have had a lower loss than the present ones. */
    uint64_t good_rank;
    /* The samples that its caller is computing, if a lost member may have had them; otherwise "".
     */
    char repeated[ELASTIC_SAMPLES_TEXT_MAX];
};

/* Whether `repeated` or a cause may have this character. */
bool elastic_is_quotable(char character);

void wire_elastic_report(struct wire_cursor *c, struct elastic_report *report);

/* `mode` of GROUP_HALT. */
enum elastic_halt {
    HALT_AFTER_EXCHANGE,
    HALT_NOW,
    HALT_ALL /* and end a follower's transfer too */
};

/* `phase` of GROUP_START. */
enum elastic_start { START_VIEW, START_AFTER_TRIAL };

/* `action` of GROUP_END. */
enum elastic_end {
    END_SAVE,   /* save the result */
    END_MAIN,   /* confirm, and end as the main member */
    END_RELEASE /* end */
};

/* GROUP_BULLETIN has from 1 to so many bytes, which only the callers interpret. */
enum { ELASTIC_BULLETIN_MAX = 32768 };

/* GROUP_END. */
struct elastic_result {
    struct history history;
    bool is_saved;
    char substitute[ELASTIC_SUBSTITUTE_MAX]; /* the main member and its address; "" if it is home */
};

void wire_elastic_result(struct wire_cursor *c, struct elastic_result *result);

/* `cause` of FAULT, besides FAULT_LINK.  `peer_id` is the id of the follower. */
enum { ELASTIC_FAULT_BEHIND = 16 /* its donor no longer has the exchanges that it needs */ };

/* GROUP_VIEW.  Ranks below `size` are active.  The others only follow or serve a transfer. */
struct elastic_view {
    uint64_t group, run; /* not 0.  A member names the first in READY, and the second in reports */
    uint64_t seed;       /* of the run, for the callers */
    struct history start;
    uint32_t rank, size, count;  /* rank == count: the receiver is on standby */
    uint32_t batch, micro_batch; /* that the shares are for; 0: there are none */
    bool is_local;
    bool is_trial;      /* no gradient is sent until the coordinator has chosen the mode */
    bool ends_rounds;   /* no local step is begun, so that synchronous ones can follow */
    bool has_deadlines; /* the coordinator decides when a synchronous step has taken too long */
    bool has_costs;     /* a synchronous step is divided by the speeds, and shares are only shown */
    bool is_main;       /* the receiver is the main member */
    bool awaits_main;   /* no exchange is begun that could end a pass */
    bool overlaps;      /* members may send a gradient before their contribution, and retract it */
    uint32_t codec;     /* enum codec_kind, of deltas */
    enum codec_kind gradient_codec; /* CODEC_F32 or a rotated one */
    enum route_schedule schedule;
    uint64_t period_ns;       /* of a round */
    uint32_t round_steps_max; /* of the run, after which a round ends before its period; 0: none */
    struct view_member {
        struct view_peer peer;
        uint32_t share;    /* leaves of a step; in local mode or with costs, samples */
        uint32_t donor;    /* rank */
        uint64_t transfer; /* its number; 0: none */
        bool is_refresh;   /* it is on standby, and its transfer ends after the snapshot */
        struct elastic_speed speed;
    } members[ELASTIC_MEMBERS_MAX];
    struct layout layout;                     /* of the active members */
    uint64_t link_bytes_per_s[LAYOUT_LEVELS]; /* that the receiver starts from; as in its reports */
    struct elastic_passes wanted_ends;        /* whose last states the active members are to keep */
    char reason[BODY_TEXT_MAX]; /* for standby; otherwise a warning for the user, or "" */
};

void wire_elastic_view(struct wire_cursor *c, struct elastic_view *view);

/* Whether the receiver is on standby, with or without a refresh. */
bool elastic_view_is_standby(const struct elastic_view *view);

uint32_t elastic_leaves(uint32_t batch, uint32_t micro_batch);

/* In mode auto, larger gradients are not added in the order of the tree over the micro-batches. */
enum { ELASTIC_TREE_FLOATS_MAX = 1 << 24 };

/* Returns the samples of a local step that has only whole micro-batches.  It is near the share, but
 * at least half of an equal part of the batch, so a slow member takes fewer steps, not tiny ones.
 */
uint32_t elastic_whole_step_len(uint32_t share, uint32_t members, uint32_t batch,
                                uint32_t micro_batch);

/* Of the forward and backward passes over so many samples.  Both counts are at least 1. */
double elastic_compute_ns(const struct elastic_times *times, uint32_t samples,
                          uint32_t micro_batch);

/* Of one micro-batch with this cost. */
double elastic_cost_ns(const struct elastic_times *times, uint64_t cost);

bool elastic_allows_costs(uint32_t batch, uint32_t micro_batch);

#endif
