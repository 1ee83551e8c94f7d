/* SPDX-License-Identifier: MIT */
#ifndef BLOCKS_INFERENCE_H
#define BLOCKS_INFERENCE_H

/* Applying a model that is packed into one span of bytes, so that it travels like a matrix. */

#include <cluster/proto/blocks.h>
#include <nn/nn.h>

enum { INFERENCE_BATCH = 64, INFERENCE_MODELS = 16 };

/* Followed by the weights and then the model's JSON. */
struct packed_model {
    uint64_t parameters;
    uint8_t zero[56];
    float weights[];
};

/* The caller fills in the weights, and frees it with free().  NULL: out of memory. */
struct packed_model *packed_model_new(size_t parameters, const char *json, size_t json_len,
                                      size_t *len);

/* One thread's working memory for the models that it has used last.  It starts zeroed. */
struct inference {
    struct prepared_model {
        uint64_t hash; /* of the JSON */
        struct nn_model *model;
        struct nn_scratch *scratch;
        float *x;
    } models[INFERENCE_MODELS];
    size_t replaced;
};

void inference_close(struct inference *inference);

/* outputs (m, n) of samples (m, k).  false: out of memory, or the model does not fit the block. */
bool inference_run(struct inference *inference, const struct block *block,
                   const struct packed_model *packed, const float *samples, float *outputs);

#endif
