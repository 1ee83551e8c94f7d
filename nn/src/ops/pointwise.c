/* SPDX-License-Identifier: MIT */
/* Activations that look at one value at a time, alone or behind another op. */
#include "../kernels/kernels.h"
#include "op.h"

#include <assert.h>
#include <string.h>

static_assert((int)NN_LEAKY_RELU - (int)NN_RELU == (int)ACT_LEAKY_RELU, "one order");
static_assert((int)NN_SILU - (int)NN_RELU == (int)ACT_SILU, "one order");

static void activate(const struct node *node, float *y, size_t count)
{
    kernels_best()->forward[node->layer.kind - NN_RELU](y, (float)node->layer.value, count);
}

static void turn_back(const struct node *node, const float *y, float *dy, size_t count)
{
    kernels_best()->backward[node->layer.kind - NN_RELU](dy, y, (float)node->layer.value, count);
}

void tail_forward(const struct tail *tail, float *y, size_t count)
{
    if (tail->activation != NULL)
        activate(tail->activation, y, count);
}

void tail_backward(const struct tail *tail, const float *y, float *dy, size_t count)
{
    if (tail->activation != NULL)
        turn_back(tail->activation, y, dy, count);
}

static void forward(const struct op_pass *pass)
{
    const size_t count = shape_size(pass->node->out) * pass->count;

    memcpy(pass->y, pass->x[0], count * sizeof *pass->y);
    activate(pass->node, pass->y, count);
}

static bool backward(const struct op_pass *pass)
{
    const size_t count = shape_size(pass->node->out) * pass->count;
    const float *by = kind_is_pointwise(pass->node->layer.kind) ? pass->y : pass->x[0];

    if (pass->dx[0] == NULL)
        return true;
    memcpy(pass->dx[0], pass->dy, count * sizeof *pass->dy);
    turn_back(pass->node, by, pass->dx[0], count);
    return true;
}

const struct op op_pointwise = {.reads = OP_READS_Y, .forward = forward, .backward = backward};

/* gelu and silu: the derivative does not follow from the output. */
const struct op op_curved = {.reads = OP_READS_X, .forward = forward, .backward = backward};
