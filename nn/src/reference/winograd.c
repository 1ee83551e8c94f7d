/* SPDX-License-Identifier: MIT */
/*
 * A tile of 4 x 4 outputs is A' [sum over the channels of (G g G') . (B' d B)] A, for a kernel g
 * and a patch d of 6 x 6 inputs.  The 36 elements of the product in brackets are the *points*.
 */
#include "winograd.h"

#include "../formulas/points.h"
#include "image.h"
#include "sums.h"

#include <stdlib.h>

enum { KERNEL_SIDE = 3, TAPS = 9, TILE_SIDE = 4, PATCH_SIDE = 6 };

/* A kernel, a tile, a patch or points.  The smaller ones lie at the top left. */
struct square {
    float at[PATCH_SIDE][PATCH_SIDE];
};

static struct square *squares(size_t count)
{
    struct square *list = calloc(count, sizeof *list);

    assert(list != NULL);
    return list;
}

/* Each point is a chain. */
static void add_products(struct square *sums, const struct square *a, const struct square *b)
{
    for (int i = 0; i < PATCH_SIDE; i++) {
        for (int j = 0; j < PATCH_SIDE; j++)
            sums->at[i][j] = fmaf(a->at[i][j], b->at[i][j], sums->at[i][j]);
    }
}

/* ---------- transforms ---------- */

enum transform { FROM_INPUT, FROM_KERNEL, FROM_OUTPUT, TO_OUTPUT, TO_KERNEL };

static struct square transform_rows(enum transform transform, struct square in)
{
    struct square out = {{{0}}};

    for (int i = 0; i < PATCH_SIDE; i++) {
        if (transform == FROM_INPUT)
            input_to_points(in.at[i], out.at[i], 1);
        else if (transform == FROM_KERNEL)
            kernel_to_points(in.at[i], out.at[i], 1);
        else if (transform == FROM_OUTPUT)
            output_to_points(in.at[i], out.at[i], 1);
        else if (transform == TO_OUTPUT)
            points_to_output(in.at[i], out.at[i], 1);
        else
            points_to_kernel(in.at[i], out.at[i], 1);
    }
    return out;
}

static struct square transposed(struct square in)
{
    struct square out;

    for (int i = 0; i < PATCH_SIDE; i++) {
        for (int j = 0; j < PATCH_SIDE; j++)
            out.at[j][i] = in.at[i][j];
    }
    return out;
}

static struct square transform_columns(enum transform transform, struct square in)
{
    return transposed(transform_rows(transform, transposed(in)));
}

/* The columns come first on the way to the points, and the rows on the way back. */
static struct square to_points(enum transform transform, struct square in)
{
    return transform_rows(transform, transform_columns(transform, in));
}

static struct square from_points(enum transform transform, struct square points)
{
    return transform_columns(transform, transform_rows(transform, points));
}

/* ---------- tiles ---------- */

/* One sample of a tile.  Pairs are (y, x). */
struct tile {
    int64_t origin[2];        /* the output at its top left corner */
    int64_t first[2], end[2]; /* the outputs that belong to it */
    size_t sample;
};

static size_t tiles_along(uint32_t outputs)
{
    return (outputs + TILE_SIDE - 1) / TILE_SIDE;
}

static size_t tile_count(struct nn_shape outputs, size_t samples)
{
    return tiles_along(outputs.height) * tiles_along(outputs.width) * samples;
}

/* They are numbered (tile row, tile column, sample).  A last tile that has only one or two outputs
 * along an axis starts one pixel early. */
static struct tile tile_of(struct nn_shape outputs, size_t samples, size_t idx)
{
    const size_t across = tiles_along(outputs.width);
    const size_t place[2] = {idx / samples / across, idx / samples % across};
    const int64_t size[2] = {outputs.height, outputs.width};
    struct tile tile = {.sample = idx % samples};

    for (int axis = 0; axis < 2; axis++) {
        const int64_t first = (int64_t)place[axis] * TILE_SIDE, left = size[axis] - first;

        tile.first[axis] = first;
        tile.end[axis] = left < TILE_SIDE ? size[axis] : first + TILE_SIDE;
        tile.origin[axis] = left <= 2 ? first - 1 : first;
    }
    return tile;
}

static struct square patch_points(const struct image *image, const uint32_t pad[2],
                                  const struct tile *tile, size_t channel)
{
    const int64_t top = tile->origin[0] - pad[0], left = tile->origin[1] - pad[1];
    struct square patch;

    for (int i = 0; i < PATCH_SIDE; i++) {
        for (int j = 0; j < PATCH_SIDE; j++)
            patch.at[i][j] =
                value_at(image, (struct position){channel, top + i, left + j, tile->sample});
    }
    return to_points(FROM_INPUT, patch);
}

/* ---------- the output, and the gradient by the input ---------- */

struct correlation {
    struct image from;
    uint32_t pad[2];
    struct square *kernels; /* (channels of `to`, channels of `from`), as points */
    const float *bias;      /* or NULL */
    float *to;
    struct nn_shape shape, covered; /* of `to`, and of its part that the tiles cover */
};

static void store_tile(const struct correlation *c, const struct tile *tile, size_t channel,
                       struct square outputs)
{
    struct position at = {.channel = channel, .sample = tile->sample};

    for (at.y = tile->first[0]; at.y < tile->end[0]; at.y++) {
        for (at.x = tile->first[1]; at.x < tile->end[1]; at.x++) {
            const float sum = outputs.at[at.y - tile->origin[0]][at.x - tile->origin[1]];

            c->to[index_of(c->shape, c->from.count, at)] = c->bias ? sum + c->bias[channel] : sum;
        }
    }
}

static void correlate(const struct correlation *c)
{
    const size_t channels = c->from.shape.channels;
    struct square *patches = squares(channels);

    for (size_t t = 0; t < tile_count(c->covered, c->from.count); t++) {
        const struct tile tile = tile_of(c->covered, c->from.count, t);

        for (size_t in = 0; in < channels; in++)
            patches[in] = patch_points(&c->from, c->pad, &tile, in);
        for (size_t out = 0; out < c->shape.channels; out++) {
            struct square sums = {{{0}}};

            for (size_t in = 0; in < channels; in++)
                add_products(&sums, &c->kernels[out * channels + in], &patches[in]);
            store_tile(c, &tile, out, from_points(TO_OUTPUT, sums));
        }
    }
    free(patches);
}

/* (units, channels); or for the backward pass (channels, units), each turned by 180 degrees. */
static struct square *kernel_points(const struct layer_pass *pass, bool is_backward)
{
    const size_t units = pass->node->layer.units, channels = pass->node->in.channels;
    struct square *points = squares(units * channels);

    for (size_t i = 0; i < units * channels; i++) {
        const float *taps = pass->weights + pass->node->at.weight + i * TAPS;
        struct square kernel = {{{0}}};

        for (int t = 0; t < TAPS; t++)
            kernel.at[t / KERNEL_SIDE][t % KERNEL_SIDE] = taps[is_backward ? TAPS - 1 - t : t];
        points[is_backward ? i % channels * units + i / channels : i] =
            to_points(FROM_KERNEL, kernel);
    }
    return points;
}

void reference_winograd_output(const struct layer_pass *pass)
{
    const struct node *node = pass->node;
    const struct correlation c = {.from = input_of(pass),
                                  .pad = {node->layer.pad[0], node->layer.pad[1]},
                                  .kernels = kernel_points(pass, false),
                                  .bias =
                                      node->layer.no_bias ? NULL : pass->weights + node->at.bias,
                                  .to = pass->y,
                                  .shape = node->out,
                                  .covered = winograd_outputs(node, pass->pool)};

    correlate(&c);
    free(c.kernels);
}

void reference_winograd_input_gradient(const struct layer_pass *pass)
{
    const struct node *node = pass->node;
    const struct correlation c = {.from = output_gradient_of(pass),
                                  .pad = {2 - node->layer.pad[0], 2 - node->layer.pad[1]},
                                  .kernels = kernel_points(pass, true),
                                  .to = pass->dx[0],
                                  .shape = node->in,
                                  .covered = node->in};

    correlate(&c);
    free(c.kernels);
}

/* ---------- the gradient by the weight ---------- */

static struct square gradient_points(const struct image *dy, const struct tile *tile, size_t unit)
{
    struct position at = {.channel = unit, .sample = tile->sample};
    struct square outputs = {{{0}}};

    for (at.y = tile->first[0]; at.y < tile->end[0]; at.y++) {
        for (at.x = tile->first[1]; at.x < tile->end[1]; at.x++)
            outputs.at[at.y - tile->origin[0]][at.x - tile->origin[1]] = value_at(dy, at);
    }
    return to_points(FROM_OUTPUT, outputs);
}

/* G' [sum over the tiles of (A dy A') . (B' d B)] G, for each leaf by itself. */
void reference_winograd_weight_gradient(const struct layer_pass *pass)
{
    const struct node *node = pass->node;
    const size_t units = node->layer.units, channels = node->in.channels;
    const struct image x = input_of(pass), dy = output_gradient_of(pass);
    const struct nn_shape covered = winograd_outputs(node, pass->pool);
    struct square *patches = squares(channels), *sums = squares(units * channels);

    for (size_t t = 0; t < tile_count(covered, pass->count); t++) {
        const struct tile tile = tile_of(covered, pass->count, t);

        for (size_t c = 0; c < channels; c++)
            patches[c] = patch_points(&x, node->layer.pad, &tile, c);
        for (size_t unit = 0; unit < units; unit++) {
            const struct square gradient = gradient_points(&dy, &tile, unit);

            for (size_t c = 0; c < channels; c++)
                add_products(&sums[unit * channels + c], &gradient, &patches[c]);
        }
    }
    for (size_t i = 0; i < units * channels; i++) {
        const struct square kernel = from_points(TO_KERNEL, sums[i]);

        for (size_t t = 0; t < TAPS; t++)
            pass->grad[node->at.weight + i * TAPS + t] =
                kernel.at[t / KERNEL_SIDE][t % KERNEL_SIDE];
    }
    free(patches);
    free(sums);
}
