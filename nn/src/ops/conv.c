/* SPDX-License-Identifier: MIT */
/*
 * DESIGN: a row of the image with all its samples is one run of floats, and what one weight
 * multiplies for a whole row of the output is another such run, shifted.  So nothing is rearranged:
 * the image is copied only where it needs margins of zeros, where a stride takes every n-th column,
 * which are then put side by side, or where the samples are too few for a vector.  The gradient by
 * the image is the same sum with the weights turned round, over a dy that has margins.
 *
 * A max pool behind it takes its rows from a band that has not left the cache, and keeps which
 * value of each window was the largest; backward it leaves the margins that the next sum needs.
 */
#include "../kernels/tiles.h"
#include "op.h"

#include <string.h>

enum { LANES = 16, PACK_MAX = 512 /* vectors of a channel */ };

/* Sizes are in floats; scratch is laid out in the order of the last members. */
struct conv {
    const struct nn_layer *layer;
    size_t in, out, groups; /* channels of a group */
    size_t height, width, out_height, out_width;
    size_t count;
    size_t taps;       /* weights of one output: (in, kernel) */
    size_t phase;      /* columns x, x + stride, x + 2 stride ... of a row with its margins */
    size_t row;        /* of the image as it is read */
    size_t plane;      /* a channel of it */
    size_t column;     /* from the image of a kernel column to that of the next; 0: there is one */
    size_t wide;       /* a row of dy with margins */
    size_t dy_row;     /* a row of dy as the gradient of the weights reads it, */
    size_t margin;     /* and where in it the first value is */
    size_t out_plane;  /* a channel of the output */
    size_t rows, cols; /* of the output, as many as are wanted */
    size_t band_rows;  /* as many as are pooled at once; 0: no pool */
    bool packs;

    size_t image, packed, order, table, band; /* forward needs no more than these */
    size_t full, spread, turned;
    size_t end;
};

static size_t lines(size_t floats)
{
    return (floats + 15) & ~(size_t)15;
}

/*
 * Rows of few samples do not fill the vectors.  Each column of the kernel then gets an image of its
 * own, which has no more columns than are wanted: all rows are one run.  Where a pool follows, its
 * columns stand in an order that brings the first values of all windows together, then the second.
 */
static bool should_pack(const struct conv *c, bool pools)
{
    const size_t run = c->cols * c->count;
    const size_t apart = c->rows * ((run + LANES - 1) / LANES);
    const size_t together = (c->rows * run + LANES - 1) / LANES;

    return c->layer->stride[0] == 1 && together <= PACK_MAX &&
           (together + together / 4 <= apart || (pools && c->count < LANES / 2));
}

/* Of the image that one column of the kernel gets. */
static size_t packed_floats(const struct conv *c)
{
    return c->groups * c->in * (c->height + 2 * c->layer->pad[0]) * c->cols * c->count;
}

static struct conv conv_of(const struct node *node, const struct tail *tail, size_t count)
{
    const struct nn_layer *l = &node->layer;
    struct conv c = {.layer = l,
                     .in = node->in.channels / l->groups,
                     .out = l->units / l->groups,
                     .groups = l->groups,
                     .height = node->in.height,
                     .width = node->in.width,
                     .out_height = node->out.height,
                     .out_width = node->out.width,
                     .count = count,
                     .taps = node_fan_in(node)};
    const struct node *pool = tail->pool;
    const bool in_place = l->pad[0] + l->pad[1] == 0 && l->stride[1] == 1;

    if (l->kernel[0] * l->kernel[1] * l->stride[0] * l->stride[1] == 1 && pool == NULL) {
        c.width = c.out_width = c.height * c.width; /* the whole image as one row */
        c.height = c.out_height = 1;
    }
    c.phase = (c.width + 2 * l->pad[1] + l->stride[1] - 1) / l->stride[1];
    c.row = l->stride[1] * c.phase * count;
    c.plane = (c.height + 2 * l->pad[0]) * c.row;
    c.wide = (c.width + l->kernel[1] - 1) * count;
    c.out_plane = c.out_height * c.out_width * count;
    c.dy_row = pool != NULL && l->stride[1] == 1 ? c.wide : c.out_width * count;
    c.margin = c.dy_row == c.wide ? (l->kernel[1] - 1 - l->pad[1]) * count : 0;
    c.rows = c.out_height;
    c.cols = c.out_width;
    if (pool != NULL) {
        c.rows = (size_t)pool->out.height * pool->layer.kernel[0];
        c.cols = (size_t)pool->out.width * pool->layer.kernel[1];
    }
    c.packs = should_pack(&c, pool != NULL);
    if (pool != NULL)
        c.band_rows = c.packs ? c.rows : pool->layer.kernel[0];

    c.packed = c.image + (in_place ? 0 : lines(node->in.channels * c.plane));
    c.order = c.packed + (c.packs ? lines(l->kernel[1] * packed_floats(&c)) : 0);
    c.table = c.order + (c.packs ? lines(c.cols * count) : 0);
    c.band = c.table +
             lines(sizeof(size_t) / sizeof(float) * c.taps / c.in * (c.in > c.out ? c.in : c.out));
    c.full = c.band + lines(c.out * c.band_rows * c.cols * count);
    c.spread = c.full + (pool == NULL ? 0 : lines(l->units * c.out_height * c.dy_row));
    c.turned = c.spread + (c.dy_row == c.wide ? 0 : lines(l->units * c.out_height * c.wide));
    c.end = c.turned + lines(c.out * c.taps);
    return c;
}

static size_t keep(const struct node *node, const struct tail *tail, size_t count)
{
    (void)node;
    return tail->pool == NULL ? 0 : shape_size(tail->pool->out) * count;
}

/* For up to so many samples: fewer can take more, since they are packed. */
static size_t scratch(const struct node *node, const struct tail *tail, size_t count)
{
    const size_t few = PACK_MAX * LANES / node->out.width;
    size_t most = conv_of(node, tail, count).end;

    for (size_t n = 1; n < count && n <= few; n++) {
        const size_t end = conv_of(node, tail, n).end;

        most = end > most ? end : most;
    }
    return most;
}

/* What is pooled does, too, but for the band that is at work. */
static struct spill spill(const struct node *node, const struct tail *tail, size_t count)
{
    const struct conv c = conv_of(node, tail, count);

    return (struct spill){.forward = c.table - c.image,
                          .backward = c.packed - c.image + (c.spread - c.full),
                          .dx = c.turned - c.spread};
}

/* The image with its margins, columns of one phase side by side. */
static const float *read_image(const struct conv *c, const float *x, float *scratch)
{
    const uint32_t *pad = c->layer->pad, stride = c->layer->stride[1];
    const size_t rows = c->height + 2 * pad[0];
    float *to = scratch + c->image;

    if (c->image == c->packed)
        return x;
    for (size_t i = 0; i < c->groups * c->in * rows; i++, to += c->row) {
        const size_t y = i % rows - pad[0]; /* wraps above the image */

        memset(to, 0, c->row * sizeof *to);
        if (y >= c->height)
            continue;
        if (stride == 1) {
            memcpy(to + pad[1] * c->count, x, c->width * c->count * sizeof *to);
            x += c->width * c->count;
            continue;
        }
        for (size_t column = pad[1]; column < c->width + pad[1]; column++, x += c->count)
            memcpy(to + (column % stride * c->phase + column / stride) * c->count, x,
                   c->count * sizeof *to);
    }
    return scratch + c->image;
}

/* Where in a row of the image the run of each kernel column begins. */
static size_t *find_columns(const struct conv *c, float *scratch)
{
    const size_t stride = c->layer->stride[1];
    size_t *at = (size_t *)(void *)(scratch + c->table);

    for (size_t x = 0; x < c->layer->kernel[1]; x++)
        at[x] = c->column > 0 ? x * c->column : (x % stride * c->phase + x / stride) * c->count;
    return at;
}

/* Where the run begins that each weight of an output multiplies. */
static const size_t *find_taps(const struct conv *c, float *scratch)
{
    const uint32_t *kernel = c->layer->kernel;
    size_t *at = find_columns(c, scratch), *next = at;

    for (size_t channel = 0; channel < c->in; channel++) {
        for (size_t row = 0; row < kernel[0]; row++) {
            for (size_t x = 0; x < kernel[1]; x++)
                *next++ = channel * c->plane + row * c->row + at[x];
        }
    }
    return at;
}

/* The pool behind the convolution, of `channels` channels; x is not yet known. */
static struct pool pool_of(const struct conv *c, const struct op_pass *pass, size_t channels)
{
    const struct node *pool = pass->tail.pool;

    return (struct pool){.height = pool->layer.kernel[0],
                         .width = pool->layer.kernel[1],
                         .channels = channels,
                         .pixels = pool->out.width,
                         .count = c->count,
                         .x_row = c->cols * c->count,
                         .place = pass->keep,
                         .keeps = pass->training,
                         .y_channel = (size_t)pool->out.height * pool->out.width * c->count};
}

/* ---------- forward ---------- */

/* From which column of the image each of a packed row comes. */
static const int32_t *find_order(const struct conv *c, const struct node *pool, float *scratch)
{
    const size_t width = pool == NULL ? 1 : pool->layer.kernel[1];
    int32_t *order = (int32_t *)(void *)(scratch + c->order), *next = order;

    for (size_t place = 0; place < width; place++) {
        for (size_t x = place; x < c->cols; x += width) {
            for (size_t sample = 0; sample < c->count; sample++)
                *next++ = (int32_t)(x * c->count + sample);
        }
    }
    return order;
}

static const float *pack(struct conv *c, const struct node *pool, const float *image,
                         float *scratch)
{
    const size_t floats = packed_floats(c), row = c->cols * c->count;

    tiles_best()->pack(&(struct pack){.to = scratch + c->packed,
                                      .images = c->layer->kernel[1],
                                      .rows = floats / row,
                                      .cols = row,
                                      .from = image,
                                      .at = find_columns(c, scratch),
                                      .from_row = c->row,
                                      .order = find_order(c, pool, scratch)});
    c->plane = c->plane / c->row * row;
    c->row = row;
    c->column = floats;
    return scratch + c->packed;
}

/* `count` rows of a group's output from y on; x and y of the job are those of the first. */
static void find_rows(const struct conv *c, struct rows job, size_t y, size_t count, float *to)
{
    const size_t step = c->layer->stride[0] * c->row, at_once = c->packs ? count : 1;

    job.x += y * step;
    job.y = to;
    job.cols *= at_once;
    for (size_t i = 0; i < count; i += at_once) {
        tiles_best()->rows(&job);
        job.x += step;
        job.y += job.cols;
    }
}

static void forward_pooled(const struct conv *c, const struct op_pass *pass, struct rows *job,
                           size_t group)
{
    struct pool pool = pool_of(c, pass, c->out);
    const size_t at = group * c->out * pool.y_channel, row = pool.pixels * c->count;

    job->y_row = c->band_rows * pool.x_row;
    pool.x = pass->scratch + c->band;
    pool.x_channel = job->y_row;
    pool.y = pass->y + at;
    pool.place += at;
    if (c->packs) { /* a row of windows is as far from the next everywhere, and is one pixel */
        pool.channels *= pass->tail.pool->out.height;
        pool.count = row;
        pool.pixels = 1;
        pool.x_channel = pool.height * pool.x_row;
        pool.y_channel = row;
    }
    for (size_t y = 0; y < c->rows; y += c->band_rows, pool.y += row, pool.place += row) {
        find_rows(c, *job, y, c->band_rows, pool.x);
        tiles_best()->pool(&pool);
    }
}

static void forward(const struct op_pass *pass)
{
    const struct node *node = pass->node;
    struct conv c = conv_of(node, &pass->tail, pass->count);
    const float *image = read_image(&c, pass->x[0], pass->scratch);
    const float *bias = node->layer.no_bias ? NULL : pass->weights + node->at.bias;

    if (c.packs)
        image = pack(&c, pass->tail.pool, image, pass->scratch);
    struct rows job = {.rows = c.out,
                       .cols = c.cols * c.count,
                       .terms = c.taps,
                       .a_row = c.taps,
                       .a_term = 1,
                       .at = find_taps(&c, pass->scratch),
                       .y_row = c.out_plane};

    for (size_t g = 0; g < c.groups; g++) {
        job.a = pass->weights + node->at.weight + g * c.out * c.taps;
        job.start = bias == NULL ? NULL : bias + g * c.out;
        job.x = image + g * c.in * c.plane;
        if (c.band_rows > 0)
            forward_pooled(&c, pass, &job, g);
        else
            find_rows(&c, job, 0, c.rows, pass->y + g * c.out * c.out_plane);
    }
    tail_forward(&pass->tail, pass->y,
                 shape_size(c.band_rows > 0 ? pass->tail.pool->out : node->out) * c.count);
}

/* ---------- backward ---------- */

/* The gradient by what the pool has read: that of each of its values goes to one.  What no window
 * has read gets 0, and so do the margins. */
static const float *unpool(const struct conv *c, const struct op_pass *pass)
{
    const struct node *node = pass->tail.pool;
    struct pool pool = pool_of(c, pass, c->layer->units);
    const size_t read = pool.pixels * pool.width * c->count;
    float *full = pass->scratch + c->full;

    for (size_t i = 0; i < c->layer->units * c->out_height; i++) {
        const size_t end = i % c->out_height < node->out.height * pool.height ? read : 0;
        float *row = full + i * c->dy_row;

        memset(row, 0, c->margin * sizeof *row);
        memset(row + c->margin + end, 0, (c->dy_row - c->margin - end) * sizeof *row);
    }
    pool.x = full + c->margin;
    pool.x_row = c->dy_row;
    pool.x_channel = c->out_height * c->dy_row;
    pool.y = pass->dy;
    for (size_t y = 0; y < node->out.height; y++) {
        tiles_best()->unpool(&pool);
        pool.x += pool.height * pool.x_row;
        pool.y += pool.pixels * c->count;
        pool.place += pool.pixels * c->count;
    }
    return full;
}

static void find_gradient(const struct conv *c, const struct op_pass *pass, const float *dy)
{
    const struct node *node = pass->node;
    const float *image = read_image(c, pass->x[0], pass->scratch);
    struct dots job = {.rows = c->out,
                       .cols = c->taps,
                       .runs = c->out_height,
                       .len = c->out_width * c->count,
                       .a = dy + c->margin,
                       .a_row = c->out_height * c->dy_row,
                       .a_run = c->dy_row,
                       .at = find_taps(c, pass->scratch),
                       .x = image,
                       .x_run = c->layer->stride[0] * c->row,
                       .y = pass->grad + node->at.weight,
                       .y_row = c->taps};

    for (size_t g = 0; g < c->groups; g++) {
        tiles_best()->dots(&job);
        job.a += c->out * job.a_row;
        job.x += c->in * c->plane;
        job.y += c->out * c->taps;
    }
    if (node->layer.no_bias)
        return;
    job.rows = node->layer.units;
    job.a = dy + c->margin;
    job.y = pass->grad + node->at.bias;
    tiles_best()->sums(&job);
}

/* dy with margins in which the kernel can begin and end, and room for what a stride left out. */
static const float *spread(const struct conv *c, const float *dy, float *to)
{
    const struct nn_layer *l = c->layer;
    const size_t rows = l->units * c->out_height, margin = l->kernel[1] - 1 - l->pad[1];

    if (c->dy_row == c->wide)
        return dy;
    memset(to, 0, rows * c->wide * sizeof *to);
    for (size_t i = 0; i < rows; i++) {
        float *row = to + i * c->wide + margin * c->count;

        if (l->stride[1] == 1) {
            memcpy(row, dy, c->out_width * c->count * sizeof *dy);
            dy += c->out_width * c->count;
            continue;
        }
        for (size_t x = 0; x < c->out_width; x++, dy += c->count)
            memcpy(row + x * l->stride[1] * c->count, dy, c->count * sizeof *dy);
    }
    return to;
}

/* One row of the kernels of a group, for all inputs and outputs. */
static void turn_row(const struct conv *c, const float *weight, float *to)
{
    const size_t width = c->layer->kernel[1], area = c->layer->kernel[0] * width;

    for (size_t channel = 0; channel < c->in; channel++) {
        for (size_t unit = 0; unit < c->out; unit++) {
            const float *row = weight + unit * c->taps + channel * area;

            for (size_t x = 0; x < width; x++)
                to[channel * c->out * area + unit * width + x] = row[width - 1 - x];
        }
    }
}

/*
 * The weights of a group by (in, kernel row, out, kernel column), both kernel axes from last to
 * first.  Where a stride takes every n-th row, a row of the image meets every n-th kernel row:
 * these stand together.
 */
static void turn_weights(const struct conv *c, const float *weight, float *to)
{
    const size_t height = c->layer->kernel[0], width = c->layer->kernel[1];
    const size_t stride = c->layer->stride[0], step = c->out * width;

    for (size_t first = 0; first < stride && first < height; first++) {
        for (size_t n = (height - 1 - first) / stride + 1; n-- > 0; to += step)
            turn_row(c, weight + (first + n * stride) * width, to);
    }
}

/* The kernel rows that meet one row of the image, and the first row of dy that they meet there. */
struct meeting {
    size_t skipped, count; /* of all, in the order of turn_weights */
    size_t dy_row;
};

static struct meeting meet(const struct conv *c, size_t y)
{
    const size_t stride = c->layer->stride[0], kernel = c->layer->kernel[0];
    const size_t first = (y + c->layer->pad[0]) % stride, last = (y + c->layer->pad[0]) / stride;
    struct meeting m = {.skipped = 0};

    for (size_t other = 0; other < first && other < kernel; other++)
        m.skipped += (kernel - 1 - other) / stride + 1;
    if (first >= kernel)
        return m;
    /* Kernel row first + n stride meets row last - n of dy, if there is one. */
    const size_t all = (kernel - 1 - first) / stride + 1;
    const size_t end = all < last + 1 ? all : last + 1;
    const size_t begin = last < c->out_height ? 0 : last + 1 - c->out_height;

    m.skipped += all - end;
    m.count = end > begin ? end - begin : 0;
    m.dy_row = last + 1 - end;
    return m;
}

static void find_dx(const struct conv *c, const struct op_pass *pass, const float *dy)
{
    const size_t kernel = c->layer->kernel[1], terms = c->taps / c->in * c->out;
    const float *wide = spread(c, dy, pass->scratch + c->spread);
    size_t *at = (size_t *)(void *)(pass->scratch + c->table), *next = at;
    struct rows job = {.rows = c->in,
                       .cols = c->width * c->count,
                       .a_row = terms,
                       .a_term = 1,
                       .at = at,
                       .y_row = c->height * c->width * c->count};

    for (size_t row = 0; row < c->layer->kernel[0]; row++) {
        for (size_t channel = 0; channel < c->out; channel++) {
            for (size_t x = 0; x < kernel; x++)
                *next++ = (channel * c->out_height + row) * c->wide + x * c->count;
        }
    }
    for (size_t g = 0; g < c->groups; g++) {
        turn_weights(c, pass->weights + pass->node->at.weight + g * c->out * c->taps,
                     pass->scratch + c->turned);
        for (size_t y = 0; y < c->height; y++) {
            const struct meeting m = meet(c, y);

            job.terms = m.count * c->out * kernel;
            job.a = pass->scratch + c->turned + m.skipped * c->out * kernel;
            job.x = wide + (g * c->out * c->out_height + m.dy_row) * c->wide;
            job.y = pass->dx[0] + g * c->in * job.y_row + y * job.cols;
            tiles_best()->rows(&job);
        }
    }
}

static bool backward(const struct op_pass *pass)
{
    const struct conv c = conv_of(pass->node, &pass->tail, pass->count);
    const struct node *pool = pass->tail.pool;
    const float *dy = pass->dy;

    tail_backward(&pass->tail, pass->y, pass->dy,
                  shape_size(pool == NULL ? pass->node->out : pool->out) * c.count);
    if (pool != NULL)
        dy = unpool(&c, pass);
    find_gradient(&c, pass, dy);
    if (pass->dx[0] != NULL)
        find_dx(&c, pass, dy);
    return op_gradient_is_finite(pass);
}

const struct op op_conv = {.reads = OP_READS_X,
                           .keep = keep,
                           .scratch = scratch,
                           .spill = spill,
                           .forward = forward,
                           .backward = backward};
