/* SPDX-License-Identifier: MIT */
#include <blocks/search/in_place.h>

#include <cluster/collective/vectorised.h>
#include <cluster/util/numbers.h>
#include <nn/blas.h>

#include <float.h>
#include <math.h>
#include <string.h>

enum {
    VALUES_MIN = 32,
    VALUES_MAX = 1 << 14,
    OTHER_ROUNDINGS = 32,
    LANES = 8,
    STREAMS = 4, /* one core reads memory faster at several places than at one */
    AHEAD_LEN = 512,
    SAMPLES = 9,
    WIDENING_MAX = 64 /* of a typical pair's margins, over those that converted rows would have */
};

typedef float lanes __attribute__((vector_size(LANES * sizeof(float))));

bool in_place_suits(const struct block *block)
{
    return block->m <= IN_PLACE_QUERIES_MAX && !block->f64 && block->k >= VALUES_MIN &&
           block->k <= VALUES_MAX && !block->symmetric && !block->mirrored &&
           !block->search.is_checked;
}

void in_place_lay_out(struct in_place *search, const struct block *block, size_t band,
                      struct scratch_layout *layout)
{
    *search = (struct in_place){.block = block};
    if (!in_place_suits(block))
        return;
    search->factors[BLOCK_A] = scratch_take(layout, block->m, sizeof(float));
    search->factors[BLOCK_B] = scratch_take(layout, band, sizeof(float));
    search->transposed = scratch_take(layout, band * block->m, sizeof(float));
}

static inline bool is_usual(float square)
{
    return (square > 0x1p-60F) & (square < 0x1p60F);
}

static inline float add_lanes(const lanes *sums)
{
    const lanes x = *sums;

    return ((x[0] + x[4]) + (x[1] + x[5])) + ((x[2] + x[6]) + (x[3] + x[7]));
}

/* Sets the squares of the rows with these indices, and their products with the query. */
static inline void sum_together(const float *values, const size_t indices[STREAMS],
                                const float *query, size_t k, float *squares, float *products)
{
    const size_t in_lanes = k - k % LANES;
    lanes square_sums[STREAMS] = {{0}}, product_sums[STREAMS] = {{0}}, x, y;

    for (size_t first = 0; first < in_lanes; first += LANES) {
        memcpy(&y, query + first, sizeof y);
#pragma GCC unroll 4
        for (size_t s = 0; s < STREAMS; s++) {
            const float *at = values + indices[s] * k + first;

            /* NOLINTNEXTLINE(performance-no-int-to-ptr) */
            __builtin_prefetch((const void *)((uintptr_t)at + AHEAD_LEN));
            memcpy(&x, at, sizeof x);
            square_sums[s] += x * x;
            product_sums[s] += x * y;
        }
    }
#pragma GCC unroll 4
    for (size_t s = 0; s < STREAMS; s++) {
        const float *row = values + indices[s] * k;
        float square = add_lanes(&square_sums[s]), product = add_lanes(&product_sums[s]);

        for (size_t i = in_lanes; i < k; i++) {
            square += row[i] * row[i];
            product += row[i] * query[i];
        }
        squares[indices[s]] = square;
        products[indices[s]] = product;
    }
}

/* The CPU waits for the rows' memory, so their products with one query take no further time. */
VECTORISED static void sum_rows(const float *values, size_t count, const float *query, size_t k,
                                float *squares, float *products)
{
    const size_t each = ceil_div(count, STREAMS);

    for (size_t j = 0; j < each; j++) {
        size_t indices[STREAMS];

        for (size_t s = 0; s < STREAMS; s++)
            indices[s] = min(s * each + j, count - 1);
        sum_together(values, indices, query, k, squares, products);
    }
}

/* Turns the rows' squares into the factors of their products, which are 0 for unusual rows.
 * Returns the number of usual ones. */
VECTORISED static size_t set_terms(const struct block *block, struct in_place_rows rows,
                                   float *restrict squares)
{
    const bool is_cosine = block->search.metric == SEARCH_COSINE;
    const float own_share = block->search.metric == SEARCH_DOT ? 0 : -0.5F;
    const float margin_share = (float)(block->k + OTHER_ROUNDINGS) * FLT_EPSILON / 2;
    size_t usual_count = 0;

    for (size_t i = 0; i < rows.count; i++) {
        const bool fits = is_usual(squares[i]);
        const float square = is_cosine ? 1 : squares[i];

        rows.margins[i] = fits ? margin_share * square : INFINITY;
        rows.biases[i] = fits ? (own_share + margin_share) * square : INFINITY;
        squares[i] = !fits ? 0 : is_cosine ? 1 / sqrtf(squares[i]) : 1;
        usual_count += fits;
    }
    return usual_count;
}

/* Converted rows have margins in proportion to their squared distance, or for the dot product to
 * the product of their lengths. */
static bool has_narrow_margins(const struct block *block, const float *a, float a_square,
                               const float *b)
{
    float b_square = 0, product = 0;

    sum_rows(b, 1, a, block->k, &b_square, &product);
    if (!is_usual(b_square))
        return false;
    const float mean = (a_square + b_square) / 2, lengths = sqrtf(a_square * b_square);
    if (block->search.metric == SEARCH_COSINE)
        return WIDENING_MAX * (lengths - product) > lengths;
    if (block->search.metric == SEARCH_DOT)
        return WIDENING_MAX * lengths > mean;
    return WIDENING_MAX * (mean - product) > mean;
}

bool in_place_start(struct in_place *search, struct in_place_rows a, const float *b)
{
    const struct block *block = search->block;
    const size_t k = block->k;
    float *squares = search->factors[BLOCK_A];
    size_t narrow_count = 0;

    if (!in_place_suits(block))
        return false;
    search->queries = a.values;
    sum_rows(a.values, a.count, a.values, k, squares, search->transposed);
    for (size_t i = 0; i < SAMPLES; i++) {
        const size_t query = i * a.count / SAMPLES, row = i * block->n / SAMPLES;

        narrow_count +=
            has_narrow_margins(block, a.values + query * k, squares[query], b + row * k);
    }
    return set_terms(block, a, squares) == a.count && narrow_count > SAMPLES / 2;
}

/* For the queries after the first.  nn_multiply copies neither operand for so few vectors. */
static void multiply_few(const struct in_place *search, struct in_place_rows b, float *products)
{
    const size_t k = search->block->k;
    float *second_line = products + b.count;
    const struct nn_gemm gemm = {.m = search->block->m - 1,
                                 .n = b.count,
                                 .k = k,
                                 .transpose_b = true,
                                 .a = search->queries + k,
                                 .b = b.values,
                                 .c = second_line,
                                 .lda = k,
                                 .ldb = k,
                                 .ldc = b.count};

    nn_multiply(&(struct nn_products){.first = gemm, .count = 1});
}

/* nn_multiply copies only its second operand, so the sides change places. */
static void multiply_many(const struct in_place *search, struct in_place_rows b, float *products)
{
    const size_t m = search->block->m, k = search->block->k;
    const struct nn_gemm gemm = {.m = b.count,
                                 .n = m,
                                 .k = k,
                                 .transpose_b = true,
                                 .a = b.values,
                                 .b = search->queries,
                                 .c = search->transposed,
                                 .lda = k,
                                 .ldb = k,
                                 .ldc = m};

    nn_multiply(&(struct nn_products){.first = gemm, .count = 1});
    for (size_t i = 0; i < m; i++)
        for (size_t j = 0; j < b.count; j++)
            products[i * b.count + j] = search->transposed[j * m + i];
}

/* The product of an unusual row may be a NaN, and becomes 0. */
VECTORISED static void scale_line(float *restrict products, float factor, const float *factors,
                                  size_t count)
{
    for (size_t j = 0; j < count; j++)
        products[j] = factors[j] > 0 ? products[j] * factor * factors[j] : 0;
}

void in_place_multiply(struct in_place *search, struct in_place_rows b, float *products)
{
    const struct block *block = search->block;
    const bool has_many = block->m - 1 > NN_FEW_VECTORS_MAX;
    float *factors = search->factors[BLOCK_B];

    /* So many products hide the wait for the rows. */
    if (has_many)
        multiply_many(search, b, products);
    sum_rows(b.values, b.count, search->queries, block->k, factors, products);
    if (block->m > 1 && !has_many)
        multiply_few(search, b, products);
    search->usual_count += set_terms(block, b, factors);
    for (size_t i = 0; i < block->m; i++)
        scale_line(products + i * b.count, search->factors[BLOCK_A][i], factors, b.count);
}
