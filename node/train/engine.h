/* SPDX-License-Identifier: MIT */
#ifndef NODE_TRAIN_ENGINE_H
#define NODE_TRAIN_ENGINE_H

/*
 * What a training run needs on a node: model, samples and the replicated state.  It outlives the
 * connection, so a node that rejoins the same run, or a resumed one, still has its state.
 */

#include <cluster/proto/training.h>
#include <node/config.h>
#include <node/train/supply.h>
#include <train/exchange/exchange.h>

struct engine {
    const struct node_config *config; /* set once */

    uint64_t run_id, welcome_hash;
    struct body_welcome welcome; /* its model text is valid only during engine_prepare */
    struct nn_model *model;
    struct schedule schedule;
    struct nn_dataset *train, *test; /* borrowed from the store; test may be NULL */
    struct supply supplies[2];       /* by enum body_which */
    struct replica *replica;
    size_t parameters, state_floats;
    uint64_t fingerprint;
    struct budget budget;

    bool has_state;
    bool diverged;   /* a step that was not finite has changed the optimizer's state */
    uint64_t step;   /* steps applied */
    uint64_t loaded; /* of these, not computed here */
    struct scores scores;
    struct worker_set workers; /* that this node last computed or was sent */
    struct step_report history[TRAINING_RUN_MAX + 1];
};

/* Builds everything from WELCOME, or keeps what is there.  Slow: for the compute thread.  Negative
 * nn_err, with one line in `error`. */
int engine_prepare(struct engine *engine, const struct message *head, const uint8_t *body,
                   struct nn_error *error);
void engine_close(struct engine *engine);

/* Builds `model` from `welcome`.  It cannot run until it has been given its constants. */
int engine_open_model(struct engine *engine, struct nn_error *error);

/* The part of preparing that needs only `welcome`, `schedule` and `model`: checks that they fit
 * each other and this machine, and sets `parameters`, `budget` and `fingerprint`. */
int engine_check(struct engine *engine, struct nn_error *error);

struct leaves_config engine_leaves_config(const struct engine *engine);

/* Declares that the state is that after `step` steps. */
void engine_set_state(struct engine *engine, uint64_t step, uint64_t hash,
                      const struct scores *scores);

/* Of each of so many workers, which must not be 0. */
struct worker_layout engine_worker_layout(const struct engine *engine, uint32_t workers);

/* Replaces its workers by these of `workers`, as zeros.  false: they do not exist, have no state,
 * or do not fit in memory. */
bool engine_open_workers(struct engine *engine, struct span span, uint64_t workers);
void engine_drop_workers(struct engine *engine);

/* Whether it has the state after so many steps. */
bool engine_holds(const struct engine *engine, uint64_t step);

/* Call before the weights change: keeps them if they are the best so far. */
void engine_keep_best(const struct engine *engine);

/* Tells the node's log and the coordinator that a named device is about to be opened. */
void engine_note_opening(const struct engine *engine, struct uplink *uplink);

/* Tells both that a device has been taken into use or given up, and passes its use to the meter.
 * Call it after every job. */
void engine_note_device(const struct engine *engine, struct uplink *uplink);

/* Those of the device in use, for the planner. */
struct card_costs engine_card_costs(const struct engine *engine);

/* Sends the results of the steps from `first` on, which it must still remember. */
void engine_send_reports(struct engine *engine, struct uplink *uplink, uint64_t first);

/* The history entry of the step that brought the count to `steps`, and whether it is still valid.
 */
struct step_report *engine_report(struct engine *engine, uint64_t steps);
bool engine_remembers(const struct engine *engine, uint64_t steps);

#endif
