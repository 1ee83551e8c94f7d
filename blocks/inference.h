/* SPDX-License-Identifier: MIT */
#ifndef BLOCKS_INFERENCE_H
#define BLOCKS_INFERENCE_H

/* Applying a model, which is packed into one span of bytes so that it travels like a matrix. */

#include <blocks/model_memory.h>
#include <cluster/proto/blocks.h>
#include <nn/nn.h>

enum { INFERENCE_BATCH = 64 };

/* Followed by the weights and then the model's JSON. */
struct packed_model {
    uint64_t parameters;
    uint8_t zero[56];
    float weights[];
};

/* The caller fills in the weights, and frees it with free().  NULL: out of memory. */
struct packed_model *packed_model_new(size_t parameters, const char *json, size_t json_len,
                                      size_t *len);

/* The block that applies a model of `model_len` bytes.  The caller sets `m`. */
struct block inference_block(const struct nn_model *model, size_t model_len);

/* The most threads that the work of such a block is worth. */
uint32_t inference_threads_max(const struct block *block);

/* As tile_speedup. */
double inference_speedup(const struct block *block, double threads);

/*
 * A model that is ready to run: its weights in the order of the kernels, and workspaces for the
 * activations of its callers, within a budget that models may share.  All threads of a process
 * share it.
 *
 * It is never looked up by an address or a hash.  Whoever owns the weights also owns it, and frees
 * it before they change.
 */
struct inference;

/* Both borrow their arguments.  NN_ENOMEM; for the second also NN_EINVAL: the bytes are no model.
 */
int inference_open(struct inference **out, const struct nn_model *model, const float *weights,
                   struct model_memory *memory);
int inference_open_packed(struct inference **out, const struct packed_model *packed, size_t len,
                          struct model_memory *memory);
void inference_free(struct inference *inference);

/* The bytes of its own copy of the weights. */
size_t inference_len(const struct inference *inference);

/* The bytes that one caller needs at least. */
size_t inference_workspace_len(const struct inference *inference);

/* outputs (m, n) of samples (m, k).  Any number of threads may call it at once, and may wait
 * for each other's memory.  `helpers` may be NULL, and only one of them may be tuned.  false: out
 * of memory, or the model does not fit the block. */
bool inference_run(struct inference *inference, const struct block *block,
                   struct layer_threads *helpers, const float *samples, float *outputs);

#endif
