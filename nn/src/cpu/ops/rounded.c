/* SPDX-License-Identifier: MIT */
/*
 * DESIGN: a block of `a` is rounded once and stays in the second-level cache.  Each panel of x is
 * rounded just before all rows of that block use it, and stays in the first-level cache.
 */
#include "rounded.h"

#include "../kernels/sparse.h"

enum {
    BLOCK_ROWS = 240,
    BLOCK_COLS = 4 * ROUNDED_PANEL,
    BLOCK_WORDS = 128,
    A_ROW = BLOCK_WORDS + 16 /* an odd number of cache lines */
};

static size_t block_terms_max(void)
{
    return 2 * BLOCK_WORDS / rounding_best()->pair_words;
}

/* ---------- rows ---------- */

/* Some rows and some terms of `a`. */
struct block {
    struct range rows, terms;
    struct rows product; /* of its words and a panel */
};

static void round_a(const struct rows *job, struct block *b, float *to)
{
    const size_t rows = b->rows.end - b->rows.first, terms = b->terms.end - b->terms.first;
    const float *from = job->a + b->rows.first * job->a_row + b->terms.first * job->a_term;
    const bool is_transposed = job->a_term != 1;

    if (is_transposed)
        rounding_best()->across(&(struct unrounded){from, NULL, job->a_term, terms, rows}, to,
                                BLOCK_ROWS);
    else
        rounding_best()->along(&(struct unrounded){from, NULL, job->a_row, rows, terms}, to, A_ROW);
    b->product = (struct rows){.rows = rows,
                               .terms = rounding_words(rounding_best(), terms),
                               .a = to,
                               .a_row = is_transposed ? 1 : A_ROW,
                               .a_term = is_transposed ? BLOCK_ROWS : 1,
                               .start = job->start == NULL ? NULL : job->start + b->rows.first,
                               .resumes = job->resumes || b->terms.first > 0,
                               .merges = b->terms.end == job->terms ? job->merges : 0,
                               .y_level = job->y_level};
}

/* Columns are counted across the runs. */
static void multiply_panel(const struct rows *job, const struct block *b, struct range cols)
{
    _Alignas(64) float panel[BLOCK_WORDS * ROUNDED_PANEL];
    const float *first_term = job->x + (job->at == NULL ? b->terms.first * job->x_row : 0);
    struct unrounded x = {.at = job->at == NULL ? NULL : job->at + b->terms.first,
                          .from_row = job->x_row,
                          .rows = b->terms.end - b->terms.first};
    struct rows product = b->product;

    product.cols = cols.end - cols.first;
    product.x = panel;
    product.x_row = whole_lines(product.cols);
    product.y = job->y + b->rows.first * job->y_row + cols.first;
    product.y_row = job->y_row;
    for (size_t col = cols.first; col < cols.end; col += x.cols) {
        x.from = first_term + col / job->cols * job->x_run + col % job->cols;
        x.cols = size_min(cols.end - col, job->cols - col % job->cols);
        rounding_best()->across(&x, panel + (col - cols.first), product.x_row);
    }
    rounding_best()->rows(&product);
}

static size_t cols_of(const struct rows *job)
{
    return size_max(job->runs, 1) * job->cols;
}

/* For up to BLOCK_COLS columns of each job, from `first` on. */
static void multiply_rows(const struct rows *jobs, size_t count, struct range rows, size_t first)
{
    _Alignas(64) float a[BLOCK_ROWS * A_ROW];
    const size_t terms = even_block(jobs->terms, block_terms_max(), 32);
    struct block b = {.rows = rows};

    for (size_t t = 0; t < jobs->terms; t += terms) {
        b.terms = (struct range){t, size_min(t + terms, jobs->terms)};
        round_a(jobs, &b, a);
        for (const struct rows *job = jobs; job < jobs + count; job++) {
            const size_t end = size_min(first + BLOCK_COLS, cols_of(job));

            for (size_t col = first; col < end; col += ROUNDED_PANEL)
                multiply_panel(job, &b, (struct range){col, size_min(col + ROUNDED_PANEL, end)});
        }
    }
}

void rounded_rows(const struct rows *jobs, size_t count)
{
    const size_t rows = even_block(jobs->rows, BLOCK_ROWS, 12);
    size_t cols = 0;

    assert(jobs->terms > 0);
    assert(jobs->a_at == NULL);
    assert(jobs->a_row == 1 || jobs->a_term == 1);
    for (const struct rows *job = jobs; job < jobs + count; job++) {
        assert(job->runs <= 1 || job->y_run == job->cols);
        cols = size_max(cols, cols_of(job));
    }
    for (size_t col = 0; col < cols; col += BLOCK_COLS) {
        for (size_t i = 0; i < jobs->rows; i += rows)
            multiply_rows(jobs, count, (struct range){i, size_min(i + rows, jobs->rows)}, col);
    }
}

/* ---------- dots ---------- */

void rounded_transpose(const struct unrounded *job, float *to)
{
    _Alignas(64) float words[ROUNDED_PANEL * A_ROW];
    struct unrounded part = *job;

    assert(job->rows <= ROUNDED_PANEL);
    for (size_t t = 0; t < job->cols; t += part.cols, to += BLOCK_WORDS * ROUNDED_PANEL) {
        part.from = job->from + t;
        part.cols = size_min(job->cols - t, block_terms_max());
        rounding_best()->along(&part, words, A_ROW);
        sparse_best()->transpose(&(struct copy){to, ROUNDED_PANEL, words, A_ROW, job->rows,
                                                rounding_words(rounding_best(), part.cols)});
    }
}

/* Adds the products of a job whose runs have at most BLOCK_WORDS words together. */
static void add_runs(const struct dots *job, bool resumes)
{
    _Alignas(64) float a[BLOCK_ROWS * A_ROW];
    _Alignas(64) float panel[BLOCK_WORDS * ROUNDED_PANEL];
    const struct rounding *rounding = rounding_best();
    const size_t words = rounding_words(rounding, job->len);
    struct rows product = {.rows = job->rows,
                           .terms = job->runs * words,
                           .a = a,
                           .a_row = A_ROW,
                           .a_term = 1,
                           .x = panel,
                           .x_row = ROUNDED_PANEL,
                           .resumes = resumes,
                           .y_row = job->y_row};

    for (size_t run = 0; run < job->runs; run++) {
        rounding->along(
            &(struct unrounded){job->a + run * job->a_run, NULL, job->a_row, job->rows, job->len},
            a + run * words, A_ROW);
    }
    for (size_t col = 0; col < job->cols; col += ROUNDED_PANEL) {
        product.cols = size_min(job->cols - col, ROUNDED_PANEL);
        product.y = job->y + col;
        for (size_t run = 0; run < job->runs; run++) {
            rounded_transpose(&(struct unrounded){job->x + run * job->x_run, job->at + col, 0,
                                                  product.cols, job->len},
                              panel + run * words * ROUNDED_PANEL);
        }
        rounding->rows(&product);
    }
}

/* Long runs are cut, and short ones go together. */
static void sum_block(const struct dots *job)
{
    const size_t len = even_block(job->len, block_terms_max(), 32);
    const size_t runs =
        len < job->len ? 1 : BLOCK_WORDS / rounding_words(rounding_best(), job->len);
    struct dots part = *job;

    for (size_t run = 0; run < job->runs; run += runs) {
        for (size_t j = 0; j < job->len; j += len) {
            part.runs = size_min(job->runs - run, runs);
            part.len = size_min(job->len - j, len);
            part.a = job->a + run * job->a_run + j;
            part.x = job->x + run * job->x_run + j;
            add_runs(&part, run > 0 || j > 0);
        }
    }
}

void rounded_dots(const struct dots *job)
{
    dots_in_blocks(job, even_block(job->rows, BLOCK_ROWS, 12), BLOCK_COLS, sum_block);
}
