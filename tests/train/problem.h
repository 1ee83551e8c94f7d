/* SPDX-License-Identifier: MIT */
#ifndef TESTS_TRAIN_PROBLEM_H
#define TESTS_TRAIN_PROBLEM_H

/* A model with random samples, and replicas that train it. */

#include <train/replica.h>

enum { PROBLEM_INPUTS = 12, PROBLEM_SEED = 7 };

struct problem {
    struct nn_model *model;
    struct nn_dataset *train;
    struct schedule schedule;
    struct nn_normalize normalize;
    struct nn_optim local, update;
    bool tunes_threads;
};

/* description NULL: a small MLP with PROBLEM_INPUTS inputs. */
struct problem *problem_open(const struct nn_description *description,
                             const struct schedule *schedule);
void problem_close(struct problem *problem);

struct replica_config problem_config(const struct problem *problem, uint32_t threads);

/* Starts with the model's initial weights. */
struct replica *problem_replica(const struct problem *problem, uint32_t threads);

/* The sum of one subtree at these weights, for a model of one bucket. */
void problem_gradient(struct replica *replica, const float *weights, uint64_t step,
                      struct span span, float *grad, struct leaves_sum *sum);

#endif
