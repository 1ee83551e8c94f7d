/* SPDX-License-Identifier: MIT */
#ifndef TRAIN_REPLICA_H
#define TRAIN_REPLICA_H

/*
 * One node's copy of the training state, and all arithmetic of training: the gradient of a share of
 * the leaves, optimizer steps, and evaluation.  It knows no network, and its callers do not know
 * whether the CPU or a device computes, because the bits are the same.
 *
 * DESIGN: the true state is always in the host's memory, and a device works on copies.  Whatever a
 * device does not finish, the CPU repeats, so no call fails because of a device.
 *
 * One thread calls at a time.  Other threads may read and write the buckets that replica_compute
 * has finished while it works on later ones.
 */

#include <cluster/util/budget.h>
#include <train/buckets.h>
#include <train/device_choice.h>
#include <train/device_report.h>
#include <train/rounds.h>

enum replica_purpose {
    REPLICA_HAS_STATE,
    /* These two have no state, and serve only the functions on the caller's vectors. */
    REPLICA_ONLY_TRAINS_ROUNDS, /* and evaluates */
    REPLICA_ONLY_EVALUATES
};

struct replica_config {
    enum replica_purpose purpose;
    struct leaves_config leaves;
    struct nn_optim update; /* applied to the sum of a step; in rounds, the outer optimizer */
    bool keeps_best;        /* the state has a vector for the best weights */
    struct device_choice device;
    const _Atomic bool *is_stopping; /* once set, a named device stops opening; may be NULL */
    bool
        was_device_proved; /* earlier in this run, so failing to open it is a loss, not a refusal */
};

/* The threads that are wanted, and the memory of each.  It does not need the data yet. */
struct demand replica_demand(const struct leaves_config *config, uint64_t test_samples);

struct replica; /* opaque */

/* The state starts as zeros.  Negative nn_err, with one line in `error`. */
int replica_open(struct replica **out, const struct replica_config *config, struct nn_error *error);
void replica_free(struct replica *replica);

const struct leaves_config *replica_settings(const struct replica *replica);

/* How the last step was computed. */
struct replica_pace {
    uint32_t threads; /* that the CPU has chosen for its steps */
    bool is_trial;    /* that step tried a different number, and says nothing about later ones */
};

struct replica_pace replica_pace(const struct replica *replica);

/* ---------- the device ---------- */

/* Call it before any work, once the model has its constants.  It opens a named device and proves
 * its bits, unless an earlier call has.  A negative nn_err refuses the work, with one line in
 * `error`.  `auto` decides later, by itself. */
int replica_open_device(struct replica *replica, struct nn_error *error);

/* Call it after rehearsals.  If the job is long, `auto` then starts to open its device without
 * waiting for real steps, which a node on standby never gets. */
void replica_consider_device(struct replica *replica);

/* Continues on the CPU.  Call it before the model's constants are freed. */
void replica_close_device(struct replica *replica);

/* Any thread may call this at any time. */
struct device_report replica_report(const struct replica *replica);

/* The next line to show, borrowed until replica_free; NULL: there is none.  One thread may call
 * this while a different one computes. */
const struct device_notice *replica_next_notice(struct replica *replica);

/* ---------- the state ---------- */

/* Sets the weights to the initial ones for the seed. */
void replica_init_weights(struct replica *replica);

/* These copy a range of the state.  That is the weights, the optimizer's vectors, then the best
 * weights if kept, without gaps.  The caller's floats need not be aligned. */
void replica_fetch(const struct replica *replica, struct vector_range range, void *to);
void replica_store(struct replica *replica, struct vector_range range, const void *from);

/* Copies the weights to the best weights. */
void replica_keep_best(struct replica *replica);

/* Of the weights. */
uint64_t replica_hash(const struct replica *replica);

/* ---------- steps on the state ---------- */

/* The buckets cover the vector once, in the order in which the backward pass finishes them.  They
 * depend on the model and the strategy alone, so all nodes agree.  Returns their number. */
uint32_t replica_buckets(const struct replica *replica, struct vector_range out[BUCKETS_MAX]);

/* The vector for one subtree of the share, counted in the order of tree_parts.  That of part 0
 * always exists; the others once replica_compute has needed them. */
float *replica_gradient(const struct replica *replica, size_t part);

struct replica_work {
    uint64_t step;
    struct span share; /* leaves, or the virtual workers of a round; may be empty */
    bool overlap;      /* finish buckets early; otherwise take the order that is fastest overall */
    uint64_t *hash;    /* not NULL: bucket 0 also hashes the weights, on a thread of its own */
};

/* Finishes one bucket of every subtree of the share.  Call it for bucket 0, 1, ... in order; bucket
 * 0 abandons an unfinished step.  The last call fills `sums`, one for each subtree.  Every sample
 * must be held.  NN_ENOMEM, from bucket 0 only. */
int replica_compute(struct replica *replica, const struct replica_work *work, uint32_t bucket,
                    struct leaves_sum sums[TREE_PARTS_MAX]);

/* Applies the optimizer to the step's total, which is in the gradient of part 0 and is destroyed.
 * false: the new weights were not finite.  The weights, but not the optimizer's state, are then as
 * before, and `bad` names the first such tensor. */
bool replica_apply(struct replica *replica, uint64_t step, char bad[NN_NAME_MAX]);

/* How many steps replica_train should be given at most, so that it returns within a fraction of a
 * second.  0: steps are fastest one by one. */
uint32_t replica_steps_at_once(const struct replica *replica);

struct replica_step {
    double loss;   /* summed over the batch */
    uint64_t hash; /* of the weights after it */
};

/* Takes whole steps from `first` on, for a node without peers, and returns their number.  If that
 * is below `count`, take the next step with replica_compute and replica_apply, which explain a step
 * that is not finite.  Every sample must be held.  Abandons an unfinished step. */
uint32_t replica_train(struct replica *replica, uint64_t first, uint32_t count,
                       struct replica_step *results);

/* Test leaves span.first ...: one result each.  Abandons an unfinished step. */
void replica_evaluate(struct replica *replica, struct span span, struct nn_result *results);

/* Computes synthetic leaves for the caller to time, and returns how many for each chosen thread.
 * The CPU takes one each, but at most a batch.  A device takes the whole batch, because one leaf
 * does not fill it.  Needs no samples, leaves the state alone, overwrites the gradient and abandons
 * an unfinished step. */
uint32_t replica_rehearse(struct replica *replica);

/* ---------- work on the caller's vectors, which abandons an unfinished step ---------- */

/* The gradient of all of work.batch.  Adds to `sum` as leaves_sum_add_batch does.  NN_ENOMEM. */
int replica_batch_gradient(struct replica *replica, struct leaves_work work, float *grad,
                           struct leaves_sum *sum);

/* As nn_optim_try, but it computes update.clip itself. */
bool replica_update(struct replica *replica, const struct nn_optim *optim, struct nn_update update);

/* As local_steps_run and rounds_sum. */
int replica_local_steps(struct replica *replica, struct local_steps *steps, uint64_t samples);
void replica_sum_rounds(struct replica *replica, const struct rounds_work *work, float *ways,
                        struct leaves_sum *sum);

void replica_test(struct replica *replica, const struct test_work *work);

#endif
