/* SPDX-License-Identifier: MIT */
#ifndef COORDINATOR_FEDERATED_ROUND_H
#define COORDINATOR_FEDERATED_ROUND_H

/* The course of a federated run: which task comes next, and what its sum changes. */

#include <coordinator/federated/aggregation.h>
#include <coordinator/federated/federation.h>
#include <coordinator/federated/sites.h>

struct federation {
    struct federation_config config;
    struct lifecycle life; /* its step counts the rounds done */
    struct roster roster;  /* for nodes.csv */
    struct sites sites;
    uint8_t *setup; /* the body of FED_SETUP */
    size_t setup_len;
    struct federated_setup description; /* decoded from it */
    size_t recorded_groups_len;
    bool has_new_groups; /* in this step, so it is not known yet whether they could be written */
    char *schema;        /* JSON, as it is sent; complete from the first round on */

    size_t parameters;
    float *weights, *optimizer, *best_weights;
    double *sums;        /* of the last task that has any */
    bool has_located;    /* the statistics are there, and the histograms are not */
    bool has_calibrated; /* the targets in data.columns.log have their factors */
    struct scores scores;

    /* A round stands for an epoch on the pooled rows.  Averaging does not add up the sites' steps,
     * and they would drift apart in longer tasks, so it has several parts that each end in a sum.
     * Only whole rounds are evaluated and saved. */
    uint32_t part, parts;
    float *round_start; /* the weights, then the optimizer's state, before part 0 */

    enum federated_task task;
    uint64_t tasks; /* started */
    /* A round without corrections would undo what only some sites have learned.  If a site has
     * none, the round therefore begins with a probe: a training task that leaves the weights. */
    bool is_probe, has_probed;
    uint64_t measurement;       /* the last task that has summed the statistics of batch_norm */
    struct federated_plan plan; /* of the last training task; keeps_correction varies by site */
    struct aggregation aggregation;
    struct {     /* written by the compute thread */
        int err; /* enum secagg_err */
        bool diverged;
        bool has_fitted; /* the schema to the histograms */
        struct nn_notes notes;
        char hash[COMMIT_HASH_TEXT];
        uint8_t run_hash[FEDERATED_DIGEST_LEN]; /* of a run that resumes after the last round */
    } outcome;
    uint32_t aborts;     /* in a row */
    uint32_t reshuffles; /* of this round */
    bool must_evaluate, warned_of_tests;
    bool ignored_evaluation; /* the last one, for early stopping */
    uint64_t clock_ns;       /* when the last task ended */

    struct save save; /* the newest */
    struct save_clock save_clock;
    bool is_saving, has_saved_hash;
    uint8_t saved_hash[FEDERATED_DIGEST_LEN]; /* outcome.run_hash at the newest checkpoint */
    enum exit_code end_code;                  /* EXIT_DONE: the run has not been interrupted */
    char end_text[ACTION_TEXT_MAX];
};

/* The length of federation.sums in a task. */
size_t round_sum_count(const struct federation *fed, enum federated_task task);

bool round_is_evaluated(const struct federation *fed, uint64_t step);

/* Describes the current weights and optimizer state as the start of this round. */
void round_describe_start(const struct federation *fed, uint64_t round,
                          struct federated_settings *settings);

/* Sends FED_SAVED, if this process has begun a checkpoint. */
void round_send_saved(struct federation *fed, const struct member *member);

/* For struct job_type. */
void round_run(void *job, void *task);
void round_on_computed(void *job);
void round_advance(void *job);
void round_interrupt(void *job, enum exit_code code, const char *text);

#endif
