/* SPDX-License-Identifier: MIT */
#ifndef NN_INTERNAL_GROUP_H
#define NN_INTERNAL_GROUP_H

/*
 * nn_forward and nn_backward for a group of leaves at once, with the same bits.  The leaves go
 * through each large dense layer together, so its weights are fetched once, and zeros are skipped.
 */
#include "../parallel.h"

struct nn_group; /* the activations of its leaves */

/* Is the model a chain of dense layers, activations, norms and dropout that a group computes faster
 * than single leaves of this size?  The other functions need that. */
bool nn_group_suits(const struct nn_model *model, size_t samples_max);

size_t nn_group_leaf_bytes(const struct nn_model *model, size_t samples_max);

/* It has no memory for leaves yet.  The model and the pool, which may be NULL, are borrowed. */
int nn_group_open(struct nn_group **out, const struct nn_model *model, size_t samples_max,
                  const struct nn_pool *pool);
void nn_group_free(struct nn_group *group);

/* Takes and keeps the memory for so many leaves.  Abandons an unfinished pass.  NN_ENOMEM. */
int nn_group_reserve(struct nn_group *group, size_t leaves);

/* Starts a pass.  Each leaf has a packed gradient for samples_max.  These and the weights are
 * borrowed until the backward pass ends. */
void nn_group_begin(struct nn_group *group, const float *weights, struct nn_packed *const *packed,
                    size_t leaves);

/* Gives a leaf a batch that nn_forward accepts, and whose arrays are borrowed likewise.  It reads
 * the samples while they are in the cache, so threads may load different leaves at once. */
void nn_group_load(struct nn_group *group, size_t leaf, const struct nn_batch *batch);

/* The rest of the forward pass, once every leaf is loaded. */
void nn_group_forward(struct nn_group *group);

/* As nn_backward, with a result for each leaf. */
void nn_group_backward(struct nn_group *group, size_t first, struct nn_result *results);

#endif
