/* SPDX-License-Identifier: MIT */
#ifndef COORDINATOR_FEDERATED_FEDERATION_H
#define COORDINATOR_FEDERATED_FEDERATION_H

/*
 * Federated training as a job of the lifecycle.  The nodes hold the data and the coordinator holds
 * the weights.  It asks for one sum at a time: first the statistics for preprocessing, then in each
 * round the weight deltas and the test results, and last what calibrates the targets that have a
 * logarithm.  No clock, socket, file or thread.
 */

#include <cluster/proto/federated.h>
#include <coordinator/train/coord.h>
#include <nn/internal/site_data.h>

/* The number of test samples changes with the nodes, so scores count correct ones per billion. */
enum { FEDERATION_SCORE_SAMPLES = 1000000000 };

struct federation_config {
    /* Without data sets.  A step of its schedule is a round, and `optim` is the outer optimizer. */
    struct coord_config run;
    struct federated_settings settings; /* the job adds where it starts */
    const char *description;            /* from config_describe; copied */
    const float *constants;             /* of the model; read only while opening */
    const char *groups;                 /* an earlier federation_groups, or NULL; copied */
    struct nn_schema *schema;           /* borrowed; the job completes it */
    bool has_statistics;                /* the schema is complete already */
    bool has_element; /* it says whether samples are bytes; otherwise the first node does */
    /* Decides from the statistics whether the schema keeps standardizing.  NULL: it is settled. */
    bool (*needs_standardizing)(const struct nn_value_sizes *sizes, const struct nn_model *model);
    double fraction;
    bool needs_all_sites; /* in each round, so it admits only those that fit one sum */
    float clip;
    uint32_t eval_every;
    uint64_t deadline_ns;
};

struct federation; /* opaque */

/* NN_ENOMEM, or NN_EFORMAT if the groups are malformed. */
int federation_open(struct federation **out, const struct federation_config *config);
void federation_free(struct federation *fed);

/* As in coord.h. */
struct lifecycle *federation_lifecycle(struct federation *fed);
const struct roster *federation_roster(const struct federation *fed);
const float *federation_weights(const struct federation *fed);
uint64_t federation_steps(const struct federation *fed);

/* The complete schema as JSON, from the first round on. */
const char *federation_schema(const struct federation *fed);

/* As groups_smallest. */
uint32_t federation_smallest_group(const struct federation *fed);

/* After RECORD_GROUPS: the text that a resumed run needs. */
const char *federation_groups(const struct federation *fed);

#endif
