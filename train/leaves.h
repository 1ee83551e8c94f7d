/* SPDX-License-Identifier: MIT */
#ifndef TRAIN_LEAVES_H
#define TRAIN_LEAVES_H

/*
 * Computes leaves: the gradient sum of one subtree, and the evaluation of test leaves.  Threads
 * take whole leaves; sums are added in tree order as siblings become complete, so the bits depend
 * neither on the number of threads nor on who is faster.
 *
 * One caller at a time.  Nothing is allocated after leaves_open.
 */

#include <cluster/proto/body.h>
#include <cluster/schedule/schedule.h>
#include <cluster/schedule/tree.h>
#include <nn/nn.h>

struct leaves_config {
    const struct nn_model *model; /* this and the data are borrowed until leaves_free */
    const struct nn_dataset *train;
    const struct nn_dataset *test;
    struct schedule schedule;
    struct nn_normalize normalize;
    struct body_augment augment;
    struct nn_optim optim; /* of local steps, when the schedule goes in rounds */
    uint64_t seed;
    uint32_t threads;
};

struct leaves; /* opaque */

/* Negative nn_err; `error` says what was asked for. */
int leaves_open(struct leaves **out, const struct leaves_config *config, struct nn_error *error);
void leaves_free(struct leaves *leaves);

struct leaves_sum {
    double loss;      /* summed in tree order */
    uint64_t samples; /* of the subtree */
    uint64_t correct; /* predicted right, before the step */
    bool finite;      /* loss and gradient of every leaf are, all along */
    uint64_t bad;     /* !finite: the first leaf, or virtual worker, whose are not, and above its 32
                       * bits     the layer to blame, counted from 1; 0: none */
};

const struct leaves_config *leaves_config(const struct leaves *leaves);

/* The forward pass of one synthetic leaf on each thread. */
void leaves_rehearse(struct leaves *leaves, const float *weights);

/* Some of one batch: the pieces `span` of its tree. */
struct leaves_work {
    const float *weights;
    uint64_t step; /* of the run; in rounds the worker's own */
    uint32_t epoch;
    struct slice batch;
    struct span span;
};

/* The gradient sum of these pieces. */
void leaves_batch(struct leaves *leaves, const struct leaves_work *work, float *grad,
                  struct leaves_sum *sum);

/* nn_optim_apply, shared by all threads. */
struct leaves_update {
    const struct nn_optim *optim;
    uint64_t step, samples;
    float *weights;
    const float *grad_sum;
    float *state;
};

void leaves_apply(struct leaves *leaves, const struct leaves_update *update);

/* From now on leaves_evaluate leaves here what the model gives: (test samples, outputs). */
void leaves_keep_outputs(struct leaves *leaves, float *outputs);

/* Test leaves span.first ...: one result each. */
void leaves_evaluate(struct leaves *leaves, const float *weights, struct span span,
                     struct nn_result *results);

#endif
