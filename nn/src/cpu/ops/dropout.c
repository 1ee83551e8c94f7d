/* SPDX-License-Identifier: MIT */
/*
 * In training each value is dropped with some probability, and what stays is scaled so that the
 * mean does.  Which ones depends on (seed, step, sample, layer, value) and not on the place of the
 * sample in the leaf: the same for any number of nodes.
 */
#include "../../formulas/dropout.h"
#include "../kernels/kernels.h"
#include "../kernels/masks.h"
#include "split.h"

#include <string.h>

enum { ITEM_VALUES = 1024 }; /* their mask is applied while it is in the cache */

/* 0 for what is dropped, 1 / (1 - probability) for the others. */
static size_t keep(const struct node *node, const struct tail *tail, size_t count)
{
    (void)tail;
    return shape_size(node->out) * count;
}

static void drop_values(const void *arg, struct part part)
{
    const struct op_pass *pass = arg;
    const double chance = pass->node->layer.value;
    struct draw draw = {.seed = pass->batch->seed,
                        .stream = purpose_dropout | pass->batch->step,
                        .ids = pass->batch->ids,
                        .layer = pass->node->idx,
                        .limit = dropout_limit(chance),
                        .scale = dropout_scale(chance),
                        .count = pass->count,
                        .mask = pass->keep};

    for (size_t first = part.first * ITEM_VALUES; first < part.end * ITEM_VALUES;
         first += ITEM_VALUES) {
        const size_t values = size_min(shape_size(pass->node->out) - first, ITEM_VALUES);
        const size_t at = first * pass->count;

        draw.values = (struct range){first, first + values};
        masks_best()->draw(&draw);
        kernels_best()->multiply(pass->y + at, pass->x[0] + at, pass->keep + at,
                                 values * pass->count);
    }
}

static void forward(const struct op_pass *pass)
{
    const size_t values = shape_size(pass->node->out), floats = values * pass->count;

    if (pass->training)
        split(pass, div_ceil(values, ITEM_VALUES), floats * COST_OF_VALUE, drop_values, pass);
    else
        memcpy(pass->y, pass->x[0], floats * sizeof *pass->y);
}

static void mask_gradient(const void *arg, struct part part)
{
    const struct op_pass *pass = arg;

    kernels_best()->multiply(pass->dx[0] + part.first, pass->dy + part.first,
                             pass->keep + part.first, part.end - part.first);
}

static bool backward(const struct op_pass *pass)
{
    if (pass->dx[0] != NULL)
        split_outputs(pass, mask_gradient);
    return true;
}

const struct op op_dropout = {.keep = keep, .forward = forward, .backward = backward};
