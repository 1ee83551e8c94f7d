/* SPDX-License-Identifier: MIT */
#ifndef NN_SRC_COLUMNS_H
#define NN_SRC_COLUMNS_H

/*
 * Passes over a matrix (rows, samples) that add up each sample's column, row after row.
 *
 * DESIGN: a pass is written once, for a *strip*: some rows of up to a vector of samples.  A lone
 * sample has its vectors along the rows instead.  Its sums then take the elements of a vector one
 * by one, so a sample gets the same bits alone as among others.
 */
#include "../../base/sizes.h"
#include "lanes.h"

enum { STRIP_ROWS = 32 };     /* the strips side by side then read each cache line once */
enum { WIDE_STRIP_ROWS = 4 }; /* more would compete for the sets of the first-level cache */

struct columns {
    struct range rows;
    size_t samples, stride; /* the stride is 1 only for a lone sample */
};

struct strip {
    size_t first, end, step; /* a vector for the rows first, first + step ... */
    size_t sample, stride;
    size_t len; /* floats of each vector that exist */
    bool is_lone;
};

#define EACH_ROW(strip) for (size_t row = (strip).first; row < (strip).end; row += (strip).step)

typedef void strip_fn(const void *job, struct strip strip);

HOT void each_strip(struct columns c, strip_fn *fn, const void *job)
{
    if (c.stride == 1) {
        const size_t rest = (c.rows.end - c.rows.first) % VEC, whole = c.rows.end - rest;

        fn(job, (struct strip){c.rows.first, whole, VEC, 0, 1, VEC, true});
        if (rest > 0)
            fn(job, (struct strip){whole, whole + 1, VEC, 0, 1, rest, true});
        return;
    }
    for (size_t row = c.rows.first; row < c.rows.end; row += STRIP_ROWS) {
        const size_t end = size_min(row + STRIP_ROWS, c.rows.end);
        size_t i = 0;

        for (; i + VEC <= c.samples; i += VEC)
            fn(job, (struct strip){row, end, 1, i, c.stride, VEC, false});
        if (VEC == 16 && c.samples - i == VEC / 2) /* a usual leaf of large images */
            fn(job, (struct strip){row, end, 1, i, c.stride, VEC / 2, false});
        else if (i < c.samples)
            fn(job, (struct strip){row, end, 1, i, c.stride, c.samples - i, false});
    }
}

/*
 * Fast math adds up a column in LANES partial sums, so that a lone sample's additions do not wait
 * for each other.  For that, LANES rows count as one, of LANES times as many samples: an array with
 * a number for each sample becomes (LANES, samples).  The rows must be adjacent.
 */
HOT void each_wide_strip(size_t rows, size_t samples, strip_fn *fn, const void *job)
{
    const size_t width = LANES * samples, whole = rows / LANES, rest = rows % LANES * samples;
    size_t row = 0;

    for (; row + WIDE_STRIP_ROWS <= whole; row += WIDE_STRIP_ROWS) {
        for (size_t i = 0; i < width; i += VEC)
            fn(job, (struct strip){row, row + WIDE_STRIP_ROWS, 1, i, width, VEC, false});
    }
    for (size_t i = 0; row < whole && i < width; i += VEC)
        fn(job, (struct strip){row, whole, 1, i, width, VEC, false});
    for (size_t i = 0; i < rest; i += VEC)
        fn(job, (struct strip){whole, whole + 1, 1, i, width, vec_count(rest, i), false});
}

/* What lies below that row in the next strips. */
INLINE void wide_prefetch(struct strip s, const float *matrix, size_t row)
{
    prefetch((uintptr_t)matrix + ((row + WIDE_STRIP_ROWS) * s.stride + s.sample) * sizeof(float));
}

/* Leaves each sample's sum in the first row of an array (LANES, samples). */
INLINE void wide_sum(float *array, size_t samples)
{
    for (size_t half = LANES / 2 * samples; half >= samples; half /= 2) {
        for (size_t i = 0; i < half; i++)
            array[i] += array[half + i];
    }
}

/* Likewise its largest number. */
INLINE void wide_max(float *array, size_t samples)
{
    for (size_t half = LANES / 2 * samples; half >= samples; half /= 2) {
        for (size_t i = 0; i < half; i++)
            array[i] = array[half + i] > array[i] ? array[half + i] : array[i];
    }
}

/* Copies the first row of such an array to the others. */
INLINE void wide_repeat(float *array, size_t samples)
{
    for (size_t done = samples; done < LANES * samples; done *= 2)
        memcpy(array + done, array, done * sizeof *array);
}

INLINE vec strip_load(struct strip s, const float *matrix, size_t row)
{
    return vec_load_part(matrix + row * s.stride + s.sample, s.len);
}

INLINE void strip_store(struct strip s, float *matrix, size_t row, vec value)
{
    vec_store_part(matrix + row * s.stride + s.sample, value, s.len);
}

/* Of an array with a number for each row. */
INLINE vec strip_of_rows(struct strip s, const float *array, size_t row)
{
    return s.is_lone ? vec_load_part(array + row, s.len) : vec_all(array[row]);
}

/* Of an array with a number for each sample. */
INLINE vec strip_of_samples(struct strip s, const float *array)
{
    return s.is_lone ? vec_all(array[0]) : vec_load_part(array + s.sample, s.len);
}

/* The sums of a strip's samples.  Between strips they wait in an array. */
struct total {
    vec lanes;
    float lone;
};

INLINE struct total total_load(struct strip s, const float *sums)
{
    return (struct total){strip_of_samples(s, sums), sums[0]};
}

INLINE void total_add(struct strip s, struct total *total, vec term)
{
    total->lanes += term;
    UNROLL
    for (size_t k = 0; k < VEC; k++) {
        if (s.is_lone && k < s.len)
            total->lone += term[k];
    }
}

INLINE void total_store(struct strip s, float *sums, struct total total)
{
    if (s.is_lone)
        sums[0] = total.lone;
    else
        vec_store_part(sums + s.sample, total.lanes, s.len);
}

#endif
