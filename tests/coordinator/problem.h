/* SPDX-License-Identifier: MIT */
#ifndef TESTS_COORDINATOR_PROBLEM_H
#define TESTS_COORDINATOR_PROBLEM_H

/* A small network on generated samples. */

#include <cluster/proto/body.h>
#include <cluster/schedule/schedule.h>

#include <nn/nn.h>

enum { NODE_INPUTS = 12 };

struct problem_config {
    uint64_t samples, test_samples;
    uint32_t batch, leaf, epochs;
    uint32_t hidden; /* units of the middle layer */
    double lr;
};

struct problem {
    struct nn_model *model;
    struct nn_dataset *train, *test;
    struct schedule schedule;
    struct nn_normalize normalize;
    struct nn_optim optim;
    uint8_t welcome[BODY_MAX];
    size_t welcome_len;
    uint64_t fingerprint;
};

/* Everybody who makes the set of this seed makes the same. */
struct nn_dataset *problem_set(uint64_t count, uint64_t seed);

void problem_open(struct problem *problem, const struct problem_config *config);

/* Frees the problem itself, too. */
void problem_close(struct problem *problem);

#endif
