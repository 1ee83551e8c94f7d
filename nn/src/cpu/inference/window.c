/* SPDX-License-Identifier: MIT */
/* The layers in which the channels of a blocked value do not meet.  They go row by row. */
#include "pass.h"

enum { FLAT_RUN = 1024 }; /* floats that are activated at once */

/* A row of one block of the output.  Rows are numbered (sample, block, y). */
struct row {
    size_t block;
    struct pixel start;
};

static size_t rows_of(const struct infer_pass *pass)
{
    return pass->op.count * div_ceil(pass->y->shape.channels, BLOCK) * pass->y->shape.height;
}

static struct row row_at(const struct infer_pass *pass, size_t idx)
{
    const size_t blocks = div_ceil(pass->y->shape.channels, BLOCK), height = pass->y->shape.height;

    return (struct row){idx / height % blocks, {idx / height / blocks, idx % height, 0}};
}

static void next_row(const struct infer_pass *pass, struct row *row)
{
    if (++row->start.y < pass->y->shape.height)
        return;
    row->start.y = 0;
    if (++row->block * BLOCK >= pass->y->shape.channels)
        *row = (struct row){.start.sample = row->start.sample + 1};
}

static size_t cost_of(const struct infer_pass *pass)
{
    return pass->op.count * shape_size(pass->x[0]->shape) * COST_OF_VALUE;
}

/* ---------- windows ---------- */

/* The largest of one value is that value. */
static const struct nn_layer identity = {.kind = NN_MAX_POOL, .kernel = {1, 1}, .stride = {1, 1}};

/* The pixels that an output reads along an axis, counted from the start of the padding.  A pool
 * leaves the padding out, and a convolution multiplies it. */
static struct range taps_of(const struct nn_layer *l, int axis, size_t output, size_t size)
{
    const size_t first = output * l->stride[axis], end = first + l->kernel[axis];

    if (l->kind == NN_CONV)
        return (struct range){first, end};
    return (struct range){size_max(first, l->pad[axis]), size_min(end, size + l->pad[axis])};
}

/* `whole` are the outputs whose windows have their full width. */
static void slide_along(const struct infer_pass *pass, const struct nn_layer *l, struct row row,
                        struct range whole, struct windows *job)
{
    const struct value *x = pass->x[0];
    const struct range rows = taps_of(l, 0, row.start.y, x->shape.height);

    job->rows = rows.end - rows.first;
    for (struct pixel output = row.start; output.x < pass->y->shape.width; output.x += job->count) {
        const struct range cols = taps_of(l, 1, output.x, x->shape.width);
        const struct pixel corner = {output.sample, rows.first - l->pad[0], cols.first - l->pad[1]};

        job->count = output.x == whole.first ? whole.end - whole.first : 1;
        job->cols = cols.end - cols.first;
        job->first = infer_spot(pass, output, corner);
        job->x = pass->op.x[0] + row.block * x->plane + job->first.x;
        blocked_best()->windows(job);
    }
}

/* If no window has its full width, the range starts behind the last output. */
static struct range whole_windows(const struct infer_pass *pass, const struct nn_layer *l)
{
    const size_t width = pass->y->shape.width;
    struct range whole = {width, width};

    for (size_t x = 0; x < width; x++) {
        const struct range cols = taps_of(l, 1, x, pass->x[0]->shape.width);

        if (cols.end - cols.first == l->kernel[1])
            whole = (struct range){size_min(whole.first, x), x + 1};
    }
    return whole;
}

static void slide_rows(const void *arg, struct part part)
{
    const struct infer_pass *pass = arg;
    const struct nn_layer *l = pass->step->node == NULL ? &identity : &pass->step->node->layer;
    const size_t taps = (size_t)l->kernel[0] * l->kernel[1];
    const struct range whole = whole_windows(pass, l);
    struct row row = row_at(pass, part.first);
    struct finish finish;
    struct windows job = {.kind = l->kind == NN_MAX_POOL ? WINDOW_MAX : WINDOW_MEAN,
                          .x_row = pass->x[0]->row,
                          .x_window = (size_t)l->stride[1] * BLOCK,
                          .share = (float)(1.0 / (double)taps),
                          .lines = 1,
                          .line = {l->stride[0] * pass->x[0]->row,
                                   pass->x[1] == NULL ? 0 : pass->x[1]->row, pass->y->row},
                          .finish = &finish};

    for (size_t i = part.first; i < part.end; i += job.lines, next_row(pass, &row)) {
        finish = infer_finish(pass, row.block);
        if (l->kind == NN_CONV) {
            /* All its windows have the same size. */
            job.lines = size_min(part.end - i, pass->y->shape.height - row.start.y);
            job.kind = WINDOW_WEIGHTED;
            job.weights = pass->weights.packed + row.block * BLOCK * taps;
            job.start = pass->weights.bias + row.block * BLOCK;
        }
        slide_along(pass, l, row, whole, &job);
        row.start.y += job.lines - 1;
    }
}

void infer_window(const struct infer_pass *pass)
{
    split(&pass->op, rows_of(pass), cost_of(pass), slide_rows, pass);
}

/* ---------- activations ---------- */

static void activate(const struct infer_pass *pass, size_t from, size_t to, size_t count)
{
    op_activate(pass->step->node, pass->op.y + to, pass->op.x[0] + from, count);
}

static void activate_rows(const void *arg, struct part part)
{
    const struct infer_pass *pass = arg;
    struct row row = row_at(pass, part.first);

    for (size_t i = part.first; i < part.end; i++, next_row(pass, &row)) {
        activate(pass, row.block * pass->x[0]->plane + pixel_offset(pass->x[0], row.start),
                 row.block * pass->y->plane + pixel_offset(pass->y, row.start),
                 (size_t)pass->y->shape.width * BLOCK);
    }
}

static void activate_runs(const void *arg, struct part part)
{
    const struct infer_pass *pass = arg;
    const size_t floats = pass->op.count * pass->y->sample;

    for (size_t at = part.first * FLAT_RUN; at < part.end * FLAT_RUN; at += FLAT_RUN)
        activate(pass, at, at, size_min(floats - at, FLAT_RUN));
}

void infer_activate(const struct infer_pass *pass)
{
    const size_t runs = div_ceil(pass->op.count * pass->y->sample, FLAT_RUN);

    /* Without margins, nobody minds what the gaps between the planes hold. */
    if (pass->y->origin == 0 && value_is_alike(pass->x[0], pass->y))
        split(&pass->op, runs, cost_of(pass), activate_runs, pass);
    else
        split(&pass->op, rows_of(pass), cost_of(pass), activate_rows, pass);
}
