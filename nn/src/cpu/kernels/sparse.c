/* SPDX-License-Identifier: MIT */
/*
 * DESIGN: one row of sums stays in registers while the set bits of its mask go by.  Each
 * multiply-add then needs a load, so a term costs over twice what it does in a tile of several
 * rows, which is how a product without masks is computed.
 *
 * A skipped term is a zero times a finite number, which is +0 or -0.  Adding it changes no sum
 * except -0, which +0 turns into +0, and a subnormal start, which is flushed.  So the first term
 * after a start is never skipped.  From then on the sums with and without skipping are equal, or
 * the first is -0 and the second +0; every further term or merge keeps that true.  A row that ends
 * with a -0 is therefore computed again with all its terms.  That takes an underflow, and is rare.
 */
#include "sparse.h"

#include "../../base/sizes.h"
#include "lanes.h"

enum {
    WIDE = 8, /* independent sums that hide the latency of a multiply-add */
    COLS = WIDE * VEC,
    HALF_TERMS = SPARSE_TERMS / 2,
    PREFETCH_ROWS = 16
};

/* The sums in registers when nothing is skipped. */
#if defined(__AVX512F__) || defined(__aarch64__)
enum { TILE_ROWS = 6, TILE_WIDE = 4 };
#elif defined(__AVX2__)
enum { TILE_ROWS = 6, TILE_WIDE = 2 };
#else
enum { TILE_ROWS = 2, TILE_WIDE = 2 };
#endif

static_assert(SPARSE_COLS_MAX % COLS == 0, "callers size their tiles by the widest panel");

INLINE vec_mask least_of(vec_mask a, vec_mask b)
{
#if defined(__AVX512F__)
    return (vec_mask)_mm512_min_epi32((__m512i)a, (__m512i)b);
#elif defined(__AVX2__)
    return (vec_mask)_mm256_min_epi32((__m256i)a, (__m256i)b);
#elif defined(__aarch64__)
    return vminq_s32(a, b);
#else
    return (vec_mask)vec_select(a < b, (vec)a, (vec)b);
#endif
}

/* ---------- the product ---------- */

#define EACH_SUM                                                                                   \
    UNROLL                                                                                         \
    for (size_t v = 0; v < WIDE; v++)

/* As an integer, -0 is the least of all. */
INLINE bool has_negative_zero(const vec sum[WIDE])
{
    vec_mask even = (vec_mask)sum[0], odd = (vec_mask)sum[1];

    UNROLL
    for (size_t v = 2; v < WIDE; v += 2) {
        even = least_of(even, (vec_mask)sum[v]);
        odd = least_of(odd, (vec_mask)sum[v + 1]);
    }
    return vec_mask_bits(least_of(even, odd) == INT32_MIN) != 0;
}

INLINE size_t lowest_bit(uint64_t mask)
{
#if defined(__x86_64__)
    __asm__("rep bsf %0, %0" : "+r"(mask) : : "cc"); /* the builtin takes gcc three instructions */
    return mask;
#else
    return (size_t)__builtin_ctzll(mask);
#endif
}

/* Known at compile time. */
enum origin { FROM_ZERO, FROM_START, FROM_Y };

struct row {
    const float *a;
    float *y;
    uint64_t mask;
};

/* Returns where the sums belong. */
HOT float *sum_row(const struct sparse_rows *job, struct row row, enum origin origin, vec sum[WIDE])
{
    const float *start = origin == FROM_Y ? row.y : job->start;

    EACH_SUM sum[v] = origin == FROM_ZERO ? vec_all(0.0f) : vec_load(start + v * VEC);
    for (uint64_t mask = row.mask | (origin == FROM_START); mask != 0; mask &= mask - 1) {
        const size_t term = lowest_bit(mask);
        const vec factor = vec_all(row.a[term * job->a_term]);
        const float *x = job->x + term * COLS;

        OPAQUE(x);
        EACH_SUM sum[v] = vec_fma(factor, vec_load(x + v * VEC), sum[v]);
    }
    for (size_t level = job->merges; level > 0; level--) {
        row.y -= job->y_level;
        OPAQUE(row.y);
        EACH_SUM sum[v] += vec_load(row.y + v * VEC);
    }
    return row.y;
}

static __attribute__((noinline)) void whole_row(const struct sparse_rows *job, size_t idx,
                                                enum origin origin)
{
    const struct row row = {job->a + idx * job->a_row, job->y + idx * job->y_row,
                            UINT64_MAX >> (SPARSE_TERMS - job->terms)};
    vec sum[WIDE];
    float *y = sum_row(job, row, origin, sum);

    EACH_SUM vec_store(y + v * VEC, sum[v]);
}

/* Where a sum has several blocks of terms, `a` is (terms, rows), and the next block follows this
 * one.  Each row fetches its share. */
INLINE void prefetch_next_block(const struct sparse_rows *job, size_t idx)
{
    const uintptr_t share = (uintptr_t)job->a + (job->a_term + idx) * SPARSE_TERMS * sizeof(float);

    UNROLL
    for (size_t k = 0; k < SPARSE_TERMS; k += LANES)
        prefetch(share + k * sizeof(float));
}

/* Without a hint, the address of x serves, which is in the cache. */
INLINE void prefetch_ahead(const struct sparse_rows *job, size_t idx)
{
    const float *first = job->ahead.first != NULL ? job->ahead.first : job->x;
    const uintptr_t place = (uintptr_t)first + idx * job->ahead.stride * sizeof(float);

    prefetch(place);
    prefetch(place + NN_AHEAD_FLOATS / 2 * sizeof(float));
}

/* Stops at the first row that has a -0, and returns its number; or the number of rows. */
HOT size_t skipping_rows(const struct sparse_rows job, size_t idx, enum origin origin)
{
    for (; idx < job.rows; idx++) {
        struct row row = {job.a + idx * job.a_row, job.y + idx * job.y_row, job.masks[idx]};
        vec sum[WIDE];

        OPAQUE(row.a);
        OPAQUE(row.y);
        prefetch_ahead(&job, idx);
        if (origin != FROM_ZERO)
            prefetch_next_block(&job, idx);
        float *y = sum_row(&job, row, origin, sum);

        if (__builtin_expect(has_negative_zero(sum), 0))
            break;
        EACH_SUM vec_store(y + v * VEC, sum[v]);
    }
    return idx;
}

#define EACH_ROW_OF_TILE                                                                           \
    UNROLL                                                                                         \
    for (size_t i = 0; i < TILE_ROWS; i++)

#define EACH_VEC_OF_TILE                                                                           \
    UNROLL                                                                                         \
    for (size_t v = 0; v < TILE_WIDE; v++)

/* Two pointers address the rows of `a`, since x86 lacks the registers for more. */
INLINE void add_tile_terms(const struct sparse_rows *job, const float *upper, const float *x,
                           vec sum[TILE_ROWS][TILE_WIDE])
{
    const size_t a_row = job->a_row, a_term = job->a_term, half = TILE_ROWS / 2;
    const float *lower = upper + half * a_row, *last = x + (job->terms - 1) * COLS;

    for (;; upper += a_term, lower += a_term, x += COLS) {
        vec in[TILE_WIDE];

        OPAQUE(upper);
        OPAQUE(lower);
        EACH_VEC_OF_TILE in[v] = vec_load(x + v * VEC);
        EACH_ROW_OF_TILE
        {
            const vec factor = vec_all((i < half ? upper : lower)[i % half * a_row]);

            EACH_VEC_OF_TILE sum[i][v] = vec_fma(factor, in[v], sum[i][v]);
        }
        if (x == last)
            return;
    }
}

/* The rows from `idx` on and the columns from `col` on, with all their terms.  It cannot start from
 * job->start. */
static __attribute__((noinline)) void whole_tile(const struct sparse_rows *job, size_t idx,
                                                 size_t col)
{
    const size_t y_row = job->y_row;
    float *y = job->y + idx * y_row + col;
    vec sum[TILE_ROWS][TILE_WIDE];

    if (job->resumes) {
        EACH_ROW_OF_TILE EACH_VEC_OF_TILE sum[i][v] = vec_load(y + i * y_row + v * VEC);
    } else {
        EACH_ROW_OF_TILE EACH_VEC_OF_TILE sum[i][v] = vec_all(0.0f);
    }
    add_tile_terms(job, job->a + idx * job->a_row, job->x + col, sum);
    for (size_t level = job->merges; level > 0; level--) {
        y -= job->y_level;
        EACH_ROW_OF_TILE
        {
            const float *row = y + i * y_row;

            OPAQUE(row);
            EACH_VEC_OF_TILE sum[i][v] += vec_load(row + v * VEC);
        }
    }
    EACH_ROW_OF_TILE
    {
        float *row = y + i * y_row;

        OPAQUE(row);
        EACH_VEC_OF_TILE vec_store(row + v * VEC, sum[i][v]);
    }
}

/* The next product's `a` usually follows this one.  Each row of tiles fetches its share. */
INLINE void prefetch_next_a(const struct sparse_rows *job, size_t idx)
{
    const uintptr_t share = (uintptr_t)job->a + (job->rows + idx) * job->terms * sizeof(float);

    for (size_t k = 0; k < TILE_ROWS * job->terms; k += LANES)
        prefetch(share + k * sizeof(float));
}

static void whole_rows(const struct sparse_rows *job, enum origin origin)
{
    size_t idx = 0;

    for (; origin != FROM_START && idx + TILE_ROWS <= job->rows; idx += TILE_ROWS) {
        EACH_ROW_OF_TILE prefetch_ahead(job, idx + i);
        prefetch_next_a(job, idx);
        for (size_t col = 0; col < COLS; col += TILE_WIDE * VEC)
            whole_tile(job, idx, col);
    }
    for (; idx < job->rows; idx++)
        whole_row(job, idx, origin);
}

static void rows(const struct sparse_rows *job)
{
    const enum origin origin = job->resumes ? FROM_Y : job->start ? FROM_START : FROM_ZERO;

    if (job->masks == NULL) {
        whole_rows(job, origin);
        return;
    }
    for (size_t idx = 0; idx < job->rows; idx++) {
        if (origin == FROM_Y)
            idx = skipping_rows(*job, idx, FROM_Y);
        else if (origin == FROM_START)
            idx = skipping_rows(*job, idx, FROM_START);
        else
            idx = skipping_rows(*job, idx, FROM_ZERO);
        if (idx < job->rows)
            whole_row(job, idx, origin);
    }
}

/* ---------- masks ---------- */

/* A comparison takes a subnormal for zero exactly when a multiplication does. */
INLINE vec_mask is_nonzero(const float *a, size_t count)
{
    return (count == VEC ? vec_load(a) : vec_load_first(a, count)) != 0.0f;
}

static size_t mark_rows(const struct marks *shared)
{
    const struct marks job = *shared;
    uint64_t *to = job.masks;
    size_t nonzeros = 0;

    for (size_t first = 0; first < job.cols; first += SPARSE_TERMS) {
        const size_t terms = size_min(job.cols - first, SPARSE_TERMS);

        for (size_t i = 0; i < job.rows; i++) {
            const float *a = job.a + i * job.cols + first;
            uint64_t mask = 0;

            for (size_t t = 0; t < terms; t += VEC)
                mask |= (uint64_t)vec_mask_bits(is_nonzero(a + t, vec_count(terms, t))) << t;
            nonzeros += (size_t)__builtin_popcountll(mask);
            *to++ = mask;
        }
    }
    return nonzeros;
}

/* Half a mask for each column of a vector, from row `first` on. */
INLINE vec_words half_masks(const struct marks *job, size_t first, size_t col)
{
    const size_t count = vec_count(job->cols, col);
    vec_words masks = {0};

    for (size_t i = size_min(first + HALF_TERMS, job->rows); i > first; i--)
        masks = masks + masks - (vec_words)is_nonzero(job->a + (i - 1) * job->cols + col, count);
    return masks;
}

static size_t mark_columns(const struct marks *job)
{
    uint64_t *to = job->masks;
    size_t nonzeros = 0;

    for (size_t first = 0; first < job->rows; first += SPARSE_TERMS) {
        for (size_t col = 0; col < job->cols; col += VEC) {
            const vec_words low = half_masks(job, first, col);
            const vec_words high = half_masks(job, first + HALF_TERMS, col);

            for (size_t j = 0; j < vec_count(job->cols, col); j++) {
                *to = (uint64_t)high[j] << HALF_TERMS | low[j];
                nonzeros += (size_t)__builtin_popcountll(*to++);
            }
        }
    }
    return nonzeros;
}

/* ---------- panels ---------- */

/* No bit is set for a finite value. */
INLINE vec_mask not_finite(vec value)
{
    return (vec_mask)(value - value); /* NOLINT(misc-redundant-expression) */
}

INLINE void prefetch_below(const float *from, size_t from_row)
{
    prefetch((uintptr_t)from + PREFETCH_ROWS * from_row * sizeof *from);
}

static bool copy(const struct copy *shared)
{
    const struct copy job = *shared;
    vec_mask bad = {0};

    for (size_t i = 0; i < job.rows; i++) {
        const float *from = job.from + i * job.from_row;
        float *to = job.to + i * job.to_row;

        for (size_t j = 0; j < job.cols; j += VEC) {
            const size_t count = vec_count(job.cols, j);
            const vec value = count == VEC ? vec_load(from + j) : vec_load_first(from + j, count);

            prefetch_below(from + j, job.from_row);
            bad |= not_finite(value);
            vec_store_first(to + j, value, count);
        }
    }
    return vec_mask_bits(bad != 0) == 0;
}

/* The elements of x and y in turn, from element k of both on. */
#define PAIRS_2(k) (k), (k) + VEC, (k) + 1, (k) + 1 + VEC
#if defined(__AVX512F__)
#define PAIRS(k) PAIRS_2(k), PAIRS_2((k) + 2), PAIRS_2((k) + 4), PAIRS_2((k) + 6)
#elif defined(__AVX2__)
#define PAIRS(k) PAIRS_2(k), PAIRS_2((k) + 2)
#else
#define PAIRS(k) PAIRS_2(k)
#endif
#ifdef __clang__
#define ZIP(x, y, k) __builtin_shufflevector(x, y, PAIRS(k))
#else
#define ZIP(x, y, k) __builtin_shuffle(x, y, (vec_mask){PAIRS(k)})
#endif

/* Each round moves one bit of the row's number into the column's, and one the other way. */
HOT void transpose_square(vec square[VEC])
{
    UNROLL
    for (size_t round = 1; round < VEC; round *= 2) {
        vec next[VEC];

        UNROLL
        for (size_t i = 0; i < VEC / 2; i++) {
            next[2 * i] = ZIP(square[i], square[i + VEC / 2], 0);
            next[2 * i + 1] = ZIP(square[i], square[i + VEC / 2], VEC / 2);
        }
        UNROLL
        for (size_t i = 0; i < VEC; i++)
            square[i] = next[i];
    }
}

/* At most VEC rows and columns. */
HOT vec_mask transpose_block(struct copy block)
{
    vec square[VEC];
    vec_mask bad = {0};

    UNROLL
    for (size_t i = 0; i < VEC; i++) {
        square[i] = vec_all(0.0f);
        if (i < block.rows) {
            const float *from = block.from + i * block.from_row;

            square[i] = block.cols == VEC ? vec_load(from) : vec_load_first(from, block.cols);
            prefetch_below(from, block.from_row);
            bad |= not_finite(square[i]);
        }
    }
    transpose_square(square);
    UNROLL
    for (size_t j = 0; j < VEC; j++) {
        if (j < block.cols)
            vec_store_first(block.to + j * block.to_row, square[j], block.rows);
    }
    return bad;
}

static bool transpose(const struct copy *shared)
{
    const struct copy job = *shared;
    vec_mask bad = {0};

    for (size_t i = 0; i < job.rows; i += VEC) {
        for (size_t j = 0; j < job.cols; j += VEC) {
            const size_t height = vec_count(job.rows, i), width = vec_count(job.cols, j);
            const float *from = job.from + i * job.from_row + j;
            float *to = job.to + j * job.to_row + i;

            if (height == VEC && width == VEC)
                bad |= transpose_block((struct copy){to, job.to_row, from, job.from_row, VEC, VEC});
            else
                bad |= transpose_block(
                    (struct copy){to, job.to_row, from, job.from_row, height, width});
        }
    }
    return vec_mask_bits(bad != 0) == 0;
}

const struct sparse FOR_ISA(sparse) = {.cols = COLS,
                                       .rows = rows,
                                       .mark_rows = mark_rows,
                                       .mark_columns = mark_columns,
                                       .copy = copy,
                                       .transpose = transpose};
