/* SPDX-License-Identifier: MIT */
#ifndef NN_SRC_REFERENCE_IMAGE_H
#define NN_SRC_REFERENCE_IMAGE_H

/* Where the values of a leaf's images lie: (channel, y, x, sample). */
#include "layer.h"

/* y and x may be outside of the image. */
struct position {
    size_t channel;
    int64_t y, x;
    size_t sample;
};

struct image {
    const float *values;
    struct nn_shape shape;
    size_t count; /* samples */
};

static inline struct image input_of(const struct layer_pass *pass)
{
    return (struct image){pass->x[0], pass->node->in, pass->count};
}

static inline struct image output_gradient_of(const struct layer_pass *pass)
{
    return (struct image){pass->dy, pass->node->out, pass->count};
}

static inline bool is_inside(struct nn_shape shape, struct position at)
{
    return at.y >= 0 && at.y < shape.height && at.x >= 0 && at.x < shape.width;
}

static inline size_t index_of(struct nn_shape shape, size_t count, struct position at)
{
    const size_t row = at.channel * shape.height + (size_t)at.y;

    return (row * shape.width + (size_t)at.x) * count + at.sample;
}

static inline struct position position_of(struct nn_shape shape, size_t count, size_t idx)
{
    const size_t pixel = idx / count, row = pixel / shape.width;

    return (struct position){row / shape.height, (int64_t)(row % shape.height),
                             (int64_t)(pixel % shape.width), idx % count};
}

/* Padding is +0. */
static inline float value_at(const struct image *image, struct position at)
{
    return is_inside(image->shape, at) ? image->values[index_of(image->shape, image->count, at)]
                                       : 0.0f;
}

/* The input that tap (row, col) of a window reads for an output, in the output's channel. */
static inline struct position tap_position(const struct nn_layer *layer, struct position output,
                                           uint32_t row, uint32_t col)
{
    return (struct position){output.channel, output.y * layer->stride[0] + row - layer->pad[0],
                             output.x * layer->stride[1] + col - layer->pad[1], output.sample};
}

#endif
