/* SPDX-License-Identifier: MIT */
#ifndef TESTS_NN_NETS_H
#define TESTS_NN_NETS_H

/*
 * Small networks drawn at random: odd shapes, every kind of layer, branches that part and join.
 */
#include "nn/nn.h"

#include <stdio.h>

enum { NETS_LAYERS_MAX = 24 };

struct net {
    struct nn_description description;
    struct nn_layer layers[NETS_LAYERS_MAX];
    char names[NETS_LAYERS_MAX][8];
};

/* A pure function of the seed.  The description points into the net. */
void net_draw(struct net *net, uint64_t seed);

/* Likewise, with fast math and convolutions that are wide enough to use it. */
void net_draw_fast(struct net *net, uint64_t seed);

/* Likewise, mostly of adds and concats, on images whose channels fill whole cache lines. */
void net_draw_joins(struct net *net, uint64_t seed);

/* As nn_model_open reads it, in one line. */
void net_print(const struct nn_description *description, FILE *out);

/* A float from -1 to 1: a pure function. */
float net_value(uint64_t seed, uint64_t idx);

/* Weights from -0.8 to 0.8, variances above 0. */
void net_weights(const struct nn_model *model, uint64_t seed, float *weights);

#endif
