/* SPDX-License-Identifier: MIT */
#include "unfold.h"

#include "../kernels/tiles.h"
#include "rounded.h"

enum {
    CHANNELS_MIN = 32,
    SAMPLES_MIN = 8,
    TAPS_MAX = 9,
    /* A panel's pixels, of which the outer two may be cut. */
    SEGMENTS_MAX = ROWS_PANEL / SAMPLES_MIN + 1,
    LINE_FLOATS = 16,
    LINES_MAX = 768, /* about as many as one panel's product has time to prefetch */

    /* A block's weights and sums stay in the second-level cache. */
    BLOCK_TERMS = 144,
    BLOCK_PANELS = 16,
    BLOCK_ROWS = 264
};

bool unfold_applies(const struct node *node, size_t count)
{
    const struct nn_layer *l = &node->layer;

    return count >= SAMPLES_MIN && !correlation_skips_padding(node, count) &&
           !rounded_applies(node) &&
           size_min(node->in.channels, l->units) / l->groups >= CHANNELS_MIN &&
           (size_t)l->kernel[0] * l->kernel[1] <= TAPS_MAX;
}

/* Columns of a panel that are neighbours in a channel of the image, or all in the padding. */
struct segment {
    size_t from;
    uint32_t len;
    bool is_padding;
};

/* What one tap reads for one panel, from left to right. */
struct segments {
    struct segment list[SEGMENTS_MAX];
    size_t count;
};

/* Some columns of some output channels of one group. */
struct block {
    const struct correlation *c;
    const float *image; /* of the group */
    struct rows job;    /* for the first panel and term */
    size_t cols, panels;
    struct range reads; /* of a channel */
    struct segments segments[BLOCK_PANELS][TAPS_MAX];
};

static void append(struct segments *segments, struct segment next)
{
    if (segments->count > 0) {
        struct segment *last = &segments->list[segments->count - 1];

        if (last->is_padding == next.is_padding &&
            (next.is_padding || last->from + last->len == next.from)) {
            last->len += next.len;
            return;
        }
    }
    assert(segments->count < SEGMENTS_MAX);
    segments->list[segments->count++] = next;
}

/* Samples of one output pixel, within one panel. */
struct spot {
    size_t y, x, sample, len;
};

static void append_spot(struct block *b, struct segments *taps, struct spot spot)
{
    const struct axis *axis = b->c->axis;
    const struct image *image = &b->c->image;
    /* Above and left of the image, coordinates wrap around to very large numbers. */
    const size_t top = spot.y * axis[0].stride - (size_t)axis[0].pad;
    const size_t left = spot.x * axis[1].stride - (size_t)axis[1].pad;

    for (size_t y = top; y != top + axis[0].taps; y++) {
        for (size_t x = left; x != left + axis[1].taps; x++) {
            const bool is_padding = y >= image->size[0] || x >= image->size[1];
            const size_t from = y * image->row + x * image->count + spot.sample;

            append(taps++, (struct segment){from, (uint32_t)spot.len, is_padding});
            if (is_padding)
                continue;
            b->reads.first = size_min(b->reads.first, from);
            b->reads.end = size_max(b->reads.end, from + spot.len);
        }
    }
}

/* `first` counts the columns of all rows of the output. */
static void find_segments(struct block *b, size_t first)
{
    const size_t count = b->c->image.count, width = b->c->axis[1].outputs;
    struct spot spot = {first / count / width, first / count % width, first % count, 0};

    b->reads = (struct range){SIZE_MAX, 0};
    for (size_t col = 0; col < b->cols; col += spot.len) {
        struct segments *taps = b->segments[col / ROWS_PANEL];

        for (size_t tap = 0; col % ROWS_PANEL == 0 && tap < TAPS_MAX; tap++)
            taps[tap].count = 0;
        spot.len = size_min(count - spot.sample, ROWS_PANEL - col % ROWS_PANEL);
        spot.len = size_min(spot.len, b->cols - col);
        append_spot(b, taps, spot);
        spot.sample += spot.len;
        if (spot.sample < count)
            continue;
        spot.sample = 0;
        if (++spot.x == width) {
            spot.x = 0;
            spot.y++;
        }
    }
}

/* Consecutive terms: for each of some channels, the same taps. */
struct terms {
    struct range channels, taps;
};

static void unfold(const struct block *b, size_t panel, struct terms terms, float *to)
{
    static const float zeros[ROWS_PANEL];
    const struct tiles *tiles = tiles_best();
    const size_t plane = b->c->image.plane;
    const float *image = b->image + terms.channels.first * plane;
    struct copy copy = {.to_row = (terms.taps.end - terms.taps.first) * ROWS_PANEL,
                        .rows = terms.channels.end - terms.channels.first};

    for (size_t tap = terms.taps.first; tap < terms.taps.end; tap++) {
        const struct segments *segments = &b->segments[panel][tap];

        copy.to = to + (tap - terms.taps.first) * ROWS_PANEL;
        for (const struct segment *s = segments->list; s < segments->list + segments->count; s++) {
            copy.from = s->is_padding ? zeros : image + s->from;
            copy.from_row = s->is_padding ? 0 : plane;
            copy.cols = s->len;
            tiles->copy(&copy);
            copy.to += s->len;
        }
    }
}

/* What the product of one panel prefetches.  The addresses may lie outside the operands. */
struct lines {
    uintptr_t list[LINES_MAX];
    size_t count;
};

/* Adds these floats of some rows of a matrix, for as many rows as fit. */
static void want(struct lines *lines, const float *matrix, size_t stride, struct range rows,
                 struct range floats)
{
    const size_t per_row = div_ceil(floats.end - floats.first, LINE_FLOATS);
    size_t count = lines->count;

    for (size_t i = rows.first; i < rows.end && count + per_row <= LINES_MAX; i++) {
        const uintptr_t row = (uintptr_t)matrix + (i * stride + floats.first) * sizeof *matrix;

        for (size_t j = 0; j < per_row; j++)
            lines->list[count + j] = row + j * LINE_FLOATS * sizeof *matrix;
        count += per_row;
    }
    lines->count = count;
}

/* Each panel prefetches a share of the image and the weights for the terms after these.  After the
 * last terms, it is the image for the next block of columns. */
static void want_operands(struct lines *lines, const struct block *b, size_t panel,
                          struct range channels, struct range later)
{
    const struct correlation *c = b->c;
    const size_t first = channels.end == c->in ? 0 : channels.end;
    const size_t count = size_min(channels.end - channels.first, c->in - first);
    const size_t shift =
        later.first < later.end ? 0 : b->cols * c->axis[0].stride * c->axis[1].stride;
    const struct range images = {first + count * panel / b->panels,
                                 first + count * (panel + 1) / b->panels};
    const struct range rows = {b->job.rows * panel / b->panels,
                               b->job.rows * (panel + 1) / b->panels};

    if (b->reads.first < b->reads.end)
        want(lines, b->image, c->image.plane, images,
             (struct range){b->reads.first + shift, b->reads.end + shift});
    want(lines, b->job.a, b->job.a_row, rows, later);
}

/* Adds some terms to all sums of the block.  `done` terms came before them. */
static void add_terms(const struct block *b, struct terms terms, size_t done)
{
    _Alignas(64) float x[BLOCK_TERMS * ROWS_PANEL];
    const size_t count =
        (terms.channels.end - terms.channels.first) * (terms.taps.end - terms.taps.first);
    const struct range later = {done + count, size_min(done + 2 * count, b->job.a_row)};
    const struct range rows = {0, b->job.rows}, next_panel = {ROWS_PANEL, 2 * ROWS_PANEL};
    struct rows job = b->job;
    struct lines lines;

    job.terms = count;
    job.a += done;
    job.x = x;
    job.resumes = done > 0;
    job.lines = lines.list;
    if (later.first < later.end)
        job.merges = 0;
    for (size_t panel = 0; panel < b->panels; panel++, job.y += ROWS_PANEL) {
        lines.count = 0;
        want_operands(&lines, b, panel, terms.channels, later);
        if (done == 0 || job.merges > 0)
            want(&lines, job.merges > 0 ? job.y - job.y_level : job.y, job.y_row, rows, next_panel);
        job.line_count = lines.count;
        job.cols = size_min(b->cols - panel * ROWS_PANEL, ROWS_PANEL);
        unfold(b, panel, terms, x);
        tiles_best()->rows(&job);
    }
}

static void multiply_block(const struct block *b)
{
    const struct correlation *c = b->c;
    const size_t area = c->axis[0].taps * c->axis[1].taps;
    const size_t taps = c->rows_first ? c->axis[1].taps : area; /* that follow each other */
    const size_t channels = even_block(c->in, BLOCK_TERMS / taps, 1);

    for (size_t tap = 0; tap < area; tap += taps) {
        for (size_t i = 0; i < c->in; i += channels) {
            const struct terms terms = {{i, size_min(i + channels, c->in)}, {tap, tap + taps}};

            add_terms(b, terms, tap * c->in + i * taps);
        }
    }
}

void unfold_correlate(const struct correlation *c, const struct patch *patch)
{
    const size_t row = c->axis[1].outputs * c->image.count;
    const size_t cols = (patch->rows.end - patch->rows.first) * row;
    const size_t block_cols = even_block(cols, BLOCK_PANELS * ROWS_PANEL, ROWS_PANEL);
    const struct range channels = patch->channels;
    struct block b;

    b.c = c;
    b.job = (struct rows){.a_row = c->in * c->axis[0].taps * c->axis[1].taps,
                          .a_term = 1,
                          .x_row = ROWS_PANEL,
                          .y_row = patch->y_channel,
                          .merges = patch->y_level != 0,
                          .y_level = patch->y_level};
    for (size_t col = 0; col < cols; col += block_cols) {
        b.cols = size_min(cols - col, block_cols);
        b.panels = div_ceil(b.cols, ROWS_PANEL);
        find_segments(&b, patch->rows.first * row + col);
        for (size_t i = channels.first; i < channels.end; i += b.job.rows) {
            b.job.rows = size_min(size_min(channels.end - i, c->out - i % c->out), BLOCK_ROWS);
            b.job.a = c->weights + i * b.job.a_row;
            b.job.start = c->bias == NULL ? NULL : c->bias + i;
            b.job.y = patch->y + (i - channels.first) * patch->y_channel + col;
            b.image = c->image.data + i / c->out * c->in * c->image.plane;
            multiply_block(&b);
        }
    }
}
