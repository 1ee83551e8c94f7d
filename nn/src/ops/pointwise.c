/* SPDX-License-Identifier: MIT */
/* Activations that look at one value at a time, alone or behind another op. */
#include "../kernels/kernels.h"
#include "split.h"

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

/* An item is a float of the output. */
static void split_values(const struct op_pass *pass, split_fn *fn)
{
    const size_t count = shape_size(pass->node->out) * pass->count;

    split(pass, count, count * COST_OF_VALUE, fn, pass);
}

static void forward_values(const void *arg, struct part part)
{
    const struct op_pass *pass = arg;
    const size_t count = part.end - part.first;

    memcpy(pass->y + part.first, pass->x[0] + part.first, count * sizeof *pass->y);
    activate(pass->node, pass->y + part.first, count);
}

static void forward(const struct op_pass *pass)
{
    split_values(pass, forward_values);
}

static void backward_values(const void *arg, struct part part)
{
    const struct op_pass *pass = arg;
    const size_t count = part.end - part.first;
    const float *by = kind_is_pointwise(pass->node->layer.kind) ? pass->y : pass->x[0];

    memcpy(pass->dx[0] + part.first, pass->dy + part.first, count * sizeof *pass->dy);
    turn_back(pass->node, by + part.first, pass->dx[0] + part.first, count);
}

static bool backward(const struct op_pass *pass)
{
    if (pass->dx[0] != NULL)
        split_values(pass, backward_values);
    return true;
}

const struct op op_pointwise = {.reads = OP_READS_Y, .forward = forward, .backward = backward};

/* gelu and silu: the derivative does not follow from the output. */
const struct op op_curved = {.reads = OP_READS_X, .forward = forward, .backward = backward};
