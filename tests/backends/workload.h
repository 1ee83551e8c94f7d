/* SPDX-License-Identifier: MIT */
#ifndef TESTS_BACKENDS_WORKLOAD_H
#define TESTS_BACKENDS_WORKLOAD_H

/*
 * The list on which back ends are compared.  An entry is a model with its weights, its samples and
 * the work to do, and is a pure function of its options.
 */
#include <nn/internal/device.h>

#include <stdio.h>

enum workload_list {
    LIST_SMALL,    /* random graphs that take an emulator a fraction of a second */
    LIST_LARGE,    /* random graphs that fill the tiles of a GPU */
    LIST_NETWORKS, /* well-known networks in turn, with random data and optimizers */
    LISTS
};

struct workload_options {
    enum workload_list list;
    uint64_t seed;
    uint32_t kinds; /* as in struct graph_options */
    bool may_round;
};

/* Ways to make a step's loss, its gradient alone, or its new weights alone, not finite. */
enum fault { FAULT_NAN_WEIGHTS, FAULT_HUGE_BIAS, FAULT_HUGE_RATE, FAULTS };

enum { WORKLOAD_STEPS_MAX = 48 };

struct workload {
    struct nn_executor_config config; /* points to the members below */
    struct nn_model *model;
    struct nn_dataset *train, *test;
    float *constants;

    /* Each has a float for each parameter, and the state has config.vectors times as many. */
    float *weights, *state;

    struct nn_share share;                    /* for a gradient on its own */
    struct nn_step steps[WORKLOAD_STEPS_MAX]; /* their `results` and `hash` are NULL */
    size_t step_count;
    size_t first_call_steps; /* the others are taken in a second call */
    bool hashes;             /* of the weights after each step */

    enum fault fault;

    uint64_t test_first, test_count;
    float *samples; /* (sample_count, inputs), to predict from */
    size_t sample_count;
};

/* Aborts if memory runs out. */
void workload_open(struct workload *out, const struct workload_options *options);
void workload_close(struct workload *workload);

void workload_print(const struct workload *workload, FILE *out);

/* The number of leaves in so many samples. */
static inline size_t leaves_in(uint64_t samples, uint32_t leaf)
{
    return (size_t)((samples + leaf - 1) / leaf);
}

#endif
