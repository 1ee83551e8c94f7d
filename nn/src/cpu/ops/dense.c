/* SPDX-License-Identifier: MIT */
/*
 * y (units, count) = W (units, inputs) x (inputs, count) + b, then what the tail does.
 *
 * A single sample has no other beside it: there W x is dots of whole rows of W, and the gradient by
 * x a sum of them.
 */
#include "dense.h"

#include "../kernels/kernels.h"
#include "../kernels/sparse.h"
#include "rounded.h"
#include "split.h"

#include <float.h>
#include <string.h>

/* The start of the factors.  After it, from the next cache line on, come x transposed, in panels of
 * (count, width) so that a tile reads contiguous memory, and then dy.  A node that
 * rounds has words in its panels, and the words of dy between these and dy itself. */
struct factors_head {
    uint32_t largest_x; /* the bits of its magnitude */
    bool skips;         /* the zeros of dy */
    uint64_t masks[];   /* of the rows of dy */
};

/* x turned round for the gradient of the weights. */
static size_t scratch(const struct node *node, const struct tail *tail, size_t count)
{
    (void)tail;
    return count == 1 ? 0 : shape_size(node->in) * count;
}

static struct spill spill(const struct node *node, const struct tail *tail, size_t count)
{
    return (struct spill){.backward = scratch(node, tail, count)};
}

/* With few samples, reading a weight costs more than using it. */
static size_t cost_of(const struct op_pass *pass)
{
    return pass->node->layer.units * shape_size(pass->node->in) * size_max(pass->count, 8);
}

struct rows dense_output_job(const struct op_pass *pass, struct range part)
{
    const struct node *node = pass->node;
    const size_t count = pass->count, inputs = shape_size(node->in);

    return (struct rows){.rows = part.end - part.first,
                         .cols = count,
                         .terms = inputs,
                         .a = pass->weights + node->at.weight + part.first * inputs,
                         .a_row = inputs,
                         .a_term = 1,
                         .x = pass->x[0],
                         .x_row = count,
                         .start = node->layer.no_bias ? NULL
                                                      : pass->weights + node->at.bias + part.first,
                         .y = pass->y + part.first * count,
                         .y_row = count};
}

struct rows dense_input_gradient_job(const struct op_pass *pass, struct range part)
{
    const struct node *node = pass->node;
    const size_t count = pass->count, inputs = shape_size(node->in);

    return (struct rows){.rows = part.end - part.first,
                         .cols = count,
                         .terms = node->layer.units,
                         .a = pass->weights + node->at.weight + part.first,
                         .a_row = 1,
                         .a_term = inputs,
                         .x = pass->dy,
                         .x_row = count,
                         .streams = part.end - part.first == inputs,
                         .y = pass->dx[0] + part.first * count,
                         .y_row = count};
}

void dense_output_range(const struct op_pass *pass, struct range part, const float *next_x)
{
    struct rows job = dense_output_job(pass, part);

    job.streams = next_x == NULL;
    job.next_x = next_x;
    if (pass->training && rounded_applies(pass->node)) {
        rounded_rows(&job, 1);
    } else if (!dense_sums_in_lanes(pass->count)) {
        tiles_best()->rows(&job);
    } else {
        tiles_best()->dots(&(struct dots){.rows = job.rows,
                                          .cols = 1,
                                          .runs = 1,
                                          .len = job.terms,
                                          .a = job.a,
                                          .a_row = job.a_row,
                                          .x = job.x,
                                          .at = &(size_t){0},
                                          .y = job.y,
                                          .y_row = 1});
        for (size_t i = 0; i < job.rows && job.start != NULL; i++)
            job.y[i] += job.start[i];
    }
    tail_forward(&pass->tail, job.y, job.rows * job.cols);
}

static void forward_units(const void *arg, struct part part)
{
    dense_output_range(arg, (struct range){part.first, part.end}, NULL);
}

static void forward(const struct op_pass *pass)
{
    split(pass, pass->node->layer.units, cost_of(pass), forward_units, pass);
}

static void multiply(const struct node *node, const struct rows *job)
{
    if (rounded_applies(node))
        rounded_rows(job, 1);
    else
        tiles_best()->rows(job);
}

void dense_input_gradient_range(const struct op_pass *pass, struct range part)
{
    const struct rows side_by_side = dense_input_gradient_job(pass, part);
    const struct rows single = {.rows = 1,
                                .cols = side_by_side.rows,
                                .terms = side_by_side.terms,
                                .a = pass->dy,
                                .a_term = 1,
                                .x = side_by_side.a,
                                .x_row = side_by_side.a_term,
                                .y = side_by_side.y};

    multiply(pass->node, pass->count == 1 ? &single : &side_by_side);
}

static void backward_inputs(const void *arg, struct part part)
{
    dense_input_gradient_range(arg, (struct range){part.first, part.end});
}

void dense_input_gradient(const struct op_pass *pass)
{
    split(pass, shape_size(pass->node->in), cost_of(pass), backward_inputs, pass);
}

/* dx is as large as x and is written afterwards, so using it keeps one array out of the cache. */
static float *transposed_x(const struct op_pass *pass)
{
    return pass->dx[0] != NULL ? pass->dx[0] : pass->scratch;
}

static void backward_units(const void *arg, struct part part)
{
    const struct op_pass *pass = arg;
    const size_t count = pass->count, inputs = shape_size(pass->node->in);

    multiply(pass->node,
             &(struct rows){.rows = part.end - part.first,
                            .cols = inputs,
                            .terms = count,
                            .a = pass->dy + part.first * count,
                            .a_row = count,
                            .a_term = 1,
                            .x = count > 1 ? transposed_x(pass) : pass->x[0],
                            .x_row = inputs,
                            .y = pass->grad + pass->node->at.weight + part.first * inputs,
                            .y_row = inputs});
}

static bool backward(const struct op_pass *pass)
{
    const struct node *node = pass->node;
    const size_t units = node->layer.units, count = pass->count, inputs = shape_size(node->in);

    tail_backward(&pass->tail, pass->y, pass->dy, units * count);
    if (node->frozen) {
        dense_input_gradient(pass);
        return true;
    }
    if (count > 1)
        sparse_best()->transpose(
            &(struct copy){transposed_x(pass), inputs, pass->x[0], count, inputs, count});
    split(pass, units, cost_of(pass), backward_units, pass);
    if (!node->layer.no_bias)
        sum_rows(pass->grad + node->at.bias, pass->dy, units, count);
    if (pass->dx[0] != NULL)
        dense_input_gradient(pass);
    return op_gradient_is_finite(pass);
}

/* Measured against whole products, which also wait for memory: skipping pays if about half of the
 * operands are zero. */
size_t dense_skipping_cost(size_t operands, size_t nonzeros)
{
    return nonzeros * 3 / 2 + operands / 4;
}

bool dense_factors_are_smaller(const struct node *node, size_t count)
{
    const size_t units = node->layer.units, inputs = shape_size(node->in);

    return count < units * inputs / (units + inputs);
}

static size_t head_floats(const struct node *node, size_t count)
{
    const size_t masks = node->layer.units * div_ceil(count, SPARSE_TERMS);

    return whole_lines((sizeof(struct factors_head) + masks * sizeof(uint64_t)) / sizeof(float));
}

static size_t rounded_dy_offset(const struct node *node, size_t count)
{
    const size_t panels = div_ceil(shape_size(node->in), ROUNDED_PANEL);

    return head_floats(node, count) +
           panels * ROUNDED_PANEL * rounding_words(rounding_best(), count);
}

static size_t dy_offset(const struct node *node, size_t count)
{
    if (!rounded_applies(node))
        return head_floats(node, count) + shape_size(node->in) * count;
    return rounded_dy_offset(node, count) +
           whole_lines(node->layer.units * rounding_words(rounding_best(), count));
}

size_t dense_factors_size(const struct node *node, size_t count)
{
    return dy_offset(node, count) + node->layer.units * count;
}

float *dense_factors_dy(const struct node *node, float *factors, size_t count)
{
    return factors + dy_offset(node, count);
}

/* The inputs of the panel that holds input `col`.  Panels are those of struct sparse while the
 * inputs fill them, and then those of struct rows. */
static struct range panel_of(size_t inputs, size_t col)
{
    const size_t wide = sparse_best()->cols;
    const size_t width = (col | (wide - 1)) < inputs ? wide : ROWS_PANEL;
    const size_t first = col & ~(width - 1);

    return (struct range){first, size_min(first + width, inputs)};
}

/* `job` has a whole panel, but any number of terms.  Its masks are among those of `units` rows. */
static void expand_panel(struct sparse_rows *job, size_t units)
{
    const size_t merges = job->merges;

    for (size_t left = job->terms; left > SPARSE_TERMS; left -= SPARSE_TERMS) {
        job->terms = SPARSE_TERMS;
        job->merges = 0;
        sparse_best()->rows(job);
        job->a += SPARSE_TERMS;
        job->x += SPARSE_TERMS * sparse_best()->cols;
        job->masks = job->masks == NULL ? NULL : job->masks + units;
        job->resumes = true;
        job->terms = left - SPARSE_TERMS;
    }
    job->merges = merges;
    sparse_best()->rows(job);
}

static void expand_rounded(const struct node *node, const float *factors, size_t count,
                           const struct nn_tile *tile, const struct nn_merge *out)
{
    const size_t words = rounding_words(rounding_best(), count), end = tile->col + tile->cols;
    const float *x = factors + head_floats(node, count);
    struct rows job = {.rows = tile->rows,
                       .terms = words,
                       .a = factors + rounded_dy_offset(node, count) + tile->row * words,
                       .a_row = words,
                       .a_term = 1,
                       .x_row = ROUNDED_PANEL,
                       .merges = out->merges,
                       .y_level = (ptrdiff_t)out->stride,
                       .y_row = tile->cols};

    for (size_t col = tile->col; col < end; col += job.cols) {
        const size_t within = col % ROUNDED_PANEL;

        job.cols = size_min(end - col, ROUNDED_PANEL - within);
        job.x = x + (col - within) * words + within;
        job.y = out->top + (col - tile->col);
        rounding_best()->rows(&job);
    }
}

static void expand_floats(const struct node *node, const float *factors, size_t count,
                          const struct nn_tile *tile, const struct nn_merge *out)
{
    const struct factors_head *head = (const void *)factors;
    const size_t inputs = shape_size(node->in), end = tile->col + tile->cols;
    const float *x = factors + head_floats(node, count), *dy = x + (inputs + tile->row) * count;

    for (size_t col = tile->col, cols; col < end; col += cols) {
        const struct range panel = panel_of(inputs, col);
        const float *columns = x + panel.first * count + (col - panel.first);
        float *y = out->top + (col - tile->col);

        cols = size_min(end, panel.end) - col;
        if (cols == sparse_best()->cols) {
            expand_panel(
                &(struct sparse_rows){.rows = tile->rows,
                                      .terms = count,
                                      .a = dy,
                                      .a_row = count,
                                      .a_term = 1,
                                      .masks = head->skips ? head->masks + tile->row : NULL,
                                      .x = columns,
                                      .y = y,
                                      .y_row = tile->cols,
                                      .merges = out->merges,
                                      .y_level = (ptrdiff_t)out->stride,
                                      .ahead = out->ahead},
                node->layer.units);
            continue;
        }
        tiles_best()->rows(&(struct rows){.rows = tile->rows,
                                          .cols = cols,
                                          .terms = count,
                                          .a = dy,
                                          .a_row = count,
                                          .a_term = 1,
                                          .x = columns,
                                          .x_row = panel.end - panel.first,
                                          .next_x = x + panel.end * count,
                                          .merges = out->merges,
                                          .y_level = (ptrdiff_t)out->stride,
                                          .y = y,
                                          .y_row = tile->cols});
    }
}

void dense_expand(const struct node *node, const float *factors, size_t count,
                  const struct nn_tile *tile, const struct nn_merge *out)
{
    (rounded_applies(node) ? expand_rounded : expand_floats)(node, factors, count, tile, out);
}

static bool product_is_finite(const struct node *node, const float *factors, size_t count)
{
    const size_t inputs = shape_size(node->in);
    struct nn_tile tile = {.rows = 1};
    float values[ROWS_PANEL];

    for (; tile.col < inputs; tile.col += ROWS_PANEL) {
        tile.cols = size_min(inputs - tile.col, ROWS_PANEL);
        for (tile.row = 0; tile.row < node->layer.units; tile.row++) {
            dense_expand(node, factors, count, &tile, &(struct nn_merge){.top = values});
            if (!nn_all_finite(values, tile.cols))
                return false;
        }
    }
    return true;
}

/* Marks the zeros of dy.  Are there enough of them?  Some rows from the middle show whether the
 * rest is worth reading. */
static bool should_skip(const struct op_pass *pass, uint64_t *masks)
{
    const size_t units = pass->node->layer.units, operands = units * pass->count;
    const size_t probed = size_min(units, SPARSE_TERMS);
    const struct marks middle = {masks, pass->dy + (units - probed) / 2 * pass->count, probed,
                                 pass->count};

    if (shape_size(pass->node->in) < sparse_best()->cols ||
        sparse_best()->mark_rows(&middle) > probed * pass->count * 3 / 4)
        return false;
    const size_t nonzeros =
        sparse_best()->mark_rows(&(struct marks){masks, pass->dy, units, pass->count});

    return dense_skipping_cost(operands, nonzeros) < operands;
}

struct packing {
    const struct op_pass *pass;
    float *to;
};

/* The items are as wide as the widest panel. */
static void pack_x(const void *arg, struct part part)
{
    const struct packing *packing = arg;
    const struct op_pass *pass = packing->pass;
    const size_t count = pass->count, inputs = shape_size(pass->node->in);
    const size_t end = size_min(part.end * SPARSE_COLS_MAX, inputs);

    for (size_t col = part.first * SPARSE_COLS_MAX, width; col < end; col += width) {
        width = panel_of(inputs, col).end - col;
        sparse_best()->transpose(&(struct copy){packing->to + col * count, width,
                                                pass->x[0] + col * count, count, width, count});
    }
}

/* The items are those of pack_x. */
static void round_x(const void *arg, struct part part)
{
    const struct packing *packing = arg;
    const struct op_pass *pass = packing->pass;
    const size_t count = pass->count, words = rounding_words(rounding_best(), count);
    const size_t end = size_min(part.end * SPARSE_COLS_MAX, shape_size(pass->node->in));

    static_assert(SPARSE_COLS_MAX % ROUNDED_PANEL == 0, "an item is whole panels");
    for (size_t col = part.first * SPARSE_COLS_MAX; col < end; col += ROUNDED_PANEL) {
        rounded_transpose(&(struct unrounded){pass->x[0] + col * count, NULL, count,
                                              size_min(end - col, ROUNDED_PANEL), count},
                          packing->to + col * words);
    }
}

void dense_factor_x(const struct op_pass *pass, float *factors)
{
    const size_t inputs = shape_size(pass->node->in), values = inputs * pass->count;
    struct factors_head *head = (void *)factors;

    split(pass, div_ceil(inputs, SPARSE_COLS_MAX), 2 * values * COST_OF_VALUE,
          rounded_applies(pass->node) ? round_x : pack_x,
          &(struct packing){pass, factors + head_floats(pass->node, pass->count)});
    head->largest_x = kernels_best()->magnitude(pass->x[0], values);
}

/* As op_gradient_is_bounded, without reading x again. */
static bool product_is_bounded(const struct op_pass *pass, const struct factors_head *head)
{
    const uint32_t bits[2] = {
        head->largest_x,
        kernels_best()->magnitude(pass->dy, pass->node->layer.units * pass->count)};
    float largest[2];

    memcpy(largest, bits, sizeof largest);
    if (largest[0] > FLT_MAX / 2 || largest[1] > FLT_MAX / 2) /* may be rounded to infinity */
        return false;
    return (double)pass->count * (double)largest[0] * (double)largest[1] < (double)FLT_MAX / 2.0;
}

bool dense_factor_dy(const struct op_pass *pass, float *factors, float *bias)
{
    const struct node *node = pass->node;
    const size_t units = node->layer.units, count = pass->count;
    struct factors_head *head = (void *)factors;
    float *dy = dense_factors_dy(node, factors, count);

    tail_backward(&pass->tail, pass->y, pass->dy, units * count);
    if (rounded_applies(node)) {
        rounding_best()->along(&(struct unrounded){pass->dy, NULL, count, units, count},
                               factors + rounded_dy_offset(node, count),
                               rounding_words(rounding_best(), count));
    } else {
        head->skips = head->largest_x < INFINITY_BITS && should_skip(pass, head->masks);
    }
    if (dy != pass->dy)
        memcpy(dy, pass->dy, units * count * sizeof *dy);
    if (bias != NULL) {
        sum_rows(bias, pass->dy, units, count);
        if (!nn_all_finite(bias, units))
            return false;
    }
    return product_is_bounded(pass, head) || product_is_finite(node, factors, count);
}

bool dense_factor(const struct op_pass *pass, float *factors, float *bias)
{
    dense_factor_x(pass, factors);
    return dense_factor_dy(pass, factors, bias);
}

const struct op op_dense = {.reads = OP_READS_X,
                            .scratch = scratch,
                            .spill = spill,
                            .forward = forward,
                            .backward = backward};
