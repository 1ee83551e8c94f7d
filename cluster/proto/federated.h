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
    FEDERATED_SCHEMA_MAX = 16 << 20,
    FEDERATED_SETTINGS_LEN = 26 + BODY_NAME_MAX
};

/* `step` of WELCOME: the type of the run's samples, or 0 until the first node decides it. */
enum { FEDERATED_BYTES = 1, FEDERATED_FLOATS = 2 };

/* `first` of FED_TASK. */
enum federated_task { TASK_STATISTICS, TASK_TRAIN, TASK_EVALUATE };

/* The start of FED_SETUP; the schema's JSON follows. */
struct federated_settings {
    char dataset[BODY_NAME_MAX];
    uint32_t local_epochs;
    uint32_t threshold; /* that secure sums have at least; 0: sums are plain */
    double proximal, validation;
    bool has_targets, impute;
};

void federated_settings_encode(const struct federated_settings *settings,
                               uint8_t out[FEDERATED_SETTINGS_LEN]);
bool federated_settings_decode(struct federated_settings *out, const uint8_t *body, size_t len);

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

#endif
