/* SPDX-License-Identifier: MIT */
#ifndef CLUSTER_PROTO_STRATEGY_H
#define CLUSTER_PROTO_STRATEGY_H

/*
 * How a run exchanges its updates: the settings of its strategy, which never change, and the mode
 * that the strategy chooses for each segment, that is, for the steps of one RUN.
 */

#include <cluster/collective/codec.h>
#include <cluster/util/bytes.h>

enum exchange_kind {
    EXCHANGE_ALL_REDUCE, /* f32 sums; the rest of the mode is zero */
    EXCHANGE_GRADIENTS,  /* encoded gradients of workers, every step */
    EXCHANGE_DELTAS,     /* encoded weight deltas of workers, every round */
    EXCHANGE_SERVERS,    /* parameter servers apply gradients as they arrive */
    EXCHANGE_KINDS
};

struct exchange_traits {
    const char *name;
    uint32_t workers_max;
    bool has_rounds;  /* of local steps, whose average goes to the outer optimizer */
    bool has_servers; /* which need a full mesh; all other exchanges follow any route */
};

const char *exchange_name(enum exchange_kind kind);
const struct exchange_traits *exchange_traits(enum exchange_kind kind);

/* Constant and name of each strategy.  A new one also needs its traits in strategy.c, and a file in
 * coordinator/strategy that defines strategy_<name>. */
#define STRATEGIES(X)                                                                              \
    X(STRATEGY_SYNC, sync)                                                                         \
    X(STRATEGY_LOCAL, local)                                                                       \
    X(STRATEGY_SSP, ssp)                                                                           \
    X(STRATEGY_ASYNC, async)                                                                       \
    X(STRATEGY_SWITCH, switch)                                                                     \
    X(STRATEGY_AUTO, auto)

#define STRATEGY_CONSTANT(kind, name) kind,
enum strategy_kind { STRATEGIES(STRATEGY_CONSTANT) STRATEGY_KINDS };

/* Settings that only some strategies take from the user. */
enum strategy_option {
    STRATEGY_TAKES_WORKERS = 1,
    STRATEGY_TAKES_ROUNDS = 2, /* period, keeps_inner, overlap and the outer optimizer */
    STRATEGY_TAKES_SERVERS = 4,
    STRATEGY_TAKES_STALENESS = 8 /* otherwise it is unbounded */
};

struct strategy_traits {
    enum exchange_kind exchange; /* of its modes that have workers */
    uint32_t options;            /* enum strategy_option */
    bool is_adaptive;            /* whatever its settings */
    bool may_all_reduce;         /* in some segments of an adaptive run */
    /* It sets up its rounds itself: they overlap, keep the inner state and have balanced shares.
     * A single worker leaves its optimizer state as the shared one, for a return to all-reduce. */
    bool tunes_rounds;
};

const char *strategy_name(enum strategy_kind kind);
const struct strategy_traits *strategy_traits(enum strategy_kind kind);

enum {
    STRATEGY_CODEC_AUTO = CODEC_KINDS,
    STRATEGY_WORKERS_MAX = 1024, /* outside EXCHANGE_ALL_REDUCE */
    STRATEGY_SERVED_MAX = 64,  /* workers or servers of EXCHANGE_SERVERS, which needs a full mesh */
    STRATEGY_PERIOD_MAX = 1000 /* batches of a round, in an adaptive run */
};

/* All zero: plain `sync`. */
struct strategy_settings {
    enum strategy_kind kind;
    uint32_t codec;           /* enum codec_kind, or STRATEGY_CODEC_AUTO */
    uint32_t workers, period; /* 0: chosen at run time */
    uint32_t servers, staleness;
    bool keeps_inner, overlap, nesterov;
    double topk;
    double outer_lr; /* 0: 1 */
};

void wire_strategy(struct wire_cursor *c, struct strategy_settings *settings);

/* Whether the weights depend on timing.  A step of such a run is always one batch. */
bool strategy_is_adaptive(const struct strategy_settings *settings);

/* Whether every step is an EXCHANGE_ALL_REDUCE. */
bool strategy_is_plain(const struct strategy_settings *settings);

/* Whether all steps belong to rounds, so that the shared optimizer is the outer one. */
bool strategy_only_averages(const struct strategy_settings *settings);

/* Whether, in addition, the rounds are fixed: each is one step of the schedule. */
bool strategy_has_fixed_rounds(const struct strategy_settings *settings);

/* What a virtual worker carries from one segment to the next: lengths in floats, in this order. */
struct worker_layout {
    size_t residual;       /* what it has not sent yet */
    size_t total_residual; /* the same for the totals of the slice that it owns */
    size_t inner;          /* its optimizer's vectors, then the number of steps it has taken */
    size_t floats;
};

struct worker_layout strategy_worker_layout(const struct strategy_settings *settings,
                                            uint32_t workers, size_t parameters,
                                            uint32_t inner_vectors);

/* Floats of each worker that every snapshot needs.  None in an adaptive run, which can reset them.
 */
size_t strategy_saved_floats(const struct strategy_settings *settings, size_t parameters,
                             uint32_t inner_vectors);

/* How parameter servers allow for stale gradients; see train/staleness.h.  There is one rule.  It
 * is logged, so that a replay can tell whether a step used it. */
enum server_rule { SERVER_RULE_LOOKAHEAD = 3, SERVER_RULES };

/* How the workers of `auto` take their local steps and merge them; see train/round_rule.h. */
enum round_rule {
    ROUND_RULE_MEAN, /* of `local`, and of a single worker */
    ROUND_RULE_EQUALIZED,
    /* The same, as if the configured rate were at most mode_rate_max, and had a warm-up. */
    ROUND_RULE_LIMITED_RATE = 3,
    ROUND_RULES
};

/* Has no padding, so memcmp compares two. */
struct mode {
    uint8_t exchange; /* enum exchange_kind */
    uint8_t codec;    /* enum codec_kind */
    uint16_t workers, servers;
    uint8_t batch_scale; /* batches that all workers together take in one local step */
    bool reset;          /* the workers' state starts from zero */
    uint16_t period;     /* steps of a round, at most */
    uint16_t rule;       /* enum server_rule with servers, enum round_rule with rounds, or 0 */
};

bool mode_fits(const struct mode *mode, const struct strategy_settings *settings);

bool mode_equalizes(const struct mode *mode);

/* The samples of one worker's gradient, at most.  batch, leaf: as in struct schedule. */
uint32_t mode_worker_batch(const struct mode *mode, uint32_t batch, uint32_t leaf);

/* Equalized rounds cut a higher momentum to this. */
static const double mode_momentum_max = 0.9;

/* Rounds lengthen the steps, which adds noise to a long run.  A lower limit would slow a short one:
 * with 0.002, AdamW ended 0.6 points below one node on a table of 20,000 samples. */
static const double mode_rate_max = 0.003;

/* What local steps multiply the learning rate by.  See train/optimizers.h for the arguments. */
double mode_rate_factor(const struct mode *mode, bool is_normalized, double momentum);

/* With `tunes_rounds`: whether the shared optimizer state is up to date after such a segment. */
bool mode_leaves_optimizer(const struct mode *mode);

/* Whether its totals alone determine the shared state, so that a newcomer can follow it. */
bool mode_can_be_followed(const struct mode *mode, const struct strategy_settings *settings);

/* The codec of the workers' updates, or of their totals. */
struct codec mode_codec(const struct mode *mode, const struct strategy_settings *settings,
                        bool of_totals);

void wire_mode(struct wire_cursor *c, struct mode *mode);

/* How a step was taken: enough to repeat it.  All zero with EXCHANGE_ALL_REDUCE. */
struct step_note {
    struct mode mode;
    bool continues;     /* the segment of the previous step */
    uint16_t worker;    /* whose gradient the servers applied, or who took a balanced batch */
    uint16_t staleness; /* steps since that worker read the servers' weights */
};

#endif
