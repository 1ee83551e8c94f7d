/* SPDX-License-Identifier: MIT */
/*
 * DESIGN: the values that a product writes are cut into panels, in one of two ways, whichever
 * is estimated to be faster.  In place, the weights of a panel stay in the cache while the leaves
 * go by.  To skip zeros the vectors must lie along the panel, since each sample has different
 * zeros. A task then packs the weights of one panel for a run of leaves, sums into a tile of
 * (samples, panel), and transposes that into the leaves.
 */
#include "dense_panels.h"

#include "../kernels/sparse.h"
#include "dense.h"
#include "rounded.h"
#include "split.h"

#include <string.h>

enum {
    PACKED_TERMS = 4 * SPARSE_TERMS,
    CACHED_WEIGHTS = 64 * 1024, /* of a panel that is not packed */
    PANEL_STEP = 24,            /* such a panel fills whole tiles of struct rows */
    SAMPLES_MIN = 16,           /* fewer take as long in place, where they share a vector */
    ROUNDED_LEAVES = 16,        /* that share the rounding of a weight */
    PACKING_SAMPLES = 12        /* packing a weight costs as much as using it for so many */
};

struct job {
    const struct dense_leaf *leaves;
    size_t count;
    enum dense_product product;
    size_t values, terms; /* that a sample gets, and of each one's sum */
    size_t panel;         /* values */
    size_t runs;          /* into which the leaves are cut */
    size_t depth;         /* terms that are packed at once; a transposition wants long rows */
};

struct task {
    const struct job *job;
    struct range values, leaves;
};

size_t dense_masks_count(const struct node *node, size_t samples)
{
    return div_ceil(size_max(shape_size(node->in), node->layer.units), SPARSE_TERMS) * samples;
}

static size_t terms_of(const struct node *node, enum dense_product product)
{
    return product == DENSE_OUTPUT ? shape_size(node->in) : node->layer.units;
}

/* (terms, count) */
static const float *operand_of(const struct op_pass *pass, enum dense_product product)
{
    return product == DENSE_OUTPUT ? pass->x[0] : pass->dy;
}

static bool rounds(const struct op_pass *pass)
{
    return pass->training && rounded_applies(pass->node);
}

/* A block from the middle shows whether the rest is worth reading. */
void dense_mark(struct dense_leaf *leaf, enum dense_product product)
{
    const struct op_pass *pass = &leaf->pass;
    const size_t terms = terms_of(pass->node, product), probed = size_min(terms, SPARSE_TERMS);
    const struct marks all = {leaf->masks, operand_of(pass, product), terms, pass->count};
    const struct marks middle = {leaf->masks, all.a + (terms - probed) / 2 * all.cols, probed,
                                 all.cols};
    const size_t operands = terms * pass->count;

    leaf->skips = false;
    leaf->cost = operands;
    if (rounds(pass) || sparse_best()->mark_columns(&middle) > probed * all.cols * 3 / 4)
        return;
    leaf->cost =
        size_min(dense_skipping_cost(operands, sparse_best()->mark_columns(&all)), operands);
    leaf->skips = leaf->cost < operands;
}

static struct range panel_at(const struct job *job, size_t idx)
{
    return (struct range){idx * job->panel, size_min((idx + 1) * job->panel, job->values)};
}

/* The items are one panel of one leaf each.  The first to use a panel fetches its weights, and the
 * others fetch the next leaf. */
static void multiply_in_place(const void *arg, struct part part)
{
    const struct job *job = arg;

    for (size_t idx = part.first; idx < part.end; idx++) {
        const size_t leaf = idx % job->count;
        const struct op_pass *pass = &job->leaves[leaf].pass;
        const struct range values = panel_at(job, idx / job->count);
        const float *next_x = job->leaves[(leaf + 1) % job->count].pass.x[0];

        if (job->product == DENSE_OUTPUT)
            dense_output_range(pass, values, idx > part.first && leaf > 0 ? next_x : NULL);
        else
            dense_input_gradient_range(pass, values);
    }
}

/* An item is PANEL_STEP values of all leaves. */
static void multiply_rounded(const void *arg, struct part part)
{
    const struct job *job = arg;
    const bool is_output = job->product == DENSE_OUTPUT;
    const struct range values = {part.first * PANEL_STEP,
                                 size_min(part.end * PANEL_STEP, job->values)};
    struct rows products[ROUNDED_LEAVES];

    for (size_t first = 0; first < job->count; first += ROUNDED_LEAVES) {
        const struct dense_leaf *leaves = job->leaves + first;
        const size_t count = size_min(job->count - first, ROUNDED_LEAVES);

        for (size_t i = 0; i < count; i++)
            products[i] =
                (is_output ? dense_output_job : dense_input_gradient_job)(&leaves[i].pass, values);
        rounded_rows(products, count);
        for (size_t i = 0; is_output && i < count; i++)
            tail_forward(&leaves[i].pass.tail, products[i].y, products[i].rows * products[i].cols);
    }
}

/* The weights that the task needs for these terms, as they lie in the model. */
static struct copy weights_of(const struct task *task, size_t first_term)
{
    const struct job *job = task->job;
    const struct op_pass *pass = &job->leaves[0].pass;
    const struct range terms = {first_term, size_min(first_term + job->depth, job->terms)};
    const struct range units = job->product == DENSE_OUTPUT ? task->values : terms;
    const struct range inputs = job->product == DENSE_OUTPUT ? terms : task->values;
    const size_t row = shape_size(pass->node->in);

    return (struct copy){.from = pass->weights + pass->node->at.weight + units.first * row +
                                 inputs.first,
                         .from_row = row,
                         .rows = units.end - units.first,
                         .cols = inputs.end - inputs.first};
}

/* Fills `panel` (job->depth, job->panel), and returns whether the weights are finite. */
static bool pack_weights(const struct task *task, size_t first_term, float *panel)
{
    const struct job *job = task->job;
    struct copy copy = weights_of(task, first_term);

    copy.to = panel;
    copy.to_row = job->panel;
    if (task->values.end - task->values.first < job->panel)
        memset(panel, 0, job->depth * job->panel * sizeof *panel);
    return job->product == DENSE_OUTPUT ? sparse_best()->transpose(&copy)
                                        : sparse_best()->copy(&copy);
}

/* The weights that are packed next, and how far the products have fetched them. */
struct upcoming {
    struct copy weights;
    size_t row, col;
};

static struct upcoming upcoming_after(const struct task *task, size_t first_term)
{
    const struct job *job = task->job;
    const size_t end = size_min(task->values.end + job->panel, job->values);

    if (first_term + job->depth < job->terms)
        return (struct upcoming){.weights = weights_of(task, first_term + job->depth)};
    if (task->values.end == job->values)
        return (struct upcoming){.row = 0};
    return (struct upcoming){
        .weights = weights_of(&(struct task){.job = job, .values = {task->values.end, end}}, 0)};
}

/* What a product of so many rows should fetch. */
static struct nn_ahead next_ahead(struct upcoming *next, size_t rows)
{
    const struct copy *weights = &next->weights;

    if (next->row >= weights->rows)
        return (struct nn_ahead){.first = NULL};
    const float *first = weights->from + next->row * weights->from_row + next->col;

    next->col += NN_AHEAD_FLOATS;
    if (next->col >= weights->cols) {
        next->col = 0;
        next->row += rows;
    }
    return (struct nn_ahead){first, weights->from_row};
}

/* Adds one block of terms, from `first` on, to the sums of all leaves. */
static void add_block(const struct task *task, struct sparse_rows block, size_t first,
                      bool is_finite, struct upcoming *next)
{
    const struct job *job = task->job;

    block.terms = size_min(job->terms - first, SPARSE_TERMS);
    block.resumes = first > 0;
    for (size_t i = task->leaves.first; i < task->leaves.end; i++) {
        const struct dense_leaf *leaf = &job->leaves[i];
        const size_t samples = leaf->pass.count;

        block.rows = block.a_term = samples;
        block.a = operand_of(&leaf->pass, job->product) + first * samples;
        block.masks =
            is_finite && leaf->skips ? leaf->masks + first / SPARSE_TERMS * samples : NULL;
        block.ahead = next_ahead(next, samples);
        sparse_best()->rows(&block);
        block.y += samples * job->panel;
    }
}

static void store_sums(const struct task *task, const float *sums)
{
    const struct job *job = task->job;
    const size_t width = task->values.end - task->values.first;

    for (size_t i = task->leaves.first; i < task->leaves.end; i++) {
        const struct op_pass *pass = &job->leaves[i].pass;
        const bool is_output = job->product == DENSE_OUTPUT;
        float *to = (is_output ? pass->y : pass->dx[0]) + task->values.first * pass->count;

        sparse_best()->transpose(
            &(struct copy){to, pass->count, sums, job->panel, pass->count, width});
        sums += pass->count * job->panel;
        if (is_output && dense_sums_in_lanes(pass->count))
            dense_output_range(pass, task->values, NULL);
        else if (is_output)
            tail_forward(&pass->tail, to, width * pass->count);
    }
}

/* The leaves have at most PANELS_SAMPLES_MAX samples together. */
static __attribute__((noinline)) void multiply_packed(const struct task *task)
{
    _Alignas(64) float weights[PACKED_TERMS * SPARSE_COLS_MAX];
    _Alignas(64) float sums[PANELS_SAMPLES_MAX * SPARSE_COLS_MAX];
    _Alignas(64) float bias[SPARSE_COLS_MAX] = {0};
    const struct job *job = task->job;
    const struct op_pass *pass = &job->leaves[0].pass;
    struct sparse_rows block = {.a_row = 1, .y = sums, .y_row = job->panel};

    if (job->product == DENSE_OUTPUT && !pass->node->layer.no_bias) {
        block.start = memcpy(bias, pass->weights + pass->node->at.bias + task->values.first,
                             (task->values.end - task->values.first) * sizeof *bias);
    }
    for (size_t first = 0; first < job->terms; first += job->depth) {
        const size_t end = size_min(first + job->depth, job->terms);
        const bool is_finite = pack_weights(task, first, weights);
        struct upcoming next = upcoming_after(task, first);

        for (size_t term = first; term < end; term += SPARSE_TERMS) {
            block.x = weights + (term - first) * job->panel;
            add_block(task, block, term, is_finite, &next);
        }
    }
    store_sums(task, sums);
}

static void run_tasks(const void *arg, struct part part)
{
    const struct job *job = arg;

    for (size_t idx = part.first; idx < part.end; idx++) {
        const size_t run = idx % job->runs;

        multiply_packed(&(struct task){
            .job = job,
            .values = panel_at(job, idx / job->runs),
            .leaves = {job->count * run / job->runs, job->count * (run + 1) / job->runs}});
    }
}

/* There are enough runs for the sums to fit a tile, and for all threads, though each run packs the
 * weights again.  Returns the cost in multiply-adds. */
static size_t plan_packed(struct job *job, size_t threads)
{
    const size_t cols = sparse_best()->cols, panels = div_ceil(job->values, cols);
    size_t column_cost = 0, longest = 1;

    for (size_t i = 0; i < job->count; i++) {
        column_cost += job->leaves[i].cost;
        longest = size_max(longest, job->leaves[i].pass.count);
    }
    assert(longest <= PANELS_SAMPLES_MAX);
    const size_t least_runs = div_ceil(job->count, PANELS_SAMPLES_MAX / longest);

    job->panel = cols;
    job->runs = size_min(size_max(least_runs, div_ceil(threads, panels)), job->count);
    job->depth = job->product == DENSE_OUTPUT ? PACKED_TERMS : SPARSE_TERMS;
    return panels * cols * (column_cost + job->runs * job->terms * PACKING_SAMPLES);
}

/* A panel stays in the cache if several leaves use it, and each thread gets a few items. */
static void plan_in_place(struct job *job, size_t threads)
{
    const size_t cached = job->count > 1 ? CACHED_WEIGHTS / job->terms : job->values;
    const size_t shared = threads > 1 ? job->values * job->count / (4 * threads) : job->values;

    job->panel = div_ceil(size_max(size_min(cached, shared), 1), PANEL_STEP) * PANEL_STEP;
    job->runs = job->count;
}

void dense_multiply(const struct dense_leaf *leaves, size_t count, enum dense_product product)
{
    const struct op_pass *pass = &leaves[0].pass;
    const struct node *node = pass->node;
    struct job job = {.leaves = leaves,
                      .count = count,
                      .product = product,
                      .values = product == DENSE_OUTPUT ? node->layer.units : shape_size(node->in),
                      .terms = terms_of(node, product)};
    size_t plain_cost = 0;

    for (size_t i = 0; i < count; i++)
        plain_cost += job.values * job.terms * size_max(leaves[i].pass.count, SAMPLES_MIN);
    if (rounds(pass)) {
        split(pass, div_ceil(job.values, PANEL_STEP), plain_cost, multiply_rounded, &job);
        return;
    }
    if (product == DENSE_INPUT_GRADIENT) /* the weights are read across their rows */
        plain_cost += plain_cost / 8;
    const size_t threads = split_width(pass, plain_cost);
    const size_t packed_cost = plan_packed(&job, threads);
    const size_t tasks = div_ceil(job.values, job.panel) * job.runs;

    /* The thread with the most tasks decides how long they take. */
    if (div_ceil(packed_cost, tasks) * div_ceil(tasks, threads) < div_ceil(plain_cost, threads)) {
        split(pass, tasks, packed_cost, run_tasks, &job);
        return;
    }
    plan_in_place(&job, threads);
    split(pass, div_ceil(job.values, job.panel) * job.runs, plain_cost, multiply_in_place, &job);
}
