/* SPDX-License-Identifier: MIT */
#ifndef NN_SRC_INFERENCE_BATCHES_H
#define NN_SRC_INFERENCE_BATCHES_H

/*
 * Whole batches of a small model, by nn_infer.  With the samples side by side, every layer fills
 * its vectors however few channels it has, and convolutions skip their padding, which is much of a
 * small image.
 *
 * Skipping a product with 0 changes at most the sign of a zero, provided that the weight is finite.
 * No layer turns that into any other difference, so only an output that is zero is in doubt.
 */
#include "../../model/model.h"
#include "../ops/split.h"

enum { BATCH_UNIT = 32, BATCH_MAX = 64 }; /* samples */

struct infer_batches {
    const struct nn_model *model;
    struct nn_scratch *scratch; /* NULL until the first batch */
    struct nn_pool *pool;
    float *x;    /* (inputs, count) */
    size_t unit; /* it is faster for multiples of this many samples */
    bool has_padding;
    bool is_suited;
};

void infer_batches_init(struct infer_batches *batches, const struct nn_model *model);

/* The most that infer_batches_prepare allocates. */
size_t infer_batches_bytes(const struct infer_batches *batches, size_t threads);

/* Takes the memory at the first call, which a caller with few samples never makes.  `threads` may
 * be NULL.  false: the model is not suited, or there is no memory. */
bool infer_batches_prepare(struct infer_batches *batches, const struct nn_pool_config *threads);
void infer_batches_close(struct infer_batches *batches);

/* Are all weights finite that can meet padding? */
bool infer_batches_allow(const struct nn_model *model, const float *weights);

/* As nn_inference_run, for a multiple of the unit up to BATCH_MAX. */
void infer_batches_run(const struct infer_batches *batches, const float *weights,
                       const float *samples, size_t count, float *outputs);

/* Could these outputs of one sample be different if the padding had been multiplied? */
bool infer_batches_doubt(const struct infer_batches *batches, const float *outputs);

#endif
