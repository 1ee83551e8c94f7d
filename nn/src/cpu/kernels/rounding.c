/* SPDX-License-Identifier: MIT */
/* The loops of `struct rounding`, compiled once for each instruction set, and once more with
 * BF16_PAIRS for the instructions of AVX-512 BF16. */
#include "rounding.h"

#include "lanes.h"

enum { ROWS_AHEAD = 8 /* for prefetching */ };

#ifdef BF16_PAIRS
enum { PAIR_WORDS = 1 };

/* The instruction adds the high halves first, so that is where the earlier term goes. */
INLINE void store_along(float *to, vec first, vec second, size_t words)
{
    const __m512i halves = (__m512i)_mm512_cvtne2ps_pbh(second, first);

    vec_store_first(to, (vec)_mm512_rol_epi32(halves, 16), words);
}

INLINE void store_across(float *to, size_t to_row, vec earlier, vec later, size_t count)
{
    const vec_mask lanes = {0, 1, 2, 3, 4, 5, 6, 7, 8, 9, 10, 11, 12, 13, 14, 15};
    const __m512i order = (__m512i)((lanes + VEC) << 16 | lanes);
    const __m512i halves = (__m512i)_mm512_cvtne2ps_pbh(earlier, later);

    (void)to_row;
    vec_store_first(to, (vec)_mm512_permutexvar_epi16(order, halves), count);
}
#else
enum { PAIR_WORDS = 2 };

INLINE vec rounded(vec value)
{
    typedef uint32_t vec_bits __attribute__((vector_size(sizeof(vec))));
    const vec_bits bits = (vec_bits)value;
    const vec_bits nearest = (bits + 0x7fffu + (bits >> 16 & 1u)) & 0xffff0000u;
    const vec_mask magnitude = (vec_mask)value & INT32_MAX;
    const vec number = vec_select(magnitude < 0x00800000, (vec)(bits & 0x80000000u), (vec)nearest);

    return vec_select(magnitude > 0x7f800000, value, number);
}

INLINE void store_along(float *to, vec first, vec second, size_t words)
{
    vec_store_first(to, rounded(first), vec_count(words, 0));
    if (words > VEC)
        vec_store_first(to + VEC, rounded(second), words - VEC);
}

INLINE void store_across(float *to, size_t to_row, vec earlier, vec later, size_t count)
{
    vec_store_first(to, rounded(earlier), count);
    vec_store_first(to + to_row, rounded(later), count);
}
#endif

INLINE const float *row_of(const struct unrounded *job, size_t idx)
{
    return job->from + (job->at == NULL ? idx * job->from_row : job->at[idx]);
}

static void along(const struct unrounded *shared, float *to, size_t to_row)
{
    const struct unrounded job = *shared;
    const size_t whole = job.cols - job.cols % (2 * VEC), rest = job.cols - whole;

    for (size_t i = 0; i < job.rows; i++, to += to_row) {
        const float *from = row_of(&job, i);
        const float *later = row_of(&job, size_min(i + ROWS_AHEAD, job.rows - 1));
        float *next = to;

        for (size_t j = 0; j < whole; j += 2 * VEC, next += PAIR_WORDS * VEC) {
            prefetch((uintptr_t)(later + j));
            prefetch((uintptr_t)(later + j + VEC));
            store_along(next, vec_load(from + j), vec_load(from + j + VEC), PAIR_WORDS * VEC);
        }
        if (rest == 0)
            continue;
        const vec second =
            rest > VEC ? vec_load_first(from + whole + VEC, rest - VEC) : vec_all(0.0f);

        store_along(next, vec_load_first(from + whole, vec_count(rest, 0)), second,
                    div_ceil(rest, 2) * PAIR_WORDS);
    }
}

static void across(const struct unrounded *shared, float *to, size_t to_row)
{
    const struct unrounded job = *shared;
    const size_t whole = job.cols - job.cols % VEC, rest = job.cols - whole;
    size_t t = 0;

    for (; t + 1 < job.rows; t += 2, to += PAIR_WORDS * to_row) {
        const float *earlier = row_of(&job, t), *later = row_of(&job, t + 1);

        for (size_t j = 0; j < whole; j += VEC) {
            /* The next call usually takes the columns that follow. */
            prefetch((uintptr_t)(earlier + j) + job.cols * sizeof(float));
            prefetch((uintptr_t)(later + j) + job.cols * sizeof(float));
            store_across(to + j, to_row, vec_load(earlier + j), vec_load(later + j), VEC);
        }
        if (rest > 0) {
            store_across(to + whole, to_row, vec_load_first(earlier + whole, rest),
                         vec_load_first(later + whole, rest), rest);
        }
    }
    for (size_t j = 0; t < job.rows && j < job.cols; j += VEC) {
        const size_t count = vec_count(job.cols, j);

        store_across(to + j, to_row, vec_load_first(row_of(&job, t) + j, count), vec_all(0.0f),
                     count);
    }
}

const struct rounding FOR_ISA(rounding) = {
    .pair_words = PAIR_WORDS, .along = along, .across = across, .rows = FOR_ISA(rows)};
