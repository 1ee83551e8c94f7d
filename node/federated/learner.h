/* SPDX-License-Identifier: MIT */
#ifndef NODE_FEDERATED_LEARNER_H
#define NODE_FEDERATED_LEARNER_H

/*
 * A federated node's private samples and the arithmetic on them, for the compute thread.  Of what
 * it holds, only `ready`, `result` and `refusal` may be sent to the coordinator.
 */

#include <cluster/proto/federated.h>
#include <cluster/runtime/pieces.h>
#include <nn/internal/site_data.h>
#include <node/federated/ledger.h>
#include <node/federated/local_round.h>
#include <node/train/engine.h>

struct learner {
    struct federated_settings settings;
    const char *config; /* for the node's owner; borrowed from FED_SETUP */
    size_t config_len;
    char hash[FEDERATED_HEX_MAX]; /* of the run; "": its description is malformed */
    const char *approval;         /* the approved hash that covers it; NULL: none */
    bool starts_from_seed;
    struct offer *offer;
    struct ledger ledger; /* unused without a state directory, or with --require-secure 1 */

    struct engine engine;     /* its replica has no state, and is NULL before learner_preprocess */
    struct nn_schema *schema; /* of FED_SETUP, and from learner_preprocess on the fitted one */
    struct nn_source sources[2]; /* by enum body_which */
    struct config_csv csv;       /* how the offered tables are read */
    struct nn_data_options options;
    struct nn_data train, test;
    struct nn_site_identity identities[2]; /* by enum body_which, for the ledger */
    struct nn_result *leaf_results;
    double *sums;
    float *weights;
    struct local_round local; /* opened by learner_preprocess */
    bool has_norm_shift;      /* it declines to train */

    struct body_ready ready;
    struct federated_result *result;
    struct nn_notes notes;
    struct nn_error error;   /* for the node's owner: may quote paths and cells */
    struct nn_error refusal; /* the same failure in the coordinator's own terms */
};

/* Checks WELCOME and FED_SETUP against the owner's rules, without reading the offered files.  The
 * config is borrowed until learner_close.  Close it after a failure too. */
int learner_open(struct learner *learner, const struct node_config *config,
                 const struct message *welcome, const uint8_t *body, const struct pieces *setup);

/* Reads the offered files, once the run is approved. */
int learner_read(struct learner *learner);

/* Refuses a named device that fails its proof.  The model must have its constants. */
int learner_check_device(struct learner *learner);
void learner_close(struct learner *learner);

size_t learner_value_count(const struct learner *learner, enum federated_task task);

/* Whether these are the frozen tensors and class weights that the run's hash covers. */
int learner_check_constants(struct learner *learner, const struct pieces *constants);

/* Whether `weights` may be those after this many rounds. */
int learner_check_weights(struct learner *learner, uint64_t rounds);

/* Whether --require-secure allows a sum in this group, which may be "" for none. */
int learner_check_group(struct learner *learner, const char *group);

/* Before a result leaves in that group: makes it the only one for this data, and records the rows.
 */
int learner_keep_group(struct learner *learner, const char *group);

/* Each task fills `result`.  These two must come before learner_preprocess. */
int learner_measure(struct learner *learner);
int learner_count(struct learner *learner, const char *schema, size_t len);

/* Imputes and standardizes with the statistics of all nodes.  Once, before the other tasks. */
int learner_preprocess(struct learner *learner, const char *schema, size_t len);

int learner_train(struct learner *learner, const struct message *task,
                  const struct federated_plan *plan, const atomic_bool *cancelled);

/* Takes the second half of the sum of that task, divided by the samples. */
void learner_take_mean(struct learner *learner, const struct message *task,
                       const struct federated_plan *plan, const float *mean);

void learner_evaluate(struct learner *learner);
int learner_calibrate(struct learner *learner);

#endif
