/* SPDX-License-Identifier: MIT */
#ifndef CLUSTER_BODY_H
#define CLUSTER_BODY_H

/*
 * Bodies of messages.  Layouts: docs/protocol.md, "Cluster".
 *
 * body_x_encode asserts its room and returns the length.  body_x_decode believes nothing: false
 * when a length, a count or a value is out of its documented range, or bytes are left over.  Texts
 * come out terminated and printable; spans ("model") are borrowed from the message.
 */

#include <cluster/proto/strategy.h>

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

enum {
    BODY_NAME_MAX = 64, /* with the NUL, as all of these */
    BODY_PATH_MAX = 1024,
    BODY_COLUMN_MAX = 256,
    BODY_TEXT_MAX = 240,
    BODY_MODEL_MAX = 48 * 1024,
    BODY_DIGEST = 16,
    /* Every body fits. */
    BODY_MAX = 65536 - 64,
};

/* A label for logs: 1 to 63 of A-Z a-z 0-9 . _ - */
bool body_name_ok(const char *name);

struct body_join {
    uint64_t instance; /* random: the identity of this process */
    uint32_t threads;  /* 1 ... 4096 */
    char name[BODY_NAME_MAX];
};

size_t body_join_encode(const struct body_join *join, uint8_t out[BODY_MAX]);
bool body_join_decode(struct body_join *out, const uint8_t *body, size_t len);

/* Where a set of samples is and how to know it.  count 0: there is no such set. */
struct body_set {
    uint8_t digest[BODY_DIGEST];
    uint64_t count;        /* samples, after the limit */
    uint32_t sample_bytes; /* label or targets included */
    uint8_t element;       /* of a sample's values: 0 bytes, 1 f32, 2 packed */
    uint32_t inputs;       /* values of a sample; sent only if it is packed */
    uint32_t targets;      /* numbers that a sample has instead of a label; 0: it has one */
    char images[BODY_PATH_MAX];
    char labels[BODY_PATH_MAX];   /* or targets */
    char column[BODY_COLUMN_MAX]; /* "", or images is a table, and these its columns of them */
};

/* How the sets were made from mapped arrays, so that a node can repeat that on its own files. */
struct body_mapping {
    bool is_mapped;              /* false: the rest is not sent */
    bool has_targets;            /* the second file holds targets, not labels */
    bool standardize;            /* as data.standardize */
    double validation;           /* the share that is held out as the test set: 0 to below 1 */
    char weights[BODY_PATH_MAX]; /* whose preprocessing is used; "": it is fitted */
};

/* An optimizer, as in struct nn_optim. */
struct body_optim {
    uint8_t optimizer; /* 0 sgd, 1 momentum, 2 adam, 3 nesterov, 4 adamw, 5 rmsprop */
    uint8_t rate;      /* of lr: 0 constant, 1 linear, 2 cosine, 3 step */
    double lr, momentum, beta1, beta2, epsilon, weight_decay, clip, rate_factor; /* finite */
    uint64_t warmup;
    uint64_t rate_every; /* >= 1 with step */
};

/* The `local` strategy: rounds of virtual workers (cluster/schedule/schedule.h). */
struct body_rounds {
    uint32_t workers;    /* 0: there are no rounds */
    uint32_t sync_every; /* >= 1; times the batch below 2^32 */
    double outer_momentum;
};

enum { BODY_WORKERS_MAX = 4096, BODY_OPTIMIZER_MAX = 5, BODY_RATE_MAX = 3, BODY_PACKED = 2 };

/* What happens to the images of a step: struct nn_augment, without the run's seed. */
struct body_augment {
    uint32_t channels, height, width; /* 0: nothing happens */
    uint32_t shift;
    double flip; /* 0 to 1 */
};

enum { BODY_FROZEN_LEN = 128 };

/* Frozen layers and class weights, as in struct nn_tuning.  Their values follow as CONSTANTS. */
struct body_tuning {
    uint64_t constants_len; /* 0: there are none, and the rest is not sent */
    uint64_t constants_hash;
    uint8_t frozen[BODY_FROZEN_LEN];
    bool weighs_classes;
};

struct body_welcome {
    uint64_t parameters; /* floats in the vector: the model's own count must agree */
    uint64_t seed;
    uint32_t epochs;
    uint32_t batch;     /* samples in a step; >= 1 */
    uint32_t leaf;      /* samples in a leaf of training; >= 1 */
    uint32_t eval_leaf; /* samples in a leaf of evaluation; >= 1 */
    bool drop_last;
    double scale, mean, deviation; /* finite; deviation is not 0 */
    struct body_augment augment;
    struct body_set train, test;
    struct body_mapping mapping;
    const char *model;       /* JSON, not terminated */
    uint32_t model_len;      /* <= BODY_MODEL_MAX */
    struct body_optim optim; /* of steps; in rounds, of local steps */
    struct body_rounds rounds;
    bool keeps_best;
    struct strategy_settings strategy;
    struct body_tuning tuning;
};

size_t body_welcome_encode(const struct body_welcome *welcome, uint8_t out[BODY_MAX]);
bool body_welcome_decode(struct body_welcome *out, const uint8_t *body, size_t len);

/* REFUSE: one line for a person.  Too long a text is cut, control characters become '?'. */
enum { BODY_REFUSE_MAX = 2 + BODY_TEXT_MAX };

size_t body_refuse_encode(const char *text, uint8_t out[BODY_REFUSE_MAX]);
bool body_refuse_decode(char out[BODY_TEXT_MAX], const uint8_t *body, size_t len);

struct body_ready {
    uint64_t fingerprint;
    bool has_train; /* all samples of the set are here */
    bool has_test;
    uint32_t samples; /* that a federated node trains on; 0: it is not one */
    bool has_bytes;   /* they are uint8 */

    uint8_t secure_min;       /* its --require-secure; 0: none, and the rest is not sent */
    char site[BODY_NAME_MAX]; /* its name in groups, which outlives a restart */
    const char *group;        /* that its data belongs to (struct federated_group), not checked */
    uint32_t group_len;       /* 0: none yet */
};

size_t body_ready_encode(const struct body_ready *ready, uint8_t out[BODY_MAX]);
bool body_ready_decode(struct body_ready *out, const uint8_t *body, size_t len);

/* `set` of WANT and SAMPLES. */
enum body_which { BODY_TRAIN = 0, BODY_TEST = 1 };

/* ---------- EVALUATED: one result for each of the head's leaves ---------- */

struct body_result {
    double loss;
    uint32_t correct;
};

enum { BODY_RESULT = 12, BODY_RESULTS_MAX = BODY_MAX / BODY_RESULT };

size_t body_evaluated_len(uint32_t count);
void body_evaluated_put(uint8_t *out, uint32_t idx, const struct body_result *result);

/* Is this a body of `count` results? */
bool body_evaluated_ok(uint32_t count, size_t len);
struct body_result body_evaluated_get(const uint8_t *body, uint32_t idx);

#endif
