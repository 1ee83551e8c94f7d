/* SPDX-License-Identifier: MIT */
#include "value.h"

#include "../kernels/tiles.h"

enum { FLAT_RUN = 1024 }; /* values of each sample that are copied at once */

struct value value_layout(enum form form, struct nn_shape shape, const uint32_t margin[2])
{
    struct value value = {.form = form, .shape = shape, .sample = shape_size(shape)};

    if (form == FORM_GROUPED)
        return value;
    value.margin[0] = margin[0];
    value.margin[1] = margin[1];
    value.pixel = form == FORM_BLOCKED ? BLOCK : 1;
    /* The margin to the right of a row is that to the left of the next. */
    value.row = ((size_t)shape.width + margin[1]) * value.pixel;
    value.plane = (shape.height + 2 * (size_t)margin[0]) * value.row + margin[1] * value.pixel;
    value.origin = margin[0] * value.row + margin[1] * value.pixel;
    /* Strides of an odd number of cache lines spread planes and samples over the cache's sets. */
    if (form == FORM_BLOCKED)
        value.plane |= BLOCK;
    value.sample = whole_lines(div_ceil(shape.channels, value.pixel) * value.plane) | BLOCK;
    return value;
}

struct value value_of_caller(struct nn_shape shape)
{
    struct value value = value_layout(FORM_PLANAR, shape, (const uint32_t[]){0, 0});

    value.sample = shape_size(shape);
    return value;
}

bool value_is_alike(const struct value *a, const struct value *b)
{
    return a->form == b->form && a->shape.channels == b->shape.channels &&
           a->shape.height == b->shape.height && a->shape.width == b->shape.width &&
           a->margin[0] == b->margin[0] && a->margin[1] == b->margin[1];
}

size_t value_channel(const struct value *value, size_t channel)
{
    if (value->form == FORM_BLOCKED)
        return channel / BLOCK * value->plane + channel % BLOCK;
    return channel * value->plane;
}

/* ---------- copies ---------- */

/* A copy goes box by box.  A box is one row of up to a block of channels, of a group of samples. */
enum { AXIS_X, AXIS_CHANNEL, AXIS_SAMPLE, AXES };

struct box {
    size_t sample, channel, y, x; /* its corner */
    size_t size[AXES];
};

/* Where a box lies in a value. */
struct place {
    size_t at, stride[AXES];
};

struct copying {
    const struct value_copy *copy;
    size_t count;
    bool is_flat;        /* a sample is copied as if it were one long row */
    size_t rows, blocks; /* boxes of each group */
};

/* Are the values of a sample evenly spaced, in the order (channel, y, x)? */
static bool is_flat(const struct value *value)
{
    if (value->form == FORM_BLOCKED)
        return value->plane == BLOCK;
    return value->margin[0] == 0 && value->margin[1] == 0;
}

static struct place place_of(const struct copying *c, const struct value *value,
                             const struct box *box)
{
    const struct nn_shape shape = c->copy->shape;
    const size_t start = box->sample * value->sample;

    if (value->form == FORM_GROUPED) {
        const size_t samples = box->size[AXIS_SAMPLE], plane = (size_t)shape.height * shape.width;
        const size_t idx = box->channel * plane + box->y * shape.width + box->x;

        return (struct place){start + idx * samples, {samples, plane * samples, 1}};
    }
    if (c->is_flat)
        return (struct place){start + box->x, {1, 0, value->sample}};
    return (struct place){start + value->origin + value_channel(value, box->channel) +
                              box->y * value->row,
                          {value->pixel, value_channel(value, 1), value->sample}};
}

/* The longest axis along which the floats of a box are adjacent; AXES if there is none. */
static int adjacent_axis(const struct place *place, const struct box *box)
{
    int best = AXES;

    for (int axis = 0; axis < AXES; axis++) {
        const bool is_adjacent = place->stride[axis] == 1 || box->size[axis] == 1;

        if (is_adjacent && (best == AXES || box->size[axis] > box->size[best]))
            best = axis;
    }
    return best;
}

static void copy_box(const struct copying *c, const struct box *box)
{
    const struct place from = place_of(c, c->copy->source, box);
    const struct place to = place_of(c, c->copy->target, box);
    const int cols = adjacent_axis(&from, box), to_cols = adjacent_axis(&to, box);
    const bool transposes = cols != to_cols;
    const int rows = transposes ? to_cols : (cols == AXIS_X ? AXIS_CHANNEL : AXIS_X);
    const int outer = AXIS_X + AXIS_CHANNEL + AXIS_SAMPLE - rows - cols;

    assert(cols < AXES);
    assert(to_cols < AXES);
    for (size_t i = 0; i < box->size[outer]; i++) {
        const struct copy matrix = {.to = c->copy->to + to.at + i * to.stride[outer],
                                    .to_row = to.stride[transposes ? cols : rows],
                                    .from = c->copy->from + from.at + i * from.stride[outer],
                                    .from_row = from.stride[rows],
                                    .rows = box->size[rows],
                                    .cols = box->size[cols]};

        (transposes ? tiles_best()->transpose : tiles_best()->copy)(&matrix);
    }
}

static void copy_boxes(const void *arg, struct part part)
{
    const struct copying *c = arg;
    const struct nn_shape shape = c->copy->shape;

    for (size_t i = part.first; i < part.end; i++) {
        struct box box = {.sample = i / c->rows / c->blocks * GROUP_SAMPLES};

        box.size[AXIS_SAMPLE] = size_min(c->count - box.sample, GROUP_SAMPLES);
        if (c->is_flat) {
            box.x = i % c->rows * FLAT_RUN;
            box.size[AXIS_X] = size_min(shape_size(shape) - box.x, FLAT_RUN);
            box.size[AXIS_CHANNEL] = 1;
        } else {
            box.channel = i / c->rows % c->blocks * BLOCK;
            box.y = i % c->rows;
            box.size[AXIS_X] = shape.width;
            box.size[AXIS_CHANNEL] = size_min(shape.channels - box.channel, BLOCK);
        }
        copy_box(c, &box);
    }
}

void value_copy(const struct op_pass *pass, const struct value_copy *copy)
{
    const size_t size = shape_size(copy->shape);
    struct copying c = {copy, pass->count, is_flat(copy->source) && is_flat(copy->target),
                        copy->shape.height, div_ceil(copy->shape.channels, BLOCK)};

    if (c.is_flat) {
        c.rows = div_ceil(size, FLAT_RUN);
        c.blocks = 1;
    }
    split(pass, div_ceil(c.count, GROUP_SAMPLES) * c.blocks * c.rows,
          c.count * size * COST_OF_VALUE, copy_boxes, &c);
}
