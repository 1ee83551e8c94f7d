/* SPDX-License-Identifier: MIT */
#ifndef NN_TUNING_H
#define NN_TUNING_H

/*
 * Training a model with frozen layers or class weights.
 *
 * The vector of a *tuned* model holds only what it trains: its parameters, tensors, gradient and
 * optimizer state all lack the frozen layers.  Their values, followed by the class weights, are the
 * model's *constants*.  A frozen batch norm uses its running statistics, and the backward pass ends
 * at the first trained layer.
 *
 * Files of weights hold the *whole* model: for a tuned one, nn_safetensors_write adds the frozen
 * tensors and nn_safetensors_read leaves them out.
 */

#include <nn/nn.h>

#ifdef __cplusplus
extern "C" {
#endif

/* Zeroed, it changes nothing. */
struct nn_tuning {
    uint8_t frozen[NN_LAYERS_MAX / 8]; /* bit i % 8 of byte i / 8: layer i */
    /* The loss of a sample is multiplied by its class's weight.  Targets count as classes only
     * if the model has one output and the loss NN_BCE. */
    bool weighs_classes;
};

/* Marks the layers whose tensors are called NAME.*: a layer, a block or, for a layer without a
 * name, its position.  Returns how many there are. */
uint32_t nn_tuning_freeze(struct nn_tuning *tuning, const struct nn_model *model, const char *name);

bool nn_tuning_is_frozen(const struct nn_tuning *tuning, uint32_t layer);

/* Replaces *model with a tuned model that owns it, unless the tuning changes nothing.  NN_EINVAL:
 * no layer is left to train. */
int nn_model_tune(struct nn_model **model, const struct nn_tuning *tuning, struct nn_error *error);

/* Returns the model before tuning, or the same model if it is not tuned. */
const struct nn_model *nn_model_whole(const struct nn_model *model);

/* The position of the last layer that has weights. */
uint32_t nn_model_head(const struct nn_model *model);

/* Returns the number of classes: that of the outputs, or 2 for one output with the loss NN_BCE. */
size_t nn_model_classes(const struct nn_model *model);

/* Floats in all constants, and in their frozen tensors alone. */
size_t nn_model_constants(const struct nn_model *model);
size_t nn_model_frozen(const struct nn_model *model);

/* A tuned model cannot run before this call.  They are borrowed until the next one. */
void nn_model_use_constants(struct nn_model *model, const float *constants);

/* Between a vector of the whole model, and the weights and constants of this one.  Either output of
 * nn_model_split may be NULL; the class weights stay as they are. */
void nn_model_split(const struct nn_model *model, const float *whole, float *weights,
                    float *constants);
void nn_model_join(const struct nn_model *model, const float *weights, float *whole);

/* nn_safetensors_read of all layers before the head of a whole model.  The head's part of the
 * vector stays as it is, and the file may have a different head or none. */
int nn_safetensors_read_body(const char *path, const struct nn_model *model, float *vector,
                             struct nn_error *error);

#ifdef __cplusplus
}
#endif
#endif
