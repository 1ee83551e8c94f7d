/* SPDX-License-Identifier: MIT */
/* Activations that look at one value at a time, alone or behind another op. */
#include "../kernels/kernels.h"
#include "split.h"

#include <assert.h>

static_assert((int)NN_LEAKY_RELU - (int)NN_RELU == (int)ACT_LEAKY_RELU, "one order");
static_assert((int)NN_SILU - (int)NN_RELU == (int)ACT_SILU, "one order");

void op_activate(const struct node *node, float *y, const float *x, size_t count)
{
    const struct kernels *kernels = kernels_best();

    (node->fast_math ? kernels->fast_forward : kernels->forward)[node->layer.kind - NN_RELU](
        y, x, (float)node->layer.value, count);
}

static void turn_back(const struct node *node, float *dx, const float *dy, const float *by,
                      size_t count)
{
    kernels_best()->backward[node->layer.kind - NN_RELU](dx, dy, by, (float)node->layer.value,
                                                         count);
}

void tail_forward(const struct tail *tail, float *y, size_t count)
{
    if (tail->activation != NULL)
        op_activate(tail->activation, y, y, count);
}

void tail_backward(const struct tail *tail, const float *y, float *dy, size_t count)
{
    if (tail->activation != NULL)
        turn_back(tail->activation, dy, dy, y, count);
}

static void forward_values(const void *arg, struct part part)
{
    const struct op_pass *pass = arg;
    const size_t count = part.end - part.first;

    op_activate(pass->node, pass->y + part.first, pass->x[0] + part.first, count);
}

static void forward(const struct op_pass *pass)
{
    split_outputs(pass, forward_values);
}

static void backward_values(const void *arg, struct part part)
{
    const struct op_pass *pass = arg;
    const size_t count = part.end - part.first;
    const float *by = kind_is_pointwise(pass->node->layer.kind) ? pass->y : pass->x[0];

    turn_back(pass->node, pass->dx[0] + part.first, pass->dy + part.first, by + part.first, count);
}

static bool backward(const struct op_pass *pass)
{
    if (pass->dx[0] != NULL)
        split_outputs(pass, backward_values);
    return true;
}

const struct op op_pointwise = {.reads = OP_READS_Y, .forward = forward, .backward = backward};

/* gelu and silu: the derivative does not follow from the output. */
const struct op op_curved = {.reads = OP_READS_X, .forward = forward, .backward = backward};
