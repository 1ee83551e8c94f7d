/* SPDX-License-Identifier: MIT */
#ifndef NN_SRC_GPU_PASS_H
#define NN_SRC_GPU_PASS_H

/*
 * A *pass* takes some leaves through the model together.  This turns the model's plan into the
 * stages of ops/op.h, gives them their memory, and records them forward and backward.
 */
#include "../model/model.h"
#include "ops/op.h"

struct stages;

/* Takes the memory for passes of up to these columns.  NULL: there is no memory on the host. */
struct stages *stages_open(struct recorder *recorder, const struct nn_model *model,
                           struct columns columns, bool is_training);
void stages_free(struct stages *stages);

struct pass {
    struct columns columns;
    struct region weights, constants;
    struct region x;               /* (inputs, columns) */
    struct region labels, targets; /* at most one of them; see struct gpu_loss_pass */
    struct region scores;

    /* In training. */
    struct region header, ids;
    uint64_t seed;
    struct region gradient;
};

/* Records the forward pass, the loss if there are labels or targets, and in training the backward
 * pass.  Returns the outputs (outputs, columns). */
struct region stages_record(struct stages *stages, const struct pass *pass);

#endif
