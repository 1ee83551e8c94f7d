/* SPDX-License-Identifier: MIT */
/* The thresholds were measured on CPUs.  Changing one changes the hash of some runs. */
#include "orders.h"

#include "../base/sizes.h"

/* Winograd's algorithm. */
enum {
    TILE_SIDE = 4,
    CHANNELS_MIN = 16, /* below this or SIDE_MIN, the transforms cost more than they save */
    SIDE_MIN = 3,
    /* A single image must repay reading or transforming the kernels: it needs as many pixels as
     * TILES_MIN tiles that are filled this well, and VALUES_MIN pixels times channels. */
    TILE_PIXELS_MIN = 9,
    TILES_MIN = 4,
    VALUES_MIN = 2048
};

enum {
    PARTIAL_SUMS_VALUES_MIN = 128, /* with fewer, adding up the lanes costs more than they save */
    ROUNDED_UNITS_MIN = 16 /* of a group.  Fewer use a value of x too rarely to repay rounding it */
};

bool winograd_applies(const struct node *node)
{
    const struct nn_layer *l = &node->layer;

    return node->fast_math && l->kind == NN_CONV && l->kernel[0] == 3 && l->kernel[1] == 3 &&
           !node_has_stride(node) && l->groups == 1 &&
           size_min(node->in.channels, l->units) >= CHANNELS_MIN &&
           size_min(node->out.height, node->out.width) >= SIDE_MIN;
}

bool winograd_predicts(const struct node *node)
{
    const struct nn_shape out = node->out;
    const size_t pixels = (size_t)out.height * out.width;
    const size_t tiles = div_ceil(out.height, TILE_SIDE) * div_ceil(out.width, TILE_SIDE);
    const bool fills_tiles = pixels >= TILE_PIXELS_MIN * size_max(tiles, TILES_MIN);
    const bool is_large = pixels * size_min(node->in.channels, node->layer.units) >= VALUES_MIN;

    return winograd_applies(node) && fills_tiles && is_large;
}

struct nn_shape winograd_outputs(const struct node *node, const struct node *pool)
{
    struct nn_shape outputs = node->out;

    if (pool != NULL) {
        outputs.height = pool->out.height * pool->layer.kernel[0];
        outputs.width = pool->out.width * pool->layer.kernel[1];
    }
    return outputs;
}

bool has_partial_sums(const struct node *node)
{
    return node->fast_math && shape_size(node->in) >= PARTIAL_SUMS_VALUES_MIN;
}

size_t conv_sum_rows(const struct node *node, const struct node *pool)
{
    const bool is_one_pixel = node->layer.kernel[0] == 1 && node->layer.kernel[1] == 1;

    return is_one_pixel && !node_has_stride(node) && pool == NULL ? 1 : node->out.height;
}

bool rounded_applies(const struct node *node)
{
    const struct nn_layer *l = &node->layer;

    return node->bf16_math && (l->kind == NN_DENSE || (l->units / l->groups >= ROUNDED_UNITS_MIN &&
                                                       !winograd_applies(node)));
}

double add_losses(double total, const double *losses, size_t count)
{
    for (size_t first = 0; first < count; first += SUBTOTAL_SAMPLES) {
        double subtotal = 0.0;

        for (size_t i = first; i < size_min(first + SUBTOTAL_SAMPLES, count); i++)
            subtotal += losses[i];
        total += subtotal;
    }
    return total;
}
