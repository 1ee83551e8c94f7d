/* SPDX-License-Identifier: MIT */
#ifndef CLUSTER_PROTO_FEDERATED_H
#define CLUSTER_PROTO_FEDERATED_H

/* Bodies of the messages of federated training.  Layouts: docs/protocol.md. */

#include <cluster/proto/body.h>
#include <cluster/secagg/secagg.h>

enum {
    FEDERATED_SAMPLES_MIN = 8, /* in a set; sums over fewer are close to the samples */
    FEDERATED_SAMPLES_MAX = 1 << 30,
    FEDERATED_EPOCHS_MAX = 1000, /* in one round */
    FEDERATED_PARTS_MAX = 1024,  /* of a round */
    FEDERATED_SCHEMA_MAX = 16 << 20,
    FEDERATED_CONFIG_MAX = 1 << 20,
    FEDERATED_DIGEST_LEN = 32,
    FEDERATED_SETTINGS_LEN = 31 + BODY_NAME_MAX + 3 * FEDERATED_DIGEST_LEN,
    FEDERATED_SETUP_MAX = FEDERATED_SETTINGS_LEN + 4 + FEDERATED_CONFIG_MAX + FEDERATED_SCHEMA_MAX,
    FEDERATED_GROUP_MAX = SECAGG_CLIENTS_MAX * BODY_NAME_MAX /* bytes of its names, with a NUL */
};

/* `sample_type` of WELCOME.  It is 0 until the first node decides it. */
enum { FEDERATED_BYTES = 1, FEDERATED_FLOATS = 2 };

/* The text of a LEAVE that stops the run. */
#define FEDERATED_NORM_REFUSAL                                                                     \
    "the node's samples differ too much from the other sites' for batch_norm, which would lose "   \
    "accuracy; use layer_norm in model.layers"

/* `type` of FED_TASK. */
enum federated_task { TASK_STATISTICS, TASK_TRAIN, TASK_EVALUATE, TASK_HISTOGRAMS, TASK_CALIBRATE };

struct federated_settings {
    char dataset[BODY_NAME_MAX];
    uint32_t local_epochs;
    uint32_t threshold; /* that secure sums have at least; 0: sums are plain */
    double proximal, validation;
    bool has_targets, impute;
    /* The run began with a release up to 0.10.0.  Its rounds have only one part,
     * and its seed chooses the held-out rows. */
    bool has_old_rules;

    /* Where this coordinator begins: at round 0, or at a checkpoint. */
    uint32_t start_round;
    uint8_t weights_digest[FEDERATED_DIGEST_LEN];
    uint8_t optimizer_digest[FEDERATED_DIGEST_LEN]; /* of the outer optimizer's state */
    uint8_t constants_digest[FEDERATED_DIGEST_LEN]; /* of the body of CONSTANTS, or of nothing */
};

/* FED_SETUP.  The texts are borrowed and not terminated. */
struct federated_setup {
    struct federated_settings settings;
    const char *config; /* from config_describe, for the node's owner */
    size_t config_len;
    const char *schema; /* JSON */
    size_t schema_len;
};

size_t federated_setup_len(const struct federated_setup *setup);
void federated_setup_encode(const struct federated_setup *setup, uint8_t *out);
bool federated_setup_decode(struct federated_setup *out, const uint8_t *body, size_t len);

/* BLAKE2b-256. */
void federated_digest(const void *bytes, size_t len, uint8_t out[FEDERATED_DIGEST_LEN]);

/* What --approve names: a digest of everything in the bodies of WELCOME and FED_SETUP. */
void federated_run_hash(const uint8_t *welcome, size_t welcome_len,
                        const struct federated_setup *setup, uint8_t out[FEDERATED_DIGEST_LEN]);

enum { FEDERATED_HEX_MAX = 2 * FEDERATED_DIGEST_LEN + 1 };

void federated_hex(const uint8_t digest[FEDERATED_DIGEST_LEN], char out[FEDERATED_HEX_MAX]);

/* Sites that are in a secure sum together or not at all: their names in ascending order, separated
 * by single spaces.  Borrowed and not terminated. */
struct federated_group {
    const char *names;
    size_t len;
};

/* Removes the first name, which comes out as "" if it is malformed.  false: there is none. */
bool federated_group_next(struct federated_group *rest, char name[BODY_NAME_MAX]);

/* 0: it is empty or malformed. */
uint32_t federated_group_size(struct federated_group group);
bool federated_group_has(struct federated_group group, const char *name);

/* The start of the body of FED_TASK for training. */
struct federated_plan {
    uint32_t samples_max;  /* of which each site takes the steps; at least the largest site's */
    uint32_t part, parts;  /* of the round, each of which ends in a sum */
    double clip;           /* to which the sum limits each value of a site */
    bool keeps_correction; /* otherwise the site trains without one */
    bool only_measures;    /* the statistics of batch_norm, without any step */
};

enum { FEDERATED_PLAN_LEN = 22 };

void federated_plan_encode(const struct federated_plan *plan, uint8_t out[FEDERATED_PLAN_LEN]);

/* The body may continue. */
bool federated_plan_decode(struct federated_plan *out, const uint8_t *body, size_t len);

/* The rest of the body of FED_TASK, for a secure sum. */
struct federated_cohort {
    uint32_t count;
    const uint8_t *labels;      /* (count): as for secagg_client_set_groups */
    struct federated_group own; /* of the receiver */
};

size_t federated_cohort_len(const struct federated_cohort *cohort);
void federated_cohort_encode(const struct federated_cohort *cohort, uint8_t *out);
bool federated_cohort_decode(struct federated_cohort *out, const uint8_t *body, size_t len);

enum { COUNTER_SAMPLES, COUNTER_CORRECT, COUNTER_DIVERGED, COUNTER_LOSS /* and those after it */ };

/* FED_RESULT: a node's answer to a task.  The sum of several answers has the same form. */
struct federated_result {
    uint64_t counters[SECAGG_COUNTERS];
    float values[];
};

size_t federated_result_len(size_t value_count);

/* A loss that is not finite sets COUNTER_DIVERGED. */
void federated_put_loss(struct federated_result *result, double loss);
double federated_loss(const struct federated_result *result);

/*
 * Statistics have any magnitude, while a secure sum has 32 bits.  Each is therefore sent as signed
 * digits, whose sums are exact both there and in floats.
 */
enum { FEDERATED_DIGITS = 36, FEDERATED_DIGIT_BITS = 12 };

void federated_to_digits(double value, float digits[FEDERATED_DIGITS]);
double federated_from_digits(const float digits[FEDERATED_DIGITS]);

/* The same for all sums of a task.  Histograms have only the digits of whole counts. */
size_t federated_digits_each(enum federated_task task);
void federated_put_sums(enum federated_task task, const double *sums, size_t count, float *values);
void federated_get_sums(enum federated_task task, const float *values, size_t count, double *sums);

#endif
