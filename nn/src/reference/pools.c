/* SPDX-License-Identifier: MIT */
/*
 * Pools go through the part of a window that is inside the image, row by row.  Where windows
 * overlap, an input gets their gradients in the order of the outputs.  A global pool is an average
 * pool whose window is the image.
 */
#include "image.h"

#include <math.h>

static uint32_t taps_of(const struct layer_pass *pass)
{
    return pass->node->layer.kernel[0] * pass->node->layer.kernel[1];
}

/* Finds the input that a tap reads for an output.  False: it is padding. */
static bool find_input(const struct layer_pass *pass, size_t output, uint32_t tap, size_t *input)
{
    const struct node *node = pass->node;
    const uint32_t width = node->layer.kernel[1];
    const struct position at = tap_position(
        &node->layer, position_of(node->out, pass->count, output), tap / width, tap % width);

    *input = index_of(node->in, pass->count, at);
    return is_inside(node->in, at);
}

/* The first of the largest inputs.  A NaN beats all that come before it. */
static size_t chosen_input(const struct layer_pass *pass, size_t output)
{
    const float *x = pass->x[0];
    size_t chosen = SIZE_MAX, input;

    for (uint32_t tap = 0; tap < taps_of(pass); tap++) {
        if (find_input(pass, output, tap, &input) &&
            (chosen == SIZE_MAX || x[input] > x[chosen] || isnan(x[input])))
            chosen = input;
    }
    assert(chosen != SIZE_MAX);
    return chosen;
}

static void max_forward(const struct layer_pass *pass)
{
    for (size_t i = 0; i < pass->floats; i++)
        pass->y[i] = pass->x[0][chosen_input(pass, i)];
}

static void max_backward(const struct layer_pass *pass)
{
    for (size_t i = 0; i < pass->floats; i++)
        pass->dx[0][chosen_input(pass, i)] += pass->dy[i];
}

const struct layer reference_max_pool = {max_forward, max_backward};

/* Padding counts in the divisor. */
static float share_of(const struct layer_pass *pass)
{
    return (float)(1.0 / taps_of(pass));
}

static void avg_forward(const struct layer_pass *pass)
{
    size_t input;

    for (size_t i = 0; i < pass->floats; i++) {
        for (uint32_t tap = 0; tap < taps_of(pass); tap++) {
            if (find_input(pass, i, tap, &input))
                pass->y[i] += share_of(pass) * pass->x[0][input];
        }
    }
}

static void avg_backward(const struct layer_pass *pass)
{
    size_t input;

    for (size_t i = 0; i < pass->floats; i++) {
        for (uint32_t tap = 0; tap < taps_of(pass); tap++) {
            if (find_input(pass, i, tap, &input))
                pass->dx[0][input] += share_of(pass) * pass->dy[i];
        }
    }
}

const struct layer reference_avg_pool = {avg_forward, avg_backward};
