/* SPDX-License-Identifier: MIT */
#ifndef NN_SRC_MODEL_H
#define NN_SRC_MODEL_H

/*
 * A model: what it computes, how, and where its tensors lie in the flat vector.  Immutable once
 * built, so threads may share it.
 */
#include "plan.h"

struct nn_model {
    struct graph graph;
    struct plan plan; /* points into graph */
    size_t parameters, inputs, outputs;
    struct nn_tensor *tensors;
    uint32_t tensor_count;
    /* For each tensor: "fc1.weight" if its layer has a name that is not shared, else NULL. */
    char **aliases;
    bool unfused;

    /* Of a tuned model (nn/tuning.h); else all 0. */
    struct nn_model *whole;          /* owned */
    size_t frozen, weighted_classes; /* floats of the constants, in this order */
    const float *constants;          /* borrowed */
};

/* nn_model_build with inputs that may be resolved already. */
int model_build(struct nn_model **out, const struct nn_description *description,
                const struct wiring *wiring, struct nn_error *error);

/* Do its class weights apply?  Targets are classes only if they are one yes or no. */
static inline bool model_weighs_samples(const struct nn_model *model, bool has_targets)
{
    return model->weighted_classes > (has_targets ? model->outputs : 0);
}

/* The place in the list of the layer that has this tensor. */
uint32_t model_layer_of(const struct nn_model *model, uint32_t tensor);

#endif
