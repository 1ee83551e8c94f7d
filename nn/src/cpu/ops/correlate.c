/* SPDX-License-Identifier: MIT */
#include "correlate.h"

#include "../kernels/tiles.h"
#include "rounded.h"

#include <string.h>

enum { PAGE_FLOATS = 1024, CHANNEL_UNIT = 4 };

struct image image_layout(struct image image, bool skips_padding)
{
    const size_t margins = image.before[0] + image.before[1] + image.after[0] + image.after[1];

    image.column = image.count;
    image.phase = image.row = image.size[1] * image.count;
    image.plane = image.size[0] * image.row;
    /* Channels that are whole pages apart would compete for the same cache sets. */
    if (image.phases == 1 && (margins == 0 || (skips_padding && image.plane % PAGE_FLOATS != 0))) {
        image.before[0] = image.before[1] = image.after[0] = image.after[1] = 0;
        return image;
    }
    image.phase =
        div_ceil(image.before[1] + image.size[1] + image.after[1], image.phases) * image.count;
    image.row = image.phases * image.phase;
    image.plane = (image.before[0] + image.size[0] + image.after[0]) * image.row;
    if (image.count >= 8)
        image.plane = (div_ceil(image.plane, ROWS_PANEL) | 1) * ROWS_PANEL;
    image.floats = whole_lines(image.channels * image.plane);
    return image;
}

struct image image_in_place(struct image image)
{
    return image_layout((struct image){.channels = image.channels,
                                       .size = {image.size[0], image.size[1]},
                                       .count = image.count,
                                       .phases = 1},
                        false);
}

struct image image_of_input(const struct node *node, size_t count, bool skips_padding)
{
    const uint32_t *pad = node->layer.pad;

    return image_layout((struct image){.channels = node->in.channels,
                                       .size = {node->in.height, node->in.width},
                                       .count = count,
                                       .before = {pad[0], pad[1]},
                                       .after = {pad[0], pad[1]},
                                       .phases = node->layer.stride[1]},
                        skips_padding);
}

struct load {
    const struct image *image;
    float *to;
};

/* Copies some rows of a channel, and clears the margins that are next to them. */
static void load_rows(const struct load *load, size_t channel, struct range rows)
{
    const struct image *m = load->image;
    const struct tiles *tiles = tiles_best();
    const size_t row = m->size[1] * m->count, height = rows.end - rows.first;
    const size_t first = rows.first == 0 ? 0 : (m->before[0] + rows.first) * m->row;
    const size_t end = rows.end == m->size[0] ? m->plane : (m->before[0] + rows.end) * m->row;
    const float *from = m->data + (channel * m->size[0] + rows.first) * row;
    float *plane = load->to + channel * m->plane;
    float *to = plane + (m->before[0] + rows.first) * m->row;

    memset(plane + first, 0, (end - first) * sizeof *plane);
    if (m->phases == 1) {
        tiles->copy(&(struct copy){to + m->before[1] * m->count, m->row, from, row, height, row});
        return;
    }
    for (size_t x = 0; x < size_min(m->phases, m->size[1]); x++) {
        struct copy pixels = {.to = to + image_column(m, m->before[1] + x),
                              .to_row = m->count,
                              .from = from + x * m->count,
                              .from_row = m->phases * m->count,
                              .rows = div_ceil(m->size[1] - x, m->phases),
                              .cols = m->count};

        for (size_t y = 0; y < height; y++, pixels.to += m->row, pixels.from += row)
            tiles->copy(&pixels);
    }
}

/* An item is a row of a channel. */
static void load_part(const void *arg, struct part part)
{
    const struct load *load = arg;
    const size_t height = load->image->size[0];

    for (size_t channel = part.first / height; channel * height < part.end; channel++)
        load_rows(load, channel, rows_of_channel(part, channel, height));
}

void image_load(struct image *image, const struct op_pass *pass, const float *from, float *memory)
{
    image->data = from;
    if (image->floats == 0)
        return;
    split(pass, image->channels * image->size[0], image->floats * COST_OF_VALUE, load_part,
          &(struct load){image, memory});
    image->data = memory;
}

size_t image_column(const struct image *image, size_t x)
{
    if (image->phases == 1)
        return x * image->column;
    return x % image->phases * image->phase + x / image->phases * image->column;
}

/* Each pixel at the border would round its weights anew. */
bool correlation_skips_padding(const struct node *node, size_t count)
{
    return count % ROWS_PANEL == 0 && !rounded_applies(node);
}

size_t correlation_workspace(size_t terms)
{
    return whole_lines(2 * terms * sizeof(size_t) / sizeof(float));
}

static size_t terms_of(const struct correlation *c)
{
    return c->in * c->axis[0].taps * c->axis[1].taps;
}

/* The taps of an output that are inside the image. */
static struct range taps_inside(const struct axis *axis, size_t size, size_t output)
{
    const ptrdiff_t first = axis->pad - (ptrdiff_t)(output * axis->stride);
    const ptrdiff_t end = first + (ptrdiff_t)size;

    return (struct range){first < 0 ? 0 : size_min((size_t)first, axis->taps),
                          end < 0 ? 0 : size_min((size_t)end, axis->taps)};
}

/* Neighbouring outputs along an axis that use the same taps. */
struct span {
    size_t first, end;
    size_t tap, taps;
    size_t pixel; /* that the first tap of the first output reads, counting the margin */
};

static struct span next_span(const struct correlation *c, int idx, size_t first, size_t end)
{
    const struct axis *axis = &c->axis[idx];
    struct range taps = {0, axis->taps};
    size_t next = end;

    if (c->skips_padding) {
        taps = taps_inside(axis, c->image.size[idx], first);
        for (next = first + 1; next < end; next++) {
            const struct range other = taps_inside(axis, c->image.size[idx], next);

            if (other.first != taps.first || other.end != taps.end)
                break;
        }
    }
    return (struct span){first, next, taps.first, taps.end - taps.first,
                         first * axis->stride + taps.first + c->image.before[idx] -
                             (size_t)axis->pad};
}

/* Extends a table of `len` offsets to `times` as many, each copy `step` further on. */
static void repeat(size_t *at, size_t len, size_t times, size_t step)
{
    for (size_t done = 1; done < times; done *= 2) {
        const size_t count = size_min(done, times - done) * len;

        for (size_t i = 0; i < count; i++)
            at[done * len + i] = at[i] + done * step;
    }
}

/* Extends a table for one row of taps to all rows and channels. */
static void fill_table(const struct correlation *c, const struct span span[2], size_t *at,
                       size_t row, size_t channel)
{
    if (c->rows_first) {
        repeat(at, span[1].taps, c->in, channel);
        repeat(at, span[1].taps * c->in, span[0].taps, row);
    } else {
        repeat(at, span[1].taps, span[0].taps, row);
        repeat(at, span[1].taps * span[0].taps, c->in, channel);
    }
}

static void find_terms(const struct correlation *c, const struct span span[2], size_t *at,
                       struct rows *job)
{
    const size_t width = c->axis[1].taps, a_row = c->rows_first ? c->in * width : width;
    size_t *a_at = at + job->terms;

    for (size_t k = 0; k < span[1].taps; k++) {
        at[k] = span[0].pixel * c->image.row + image_column(&c->image, span[1].pixel + k);
        a_at[k] = span[0].tap * a_row + span[1].tap + k;
    }
    if (terms_of(c) == c->in) {
        job->x += at[0];
        job->x_row = c->image.plane;
        return;
    }
    fill_table(c, span, at, c->image.row, c->image.plane);
    job->at = at;
    if (job->terms < terms_of(c)) {
        fill_table(c, span, a_at, a_row, c->rows_first ? width : c->axis[0].taps * width);
        job->a_at = a_at;
    }
}

static void correlate_spans(const struct correlation *c, const struct patch *patch,
                            const struct span span[2])
{
    const size_t count = c->image.count, row = c->axis[1].outputs * count;
    struct rows job = {.cols = (span[1].end - span[1].first) * count,
                       .terms = c->in * span[0].taps * span[1].taps,
                       .a_row = terms_of(c),
                       .a_term = 1,
                       .x = c->image.data,
                       .y = patch->y + (span[0].first - patch->rows.first) * row +
                            span[1].first * count,
                       .y_row = patch->y_channel,
                       .runs = span[0].end - span[0].first,
                       .x_run = c->axis[0].stride * c->image.row,
                       .y_run = row,
                       .merges = patch->y_level != 0,
                       .y_level = patch->y_level};

    if (job.terms > 0)
        find_terms(c, span, (size_t *)(void *)patch->workspace, &job);
    if (job.x_run == job.cols && job.y_run == job.cols) {
        job.cols *= job.runs;
        job.runs = 1;
    }
    const float *x = job.x;

    for (size_t i = patch->channels.first; i < patch->channels.end; i += job.rows) {
        job.rows = size_min(patch->channels.end - i, c->out - i % c->out);
        job.a = c->weights + i * job.a_row;
        job.x = x + i / c->out * c->in * c->image.plane;
        job.start = c->bias == NULL ? NULL : c->bias + i;
        if (c->rounds)
            rounded_rows(&job, 1);
        else
            tiles_best()->rows(&job);
        job.y += job.rows * job.y_row;
    }
}

void correlate(const struct correlation *c, const struct patch *patch)
{
    struct span span[2];

    for (size_t y = patch->rows.first; y < patch->rows.end; y = span[0].end) {
        span[0] = next_span(c, 0, y, patch->rows.end);
        for (size_t x = 0; x < c->axis[1].outputs; x = span[1].end) {
            span[1] = next_span(c, 1, x, c->axis[1].outputs);
            correlate_spans(c, patch, span);
        }
    }
}

/* The outputs as (down) ranges of rows by (across) ranges of channels. */
struct grid {
    size_t down, across;
    size_t bands, band, channels;
    void (*fn)(const void *arg, struct patch patch);
    const void *arg;
};

static void run_cells(const void *arg, struct part part)
{
    const struct grid *g = arg;
    const size_t units = div_ceil(g->channels, CHANNEL_UNIT);

    for (size_t cell = part.first; cell < part.end; cell++) {
        const size_t i = cell / g->across, j = cell % g->across;
        const struct patch patch = {
            .channels = {units * j / g->across * CHANNEL_UNIT,
                         size_min(units * (j + 1) / g->across * CHANNEL_UNIT, g->channels)},
            .rows = {g->bands * i / g->down * g->band, g->bands * (i + 1) / g->down * g->band},
            .workspace = part.workspace};

        g->fn(g->arg, patch);
    }
}

void correlation_split(const struct correlation *c, const struct op_pass *pass, size_t band,
                       void (*fn)(const void *arg, struct patch patch), const void *arg)
{
    const size_t channels = c->image.channels / c->in * c->out, rows = c->axis[0].outputs;
    const size_t cost =
        channels * rows * c->axis[1].outputs * c->image.count * (terms_of(c) + COST_OF_VALUE);
    const size_t threads = split_width(pass, cost), units = div_ceil(channels, CHANNEL_UNIT);
    struct grid grid = {1, 1, rows / band, band, channels, fn, arg};
    size_t best = SIZE_MAX;

    /* Minimize the largest cell.  Reading its input costs about as much as four more units. */
    for (size_t down = 1; down <= size_min(threads, grid.bands); down++) {
        const size_t across = size_min(threads / down, units);
        const size_t largest = div_ceil(grid.bands, down) * (div_ceil(units, across) + 4);

        if (largest < best) {
            best = largest;
            grid.down = down;
            grid.across = across;
        }
    }
    split(pass, grid.down * grid.across, cost, run_cells, &grid);
}
