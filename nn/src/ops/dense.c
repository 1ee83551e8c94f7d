/* SPDX-License-Identifier: MIT */
/*
 * y (units, count) = W (units, inputs) x (inputs, count) + b, then what the tail does.
 *
 * A single sample has no other beside it: there W x is dots of whole rows of W, and the gradient by
 * x a sum of them.
 */
#include "dense.h"

#include "../kernels/tiles.h"
#include "split.h"

#include <string.h>

/* The factors are x transposed, in panels of (count, PANEL) so that a tile reads contiguous memory,
 * and then dy. */
enum { PANEL = ROWS_PANEL };

/* x turned round for the gradient of the weights. */
static size_t scratch(const struct node *node, const struct tail *tail, size_t count)
{
    (void)tail;
    return count == 1 ? 0 : shape_size(node->in) * count;
}

static struct spill spill(const struct node *node, const struct tail *tail, size_t count)
{
    return (struct spill){.backward = scratch(node, tail, count)};
}

/* With few samples, reading a weight costs more than using it. */
static size_t cost_of(const struct op_pass *pass)
{
    return pass->node->layer.units * shape_size(pass->node->in) * size_max(pass->count, 8);
}

static void forward_units(const void *arg, struct part part)
{
    const struct op_pass *pass = arg;
    const struct node *node = pass->node;
    const size_t units = part.end - part.first, count = pass->count, inputs = shape_size(node->in);
    const float *weight = pass->weights + node->at.weight + part.first * inputs;
    const float *bias = node->layer.no_bias ? NULL : pass->weights + node->at.bias + part.first;
    float *y = pass->y + part.first * count;

    if (count > 1) {
        tiles_best()->rows(&(struct rows){.rows = units,
                                          .cols = count,
                                          .terms = inputs,
                                          .a = weight,
                                          .a_row = inputs,
                                          .a_term = 1,
                                          .x = pass->x[0],
                                          .x_row = count,
                                          .start = bias,
                                          .streams = true,
                                          .y = y,
                                          .y_row = count});
    } else {
        tiles_best()->dots(&(struct dots){.rows = units,
                                          .cols = 1,
                                          .runs = 1,
                                          .len = inputs,
                                          .a = weight,
                                          .a_row = inputs,
                                          .x = pass->x[0],
                                          .at = &(size_t){0},
                                          .y = y,
                                          .y_row = 1});
        for (size_t i = 0; i < units && bias != NULL; i++)
            y[i] += bias[i];
    }
    tail_forward(&pass->tail, y, units * count);
}

static void forward(const struct op_pass *pass)
{
    split(pass, pass->node->layer.units, cost_of(pass), forward_units, pass);
}

static void backward_inputs(const void *arg, struct part part)
{
    const struct op_pass *pass = arg;
    const struct node *node = pass->node;
    const size_t units = node->layer.units, count = pass->count, inputs = shape_size(node->in);
    const float *weight = pass->weights + node->at.weight + part.first;
    float *dx = pass->dx[0] + part.first * count;
    const struct rows side_by_side = {.rows = part.end - part.first,
                                      .cols = count,
                                      .terms = units,
                                      .a = weight,
                                      .a_row = 1,
                                      .a_term = inputs,
                                      .x = pass->dy,
                                      .x_row = count,
                                      .streams = part.end - part.first == inputs,
                                      .y = dx,
                                      .y_row = count};
    const struct rows single = {.rows = 1,
                                .cols = part.end - part.first,
                                .terms = units,
                                .a = pass->dy,
                                .a_term = 1,
                                .x = weight,
                                .x_row = inputs,
                                .y = dx};

    tiles_best()->rows(count == 1 ? &single : &side_by_side);
}

void dense_input_gradient(const struct op_pass *pass)
{
    split(pass, shape_size(pass->node->in), cost_of(pass), backward_inputs, pass);
}

static void backward_units(const void *arg, struct part part)
{
    const struct op_pass *pass = arg;
    const size_t count = pass->count, inputs = shape_size(pass->node->in);

    tiles_best()->rows(&(struct rows){.rows = part.end - part.first,
                                      .cols = inputs,
                                      .terms = count,
                                      .a = pass->dy + part.first * count,
                                      .a_row = count,
                                      .a_term = 1,
                                      .x = count > 1 ? pass->scratch : pass->x[0],
                                      .x_row = inputs,
                                      .y = pass->grad + pass->node->at.weight + part.first * inputs,
                                      .y_row = inputs});
}

static bool backward(const struct op_pass *pass)
{
    const struct node *node = pass->node;
    const size_t units = node->layer.units, count = pass->count, inputs = shape_size(node->in);

    tail_backward(&pass->tail, pass->y, pass->dy, units * count);
    if (node->frozen) {
        dense_input_gradient(pass);
        return true;
    }
    if (count > 1)
        tiles_best()->transpose(
            &(struct copy){pass->scratch, inputs, pass->x[0], count, inputs, count});
    split(pass, units, cost_of(pass), backward_units, pass);
    if (!node->layer.no_bias)
        sum_rows(pass->grad + node->at.bias, pass->dy, units, count);
    if (pass->dx[0] != NULL)
        dense_input_gradient(pass);
    return op_gradient_is_finite(pass);
}

size_t dense_factors_size(const struct node *node, size_t count)
{
    return (shape_size(node->in) + node->layer.units) * count;
}

static size_t panel_width(size_t inputs, size_t first)
{
    return inputs - first < PANEL ? inputs - first : PANEL;
}

void dense_expand(const struct node *node, const float *factors, size_t count,
                  const struct nn_tile *tile, struct tile_stack out)
{
    const size_t inputs = shape_size(node->in), end = tile->col + tile->cols;
    const struct tiles *tiles = tiles_best();

    for (size_t col = tile->col, cols; col < end; col += cols) {
        const size_t skip = col % PANEL, panel = col - skip;

        cols = panel_width(end, panel) - skip;
        tiles->rows(&(struct rows){.rows = tile->rows,
                                   .cols = cols,
                                   .terms = count,
                                   .a = factors + (inputs + tile->row) * count,
                                   .a_row = count,
                                   .a_term = 1,
                                   .x = factors + panel * count + skip,
                                   .x_row = panel_width(inputs, panel),
                                   .next_x = factors + (panel + panel_width(inputs, panel)) * count,
                                   .merges = out.merges,
                                   .y_level = (ptrdiff_t)out.stride,
                                   .y = out.top + (col - tile->col),
                                   .y_row = tile->cols});
    }
}

static bool product_is_finite(const struct node *node, const float *factors, size_t count)
{
    const size_t inputs = shape_size(node->in);
    struct nn_tile tile = {.rows = 1};
    float values[PANEL];

    for (; tile.col < inputs; tile.col += PANEL) {
        tile.cols = panel_width(inputs, tile.col);
        for (tile.row = 0; tile.row < node->layer.units; tile.row++) {
            dense_expand(node, factors, count, &tile, (struct tile_stack){.top = values});
            if (!nn_all_finite(values, tile.cols))
                return false;
        }
    }
    return true;
}

bool dense_factor(const struct op_pass *pass, float *factors, float *bias)
{
    const struct node *node = pass->node;
    const size_t units = node->layer.units, count = pass->count, inputs = shape_size(node->in);

    tail_backward(&pass->tail, pass->y, pass->dy, units * count);
    for (size_t col = 0; col < inputs; col += PANEL) {
        const size_t width = panel_width(inputs, col);

        tiles_best()->transpose(&(struct copy){factors + col * count, width,
                                               pass->x[0] + col * count, count, width, count});
    }
    memcpy(factors + inputs * count, pass->dy, units * count * sizeof *factors);
    if (bias != NULL) {
        sum_rows(bias, pass->dy, units, count);
        if (!nn_all_finite(bias, units))
            return false;
    }
    return op_gradient_is_bounded(pass) || product_is_finite(node, factors, count);
}

const struct op op_dense = {.reads = OP_READS_X,
                            .scratch = scratch,
                            .spill = spill,
                            .forward = forward,
                            .backward = backward};
