/* SPDX-License-Identifier: MIT */
#ifndef TRAIN_WORK_H
#define TRAIN_WORK_H

/* Describes the work of training and its results, in the same terms for every back end. */

#include <cluster/collective/tree.h>
#include <cluster/proto/body.h>
#include <cluster/schedule/schedule.h>
#include <nn/nn.h>

struct leaves_config {
    const struct nn_model *model; /* this and the data are borrowed until closing */
    const struct nn_dataset *train;
    const struct nn_dataset *test;
    struct schedule schedule;
    struct nn_normalize normalize;
    struct body_augment augment;
    struct nn_optim optim; /* of local steps, when the schedule goes in rounds */
    uint64_t seed;
    uint32_t threads;
    bool tunes_threads; /* steps use fewer threads if that is faster */
};

/* Tells a device that its copy of some vectors is still current.  Their owner keeps it beside them,
 * and zeroes it whenever anything but the device changes them. */
struct copy_tag {
    uint64_t id; /* 0: there is no copy */
};

/* Some of one batch: the pieces `span` of its tree, at least one. */
struct leaves_work {
    const float *weights;
    struct copy_tag *tag; /* of the weights; NULL: they have none */
    uint64_t step;        /* of the run; in rounds the worker's own */
    uint32_t epoch;
    struct slice batch;
    struct span span;
    bool overlap;   /* pause backward passes between buckets */
    bool synthetic; /* compute on invented values instead of samples */
};

/* The samples of some pieces of a batch. */
struct slice leaves_slice(const struct schedule *schedule, struct slice batch, struct span span);

struct leaves_sum {
    double loss;      /* summed in tree order */
    uint64_t samples; /* of the subtree */
    uint64_t correct; /* predicted right, before the step */
    bool finite;      /* loss and gradient of every leaf are, all along */
    uint64_t bad;     /* !finite: the first leaf, or virtual worker, whose are not, and above its 32
                       * bits     the layer to blame, counted from 1; 0: none */
};

/* left += right, which comes after it in the tree. */
void leaves_sum_add(struct leaves_sum *left, const struct leaves_sum *right);

/* Adds the sum of a whole batch to that of a virtual worker.  Of `bad`, it takes only the layer. */
void leaves_sum_add_batch(struct leaves_sum *worker, struct leaves_sum batch);

/* Adds the results of the leaves of a subtree.  `results` starts with leaf 0. */
struct leaves_sum leaves_sum_results(const struct nn_result *results, struct span span);

/* Some test leaves. */
struct test_work {
    const float *weights;
    struct copy_tag *tag; /* as in struct leaves_work */
    struct span span;
    struct nn_result *results; /* gets one for each leaf of the span */
    float *outputs;            /* (all test samples, outputs) gets those of the span; may be NULL */
};

/* Their samples. */
struct slice test_work_slice(const struct leaves_config *config, const struct test_work *work);

#endif
