/* SPDX-License-Identifier: MIT */
#ifndef NN_INTERNAL_INFERENCE_H
#define NN_INTERNAL_INFERENCE_H

/*
 * Runs a model whose weights no longer change.  The outputs of a sample do not depend on the other
 * samples, on their number, or on the threads.  This header is not installed.
 */
#include "../parallel.h"

/* A model's weights, packed once.  It is immutable, so threads may share it. */
struct nn_inference;

/* The model, its constants and the weights are borrowed until nn_inference_free.  NN_ENOMEM. */
int nn_inference_open(struct nn_inference **out, const struct nn_model *model,
                      const float *weights);
void nn_inference_free(struct nn_inference *inference);

/* What nn_inference_open allocates. */
size_t nn_inference_bytes(const struct nn_model *model);

/* The activations of one caller.  It serves every nn_inference of its model. */
struct nn_inference_scratch;

/* The model is borrowed, and `threads` is copied.  With NULL the caller works alone.  Every thread
 * must have called nn_thread_init, and needs 1 MiB of stack.  NN_ENOMEM. */
int nn_inference_scratch_open(struct nn_inference_scratch **out, const struct nn_model *model,
                              const struct nn_pool_config *threads);
void nn_inference_scratch_free(struct nn_inference_scratch *scratch);

/* nn_floats, but with any contents, so that pages which stay unused cost no time. */
float *nn_floats_uncleared(size_t count);

/* nn_floats_free, but the pages of the first `count` floats also go back to the system.  malloc
 * would keep them in the arena of the thread that allocated them, where no budget can use them. */
void nn_floats_release(float *floats, size_t count);

/* The most that a scratch for so many threads takes.  SIZE_MAX: there is no memory to find out. */
size_t nn_inference_scratch_bytes(const struct nn_model *model, size_t threads);

/* Takes samples (count, inputs) to outputs (count, outputs), for any count.  The bits are those
 * that nn_outputs gives after nn_infer of two samples.  The first large batch may allocate, and
 * is only slower if that fails. */
void nn_inference_run(const struct nn_inference *inference, struct nn_inference_scratch *scratch,
                      const float *samples, size_t count, float *outputs);

/* What nn_evaluate gives for a batch that has these outputs (count, outputs).  It reads only the
 * batch's answers.  `scratch` is twice as large as the outputs. */
struct nn_result nn_inference_loss(const struct nn_model *model, const struct nn_batch *batch,
                                   const float *outputs, float *scratch);

#endif
