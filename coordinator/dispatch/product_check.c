/* SPDX-License-Identifier: MIT */
#include <coordinator/dispatch/product_check.h>

#include <float.h>
#include <math.h>
#include <stdlib.h>

static double element(const void *values, bool f64, size_t idx)
{
    return f64 ? ((const double *)values)[idx] : (double)((const float *)values)[idx];
}

static double a_at(const struct nn_gemm *g, size_t row, size_t k)
{
    return element(g->a, g->f64, g->transpose_a ? k * g->lda + row : row * g->lda + k);
}

static double epsilon(bool f64)
{
    return f64 ? DBL_EPSILON : (double)FLT_EPSILON;
}

void checker_close(struct checker *checker)
{
    free(checker->r);
    *checker = (struct checker){.r = NULL};
}

static bool prime(struct checker *checker, const struct nn_gemm *g, uint64_t seed)
{
    if (checker->r && checker->seed == seed && checker->b == g->b)
        return true;
    checker_close(checker);
    double *r = calloc(2 * (g->n + g->k), sizeof *r);
    if (!r)
        return false;
    *checker = (struct checker){seed, g->b, r, r + g->n, r + 2 * g->n, r + 2 * g->n + g->k};
    for (size_t j = 0; j < g->n; j++) {
        uint32_t words[4];

        nn_philox(seed, 0, j, words);
        r[j] = words[0] & 1 ? 1 : -1;
    }
    for (size_t row = 0; row < (g->transpose_b ? g->n : g->k); row++) {
        for (size_t column = 0; column < (g->transpose_b ? g->k : g->n); column++) {
            const size_t k = g->transpose_b ? column : row, j = g->transpose_b ? row : column;
            const double value = element(g->b, g->f64, row * g->ldb + column);

            checker->br[k] += value * r[j];
            checker->abs_br[k] += fabs(value);
            if (fabs(value) > checker->b_max[j])
                checker->b_max[j] = fabs(value);
        }
    }
    return true;
}

/* Sums of products stray by about the square root of their number, seldom by more than a few times
 * that; a false alarm costs one tile's time.  A NaN fails, too. */
static bool fits(const struct checker *checker, const struct nn_gemm *g)
{
    for (size_t row = 0; row < g->m; row++) {
        double want = 0, have = 0, size = 0;

        for (size_t k = 0; k < g->k; k++) {
            want += a_at(g, row, k) * checker->br[k];
            size += fabs(a_at(g, row, k)) * checker->abs_br[k];
        }
        for (size_t j = 0; j < g->n; j++)
            have += element(g->c, g->f64, row * g->ldc + j) * checker->r[j];
        if (!(fabs(have - want) <= size * epsilon(g->f64) / 2 * (4 + sqrt((double)g->k))))
            return false;
    }
    return true;
}

/* The sign and payload of a NaN depend on the CPU. */
static bool differ(double have, double want, double allowed)
{
    return !isnan(have) != !isnan(want) || fabs(have - want) > allowed;
}

/* Two summation orders of k products differ by at most about k epsilon sum |a b|, plus what a
 * device flushes to zero.  Where a partial sum can overflow there is no bound. */
static bool agrees(const struct checker *checker, const struct nn_gemm *g, const void *received)
{
    const double tiny = g->f64 ? DBL_MIN : (double)FLT_MIN,
                 huge = g->f64 ? DBL_MAX : (double)FLT_MAX;

    for (size_t row = 0; row < g->m; row++) {
        double a_sum = 0;

        for (size_t k = 0; k < g->k; k++)
            a_sum += fabs(a_at(g, row, k));
        for (size_t j = 0; j < g->n; j++) {
            const double size = a_sum * checker->b_max[j];
            const double flushed = tiny * (2 + a_sum + checker->b_max[j]);

            if (size < huge && differ(element(received, g->f64, row * g->n + j),
                                      element(g->c, g->f64, row * g->ldc + j),
                                      (double)g->k * (size * epsilon(g->f64) + flushed)))
                return false;
        }
    }
    return true;
}

/* Recomputes one matrix of the batch, and compares it with what was there. */
static enum check_result recompute(const struct checker *checker, const struct tile *tile,
                                   const struct block_data *data, size_t idx)
{
    const struct block *block = &tile->block;
    const size_t len = block_len(block, BLOCK_C) / block->batch;
    uint8_t *received = malloc(len);
    bool right = true;

    if (!received)
        return CHECK_NO_MEMORY;
    tile_read(tile, data, BLOCK_C, idx * len, received, len);
    if (block->op == BLOCK_MULTIPLY) {
        const struct nn_gemm gemm = tile_gemm(tile, data, idx);

        nn_gemm(&gemm);
        right = agrees(checker, &gemm, received);
    } else {
        const uint8_t *c = tile_row(tile, data, BLOCK_C, 0);

        tile_compute(&(struct tile_context){.device = NULL}, tile, data);
        for (size_t j = 0; j < block->n && right; j++)
            right = !differ(element(received, block->f64, j), element(c, block->f64, j), 0);
    }
    free(received);
    return right ? CHECK_RIGHT : CHECK_WRONG;
}

enum check_result check_tile(struct checker *checker, const struct tile *tile,
                             const struct block_data *data, uint64_t seed)
{
    enum check_result worst = CHECK_RIGHT;

    if (tile->block.op == BLOCK_COMBINE) /* a test would cost as much as the sum */
        return recompute(checker, tile, data, 0);
    for (size_t i = 0; i < tile->block.batch; i++) {
        const struct nn_gemm gemm = tile_gemm(tile, data, i);

        if (!prime(checker, &gemm, seed))
            return CHECK_NO_MEMORY;
        const enum check_result result =
            fits(checker, &gemm) ? CHECK_RIGHT : recompute(checker, tile, data, i);
        worst = result > worst ? result : worst;
    }
    return worst;
}
