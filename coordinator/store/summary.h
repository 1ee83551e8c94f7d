/* SPDX-License-Identifier: MIT */
#ifndef COORDINATOR_STORE_SUMMARY_H
#define COORDINATOR_STORE_SUMMARY_H

/* summary.json, which is also the last line of --json. */

#include <cluster/util/json_writer.h>
#include <coordinator/store/checkpoint_state.h>

/* The saved model beside a constant prediction, on the test samples. */
struct summary_baseline {
    bool is_beaten; /* by more than the sampling error */
    double accuracy;
    double test_balanced_accuracy; /* NAN: the classes have no weights */
    bool knows_never_predicted;
    uint64_t never_predicted;                  /* classes, of those in the test set */
    double test_r2, test_rmse, test_mae, rmse; /* regression, in the targets' units */
};

struct summary {
    const char *outcome; /* "done", "stopped", ... */
    uint64_t steps;
    struct checkpoint_figures figures; /* with a stop_metric, `eval` is the best evaluation */
    bool has_accuracy;
    double test_accuracy;
    const char *stop_metric; /* by which the weights are the best; NULL: they are the last */
    bool stopped_early;
    const char *strategy;
    uint32_t workers, sync_every; /* of its rounds; workers 0: none */
    double samples_per_s, seconds;
    uint32_t nodes;
    const struct summary_baseline *baseline; /* NULL: none */
    char hash[COMMIT_HASH_TEXT];
    char trained_hash[COMMIT_HASH_TEXT]; /* without the frozen layers; "": there are none */
    const char *checkpoint; /* its path, where the run can be taken up again; NULL: none */
};

/* Between json_write_begin and json_write_end. */
void summary_write(struct json_writer *json, const struct summary *summary);

/* What other commands need of a run's summary.json.  false: it is missing or malformed. */
struct saved_summary {
    bool is_done;
    uint64_t steps;
    uint64_t hash, hash_steps; /* of the saved weights; the steps that had been done by then */
    uint64_t trained_hash;     /* of those that are not frozen, as in run.jsonl */
};

bool summary_read(const char *dir, struct saved_summary *out);

/* Whether summary.json and run.jsonl agree that the run is done, after `steps`. */
bool run_is_finished(const char *dir, uint64_t *steps);

#endif
