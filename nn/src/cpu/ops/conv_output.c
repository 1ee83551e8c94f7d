/* SPDX-License-Identifier: MIT */
/* The forward pass of a convolution.  A max pool and an activation take its output band by band,
 * before it leaves the cache. */
#include "../kernels/tiles.h"
#include "conv.h"
#include "rounded.h"
#include "unfold.h"

enum { LANES = 16, PACK_MAX = 512 /* vectors of a channel */, BAND_FLOATS = 1024 /* likewise */ };

struct forward {
    const struct op_pass *pass;
    struct correlation c;
    size_t row;    /* floats in a row of the output, before the pool */
    size_t band;   /* rows that are computed at once */
    size_t packed; /* floats of one packed image; 0: there are none */
    bool unfolds;
};

/*
 * Rows of few samples do not fill the vectors.  Each column of the kernel then gets an image of its
 * own, which has no more columns than are wanted: all rows are one run.  Where a pool follows, its
 * columns stand in an order that brings the first values of all windows together, then the second.
 */
static bool should_pack(const struct forward *f, bool pools)
{
    const struct axis *axis = f->c.axis;
    const size_t apart = axis[0].outputs * div_ceil(f->row, LANES);
    const size_t together = div_ceil(axis[0].outputs * f->row, LANES);

    return f->c.image.count < CONV_FEW_SAMPLES && axis[0].stride == 1 && together <= PACK_MAX &&
           (pools || (axis[1].taps > 1 && together + together / 4 <= apart));
}

static struct forward forward_of(const struct node *node, const struct tail *tail, size_t count)
{
    const struct nn_layer *l = &node->layer;
    const struct node *pool = tail->pool;
    const size_t rows = pool ? pool->out.height * pool->layer.kernel[0] : node->out.height;
    const size_t cols = pool ? pool->out.width * pool->layer.kernel[1] : node->out.width;
    const bool skips_padding = correlation_skips_padding(node, count);
    struct forward f = {.c = {.image = image_of_input(node, count, skips_padding),
                              .axis = {{rows, l->kernel[0], l->stride[0], l->pad[0]},
                                       {cols, l->kernel[1], l->stride[1], l->pad[1]}},
                              .in = node->in.channels / l->groups,
                              .out = l->units / l->groups,
                              .skips_padding = skips_padding},
                        .row = cols * count,
                        .band = rows};

    f.unfolds = f.c.image.floats > 0 && unfold_applies(node, count);
    if (should_pack(&f, pool != NULL))
        f.packed = node->in.channels * (f.c.image.plane / f.c.image.row) * f.row;
    else if (pool != NULL)
        f.band = pool->layer.kernel[0];
    else if (tail->activation != NULL)
        f.band = div_ceil(BAND_FLOATS, f.row);
    return f;
}

struct conv_memory conv_output_memory(const struct node *node, const struct tail *tail,
                                      size_t count)
{
    const struct forward f = forward_of(node, tail, count);
    const size_t packed = f.packed > 0 ? node->layer.kernel[1] * f.packed + f.row : 0;
    const size_t band = tail->pool ? node->layer.units * f.band * f.row : 0;

    return (struct conv_memory){.scratch = f.c.image.floats + packed,
                                .workspace = correlation_workspace(node_fan_in(node)) + band,
                                .idle = f.unfolds ? f.c.image.floats : 0};
}

static void pack(struct forward *f)
{
    const struct node *pool = f->pass->tail.pool;
    const size_t width = pool == NULL ? 1 : pool->layer.kernel[1], taps = f->c.axis[1].taps;
    struct image *image = &f->c.image;
    float *to = f->pass->scratch + image->floats;
    size_t *at = (size_t *)(void *)f->pass->workspace;
    int32_t *order = (int32_t *)(void *)(to + taps * f->packed), *next = order;

    for (size_t x = 0; x < taps; x++)
        at[x] = image_column(image, x);
    for (size_t place = 0; place < width; place++) {
        for (size_t x = place; x < f->c.axis[1].outputs; x += width) {
            for (size_t sample = 0; sample < image->count; sample++)
                *next++ = (int32_t)(x * image->count + sample);
        }
    }
    tiles_best()->pack(&(struct pack){.to = to,
                                      .images = taps,
                                      .rows = f->packed / f->row,
                                      .cols = f->row,
                                      .from = image->data,
                                      .at = at,
                                      .from_row = image->row,
                                      .order = order});
    image->data = to;
    image->plane = f->packed / image->channels;
    image->row = f->row;
    image->phases = 1;
    image->column = f->packed;
}

static void activate(const struct tail *tail, float *y, size_t channels, size_t plane, size_t len)
{
    if (len == plane) {
        tail_forward(tail, y, channels * len);
        return;
    }
    for (size_t i = 0; i < channels; i++)
        tail_forward(tail, y + i * plane, len);
}

static void plain_band(const struct forward *f, struct patch band)
{
    band.y_channel = f->c.axis[0].outputs * f->row;
    band.y = f->pass->y + band.channels.first * band.y_channel + band.rows.first * f->row;
    (f->unfolds ? unfold_correlate : correlate)(&f->c, &band);
    activate(&f->pass->tail, band.y, band.channels.end - band.channels.first, band.y_channel,
             (band.rows.end - band.rows.first) * f->row);
}

static void pooled_band(const struct forward *f, struct patch band)
{
    const struct op_pass *pass = f->pass;
    const struct node *node = pass->tail.pool;
    const size_t row = node->out.width * pass->count, plane = node->out.height * row;
    const size_t height = node->layer.kernel[0], channels = band.channels.end - band.channels.first;
    const size_t at = band.channels.first * plane + band.rows.first / height * row;
    struct pool pool = {.height = height,
                        .width = node->layer.kernel[1],
                        .channels = channels,
                        .pixels = node->out.width,
                        .count = pass->count,
                        .x = band.workspace + correlation_workspace(node_fan_in(pass->node)),
                        .x_channel = height * f->row,
                        .x_row = f->row,
                        .y = pass->y + at,
                        .place = pass->keep + at,
                        .keeps = pass->training,
                        .y_channel = plane};

    if (f->packed > 0) { /* every row of windows is like one pixel of a channel of its own */
        pool.channels *= node->out.height;
        pool.count = pool.y_channel = row;
        pool.pixels = 1;
    }
    band.y = pool.x;
    band.y_channel = f->band * f->row;
    (f->unfolds ? unfold_correlate : correlate)(&f->c, &band);
    tiles_best()->pool(&pool);
    activate(&pass->tail, pool.y, channels, plane, f->packed > 0 ? plane : row);
}

static void run_patch(const void *arg, struct patch patch)
{
    const struct forward *f = arg;
    const size_t end = patch.rows.end;

    for (; patch.rows.first < end; patch.rows.first = patch.rows.end) {
        patch.rows.end = size_min(patch.rows.first + f->band, end);
        if (f->pass->tail.pool != NULL)
            pooled_band(f, patch);
        else
            plain_band(f, patch);
    }
}

void conv_output(const struct op_pass *pass)
{
    const struct node *node = pass->node;
    struct forward f = forward_of(node, &pass->tail, pass->count);

    f.pass = pass;
    f.c.weights = pass->weights + node->at.weight;
    f.c.bias = node->layer.no_bias ? NULL : pass->weights + node->at.bias;
    f.c.rounds = pass->training && rounded_applies(node);
    if (f.unfolds)
        f.c.image = image_in_place(f.c.image);
    image_load(&f.c.image, pass, pass->x[0], pass->scratch);
    if (f.packed > 0)
        pack(&f);
    correlation_split(&f.c, pass, pass->tail.pool ? f.band : 1, run_patch, &f);
}
