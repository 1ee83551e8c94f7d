/* SPDX-License-Identifier: MIT */
#include <blocks/search/exact_score.h>

#include <blocks/elements.h>
#include <cluster/collective/vectorised.h>
#include <nn/parallel.h>

#include <float.h>
#include <math.h>
#include <string.h>

#if defined(__x86_64__)
#include <immintrin.h>
#endif

enum { LANES = EXACT_SCORE_LANES }; /* independent sums, whatever the width of the CPU's vectors */
enum { VALUES_PER_NONZERO = 128 };  /* that vectors add in the time of one term of a sparse row */

static inline double term(const void *a, const void *b, bool f64, bool subtracts, size_t idx)
{
    const double x = element_at(a, f64, idx), y = element_at(b, f64, idx);

    return subtracts ? (x - y) * (x - y) : x * y;
}

static inline double sum_terms(const void *a, const void *b, bool f64, bool subtracts, size_t count)
{
    const size_t in_lanes = count - count % LANES;
    double sum = 0;

    if (in_lanes > 0) {
        double lanes[LANES] = {0};

        for (size_t first = 0; first < in_lanes; first += LANES) {
#pragma GCC unroll 4
            for (size_t lane = 0; lane < LANES; lane++)
                lanes[lane] += term(a, b, f64, subtracts, first + lane);
        }
        for (size_t lane = 0; lane < LANES; lane++)
            sum += lanes[lane];
    }
    for (size_t i = in_lanes; i < count; i++)
        sum += term(a, b, f64, subtracts, i);
    return sum;
}

/* These pass the type as a constant, so that each gets loops of its own. */
VECTORISED static double dot(const void *a, const void *b, bool f64, size_t count)
{
    return f64 ? sum_terms(a, b, true, false, count) : sum_terms(a, b, false, false, count);
}

VECTORISED static double squared_length(const void *a, bool f64, size_t count)
{
    return f64 ? sum_terms(a, a, true, false, count) : sum_terms(a, a, false, false, count);
}

VECTORISED static double squared_distance(const void *a, const void *b, bool f64, size_t count)
{
    return f64 ? sum_terms(a, b, true, true, count) : sum_terms(a, b, false, true, count);
}

#if defined(__x86_64__)
#define AVX512   __attribute__((target("avx512f")))
#define UNROLLED _Pragma("GCC unroll 16")

enum { HALF = LANES / 2, TOGETHER = 4 };

/* Up to TOGETHER pairs of rows of floats, and as many whose rows are fetched meanwhile. */
struct pair_group {
    size_t count, k;
    bool subtracts, shares_a;
    const struct scored_pair *pairs, *later;
};

/* Like sum_terms.  A product of floats is exact in a double, so fusing it changes nothing. */
AVX512 static inline __attribute__((always_inline)) void sum_group(struct pair_group group,
                                                                   double *sums)
{
    const size_t in_lanes = group.k - group.k % LANES;
    const float *a[TOGETHER], *b[TOGETHER], *later_b[TOGETHER];
    const float *later_a = group.later[group.count - 1].a->values;
    __m512d halves[2 * TOGETHER] = {{0}};

    UNROLLED
    for (size_t pair = 0; pair < group.count; pair++) {
        a[pair] = group.pairs[group.shares_a ? 0 : pair].a->values;
        b[pair] = group.pairs[pair].b->values;
        later_b[pair] = group.later[pair].b->values;
    }
    for (size_t first = 0; first < in_lanes; first += LANES) {
        if (group.count > 1)
            __builtin_prefetch(later_a + first, 0, 2);
        UNROLLED
        for (size_t i = 0; i < 2 * group.count; i++) {
            const size_t pair = i / 2, at = first + i % 2 * HALF;
            const __m512d x = _mm512_cvtps_pd(_mm256_loadu_ps(a[pair] + at));
            const __m512d y = _mm512_cvtps_pd(_mm256_loadu_ps(b[pair] + at));

            if (group.count > 1 && i % 2 == 0)
                __builtin_prefetch(later_b[pair] + first, 0, 3);
            if (group.subtracts)
                halves[i] += (x - y) * (x - y);
            else
                halves[i] = _mm512_fmadd_pd(x, y, halves[i]);
        }
    }
    UNROLLED
    for (size_t pair = 0; pair < group.count; pair++) {
        double sum = 0;

        UNROLLED
        for (size_t lane = 0; lane < LANES; lane++)
            sum += halves[2 * pair + lane / HALF][lane % HALF];
        for (size_t i = in_lanes; i < group.k; i++)
            sum += term(a[pair], b[pair], false, group.subtracts, i);
        sums[pair] = sum;
    }
}

/* These pass constants, so that each case gets loops of its own. */
AVX512 static double sum_one(const struct scored_pair *pair, bool subtracts, size_t k)
{
    double sum;

    if (subtracts)
        sum_group((struct pair_group){1, k, true, true, pair, pair}, &sum);
    else
        sum_group((struct pair_group){1, k, false, true, pair, pair}, &sum);
    return sum;
}

AVX512 static void sum_together(const struct block *block, const struct scored_pair *pairs,
                                const struct scored_pair *later, double sums[TOGETHER])
{
    bool shares_a = true;

    for (size_t i = 1; i < TOGETHER; i++)
        shares_a &= pairs[i].a == pairs[0].a;
    if (block->search.metric == SEARCH_EUCLIDEAN && shares_a)
        sum_group((struct pair_group){TOGETHER, block->k, true, true, pairs, later}, sums);
    else if (block->search.metric == SEARCH_EUCLIDEAN)
        sum_group((struct pair_group){TOGETHER, block->k, true, false, pairs, later}, sums);
    else if (shares_a)
        sum_group((struct pair_group){TOGETHER, block->k, false, true, pairs, later}, sums);
    else
        sum_group((struct pair_group){TOGETHER, block->k, false, false, pairs, later}, sums);
}

static bool suits_avx512(const struct block *block)
{
    static _Atomic int answer = -1;

    if (answer < 0)
        answer = strcmp(nn_isa(), "avx512") == 0;
    return answer && !block->f64 && block->k >= LANES;
}
#endif

/* sum_terms without the terms that the supports show to be zero. */
static double sum_sparse(const struct block *block, const struct scored_row *a,
                         const struct scored_row *b, bool subtracts)
{
    const size_t in_lanes = block->k - block->k % LANES;
    double lanes[LANES], sum = 0;
    unsigned used_lanes = 0;
    bool has_tail = false;

    for (size_t word = 0; word < exact_score_support_count(block); word++) {
        const uint64_t in_a = a->support[word], in_b = b->support[word];

        for (uint64_t bits = subtracts ? in_a | in_b : in_a & in_b; bits; bits &= bits - 1) {
            const size_t idx = 64 * word + (size_t)__builtin_ctzll(bits), lane = idx % LANES;

            has_tail = idx >= in_lanes;
            if (has_tail)
                break;
            const double before = used_lanes >> lane & 1 ? lanes[lane] : 0;
            lanes[lane] = before + term(a->values, b->values, block->f64, subtracts, idx);
            used_lanes |= 1U << lane;
        }
    }
    for (; used_lanes; used_lanes &= used_lanes - 1)
        sum += lanes[__builtin_ctz(used_lanes)];
    for (size_t i = in_lanes; has_tail && i < block->k; i++)
        sum += term(a->values, b->values, block->f64, subtracts, i);
    return sum;
}

static inline double sum_of(const struct block *block, const struct scored_row *a,
                            const struct scored_row *b, bool subtracts)
{
    if (a->support && b->support)
        return sum_sparse(block, a, b, subtracts);
#if defined(__x86_64__)
    if (suits_avx512(block))
        return sum_one(&(struct scored_pair){a, b, NULL}, subtracts, block->k);
#endif
    return subtracts ? squared_distance(a->values, b->values, block->f64, block->k)
                     : dot(a->values, b->values, block->f64, block->k);
}

static bool has_value(const struct block *block, const void *values, double magnitude)
{
    for (size_t i = 0; i < block->k; i++)
        if (fabs(element_at(values, block->f64, i)) >= magnitude)
            return true;
    return false;
}

struct scored_row exact_score_row(const struct block *block, const void *operand, size_t idx)
{
    const void *values = (const uint8_t *)operand + idx * block->k * block_item(block);

    if (block->search.metric != SEARCH_COSINE)
        return (struct scored_row){.values = values};
    const double square = squared_length(values, block->f64, block->k);
    const bool is_zero = square < SEARCH_VALUE_MIN && !has_value(block, values, SEARCH_VALUE_MIN);
    return (struct scored_row){.values = values, .square = is_zero ? 0 : square};
}

static inline uint64_t nonzero_bits(const void *values, bool f64, size_t first, size_t count)
{
    uint64_t bits = 0;

    for (size_t i = 0; i < count; i++)
        bits |= (uint64_t)(fabs(element_at(values, f64, first + i)) > 0) << i;
    return bits;
}

VECTORISED const uint64_t *exact_score_support(const struct block *block, const void *values,
                                               uint64_t *words)
{
    size_t nonzeros = 0;

    for (size_t first = 0; first < block->k; first += 64) {
        const size_t count = block->k - first < 64 ? block->k - first : 64;

        words[first / 64] = block->f64 ? nonzero_bits(values, true, first, count)
                                       : nonzero_bits(values, false, first, count);
        nonzeros += (size_t)__builtin_popcountll(words[first / 64]);
        if (nonzeros > block->k / VALUES_PER_NONZERO)
            return NULL;
    }
    return words;
}

/* The root of a square is exact, so equal rows get exactly 1.  A power of two keeps the product of
 * the squares within range. */
static inline double cosine(double dot_product, double a_square, double b_square)
{
    const double product = a_square * b_square;
    const double scale = product > DBL_MAX ? 0x1p-512 : product < DBL_MIN ? 0x1p512 : 1;
    const double inverse = product > DBL_MAX ? 0x1p512 : product < DBL_MIN ? 0x1p-512 : 1;
    const double lengths = sqrt((a_square * scale) * (b_square * scale)) * inverse;
    const double ratio = dot_product / lengths;
    const double limited = ratio > 1 ? 1 : ratio < -1 ? -1 : ratio;

    return ((a_square <= 0) | (b_square <= 0)) ? 0 : limited;
}

static inline double comparable(double score)
{
    const double flushed = fabs(score) < DBL_MIN ? 0 : score;

    return isnan(score) ? -(double)INFINITY : flushed;
}

static inline double score_of_sum(enum search_metric metric, double sum, double a_square,
                                  double b_square)
{
    if (metric == SEARCH_COSINE)
        return comparable(cosine(sum, a_square, b_square));
    return comparable(metric == SEARCH_EUCLIDEAN ? -sqrt(sum) : sum);
}

static inline double score_of(const struct block *block, const struct scored_pair *pair, double sum)
{
    return score_of_sum(block->search.metric, sum, pair->a->square, pair->b->square);
}

static inline bool has_zero_row(const struct block *block, const struct scored_pair *pair)
{
    return block->search.metric == SEARCH_COSINE && (pair->a->square <= 0 || pair->b->square <= 0);
}

static inline __attribute__((always_inline)) double score_pair(const struct block *block,
                                                               const struct scored_pair *pair)
{
    const struct scored_row *a = pair->a, *b = pair->b;
    const bool subtracts = block->search.metric == SEARCH_EUCLIDEAN;

    if (has_zero_row(block, pair) || (a->support && b->support && !subtracts &&
                                      exact_score_are_disjoint(block, a->support, b->support)))
        return 0;
    return score_of(block, pair, sum_of(block, a, b, subtracts));
}

double exact_score(const struct block *block, struct scored_row a, struct scored_row b)
{
    return score_pair(block, &(struct scored_pair){&a, &b, NULL});
}

/* Returns how many pairs it has scored. */
static size_t score_next(const struct block *block, const struct scored_pair *pairs, size_t count)
{
    const bool reads_all = !pairs->b->support && !has_zero_row(block, pairs);

#if defined(__x86_64__)
    if (reads_all && count >= TOGETHER && suits_avx512(block)) {
        const size_t later = count < 2 * TOGETHER ? count - TOGETHER : TOGETHER;
        double sums[TOGETHER];

        sum_together(block, pairs, pairs + later, sums);
        for (size_t i = 0; i < TOGETHER; i++)
            *pairs[i].score = score_of(block, &pairs[i], sums[i]);
        return TOGETHER;
    }
#endif
    if (reads_all && count > 1)
        exact_score_prefetch(pairs[1].b->values,
                             block->k * (block->f64 ? sizeof(double) : sizeof(float)));
    *pairs->score = score_pair(block, pairs);
    return 1;
}

void exact_score_pairs(const struct block *block, const struct scored_pair *pairs, size_t count)
{
    for (size_t done = 0; done < count;)
        done += score_next(block, pairs + done, count - done);
}

static inline void finish_all(enum search_metric metric, double a_square, const double *squares,
                              double *restrict sums, size_t count)
{
    for (size_t i = 0; i < count; i++)
        sums[i] = score_of_sum(metric, sums[i], a_square, squares[i]);
}

/* It passes the metric as a constant.  A vectorized loop would otherwise compute all three. */
WIDELY_VECTORISED void exact_score_finish(const struct block *block, struct scored_row a,
                                          const double *squares, double *restrict sums,
                                          size_t count)
{
    if (block->search.metric == SEARCH_COSINE)
        finish_all(SEARCH_COSINE, a.square, squares, sums, count);
    else if (block->search.metric == SEARCH_EUCLIDEAN)
        finish_all(SEARCH_EUCLIDEAN, a.square, squares, sums, count);
    else
        finish_all(SEARCH_DOT, a.square, squares, sums, count);
}

double exact_score_max(const struct block *block, struct scored_row row)
{
    if (block->search.metric == SEARCH_DOT)
        return has_value(block, row.values, DBL_TRUE_MIN) ? (double)INFINITY : 0;
    return block->search.metric == SEARCH_COSINE && row.square > 0 ? 1 : 0;
}
