/* SPDX-License-Identifier: MIT */
#ifndef NN_SRC_LANES_H
#define NN_SRC_LANES_H

/*
 * Sixteen floats at a time, whatever the registers: one with AVX-512, two with AVX2, an array with
 * neither.  The sixteen never meet, and a * b + c is rounded once in all three, so all give the
 * same bits.
 */
#include "../base/approx.h"

#include <stdbool.h>
#include <stddef.h>

enum { LANES = 16 };

#define INLINE static inline __attribute__((always_inline))

#ifdef __SSE__
#include <immintrin.h>
#endif

/* lanes_first(n) selects the first n; what a load leaves out is 0, what a store leaves out stays.
 */
#if defined(__AVX512F__)
typedef __m512 lanes;
typedef __mmask16 lanes_mask;

INLINE lanes_mask lanes_first(size_t count)
{
    return (lanes_mask)((1u << count) - 1u);
}

INLINE lanes lanes_all(float value)
{
    return _mm512_set1_ps(value);
}

INLINE lanes lanes_load(const float *from, lanes_mask mask)
{
    return _mm512_maskz_loadu_ps(mask, from);
}

INLINE void lanes_store(float *to, lanes_mask mask, lanes value)
{
    if (mask == 0xffff) /* a masked store is slower */
        _mm512_storeu_ps(to, value);
    else
        _mm512_mask_storeu_ps(to, mask, value);
}

INLINE lanes lanes_fma(lanes a, lanes b, lanes c)
{
    return _mm512_fmadd_ps(a, b, c);
}

INLINE lanes lanes_add(lanes a, lanes b)
{
    return _mm512_add_ps(a, b);
}

INLINE void lanes_rise(lanes *best, lanes *place, lanes value, lanes here)
{
    const __mmask16 higher = _mm512_cmp_ps_mask(value, *best, _CMP_GT_OQ) |
                             _mm512_cmp_ps_mask(value, value, _CMP_UNORD_Q);

    *best = _mm512_mask_mov_ps(*best, higher, value);
    *place = _mm512_mask_mov_ps(*place, higher, here);
}

INLINE lanes lanes_gather(const float *from, const int32_t at[LANES], size_t count, size_t span)
{
    const __m512i idx = _mm512_loadu_si512(at);
    if (span > 2 * LANES)
        return _mm512_mask_i32gather_ps(_mm512_setzero_ps(), lanes_first(count), idx, from, 4);
    if (span <= LANES) /* two loads and a permutation are much faster */
        return _mm512_permutexvar_ps(idx, lanes_load(from, lanes_first(span)));
    return _mm512_permutex2var_ps(lanes_load(from, lanes_first(LANES)), idx,
                                  lanes_load(from + LANES, lanes_first(span - LANES)));
}

INLINE __m256 lanes_fold(lanes value)
{
    return _mm256_add_ps(_mm512_castps512_ps256(value), _mm512_extractf32x8_ps(value, 1));
}

INLINE lanes lanes_where(lanes place, lanes here, lanes value)
{
    return _mm512_maskz_mov_ps(_mm512_cmp_ps_mask(place, here, _CMP_EQ_OQ), value);
}
#elif defined(__AVX2__)
typedef struct {
    __m256 half[2];
} lanes;

typedef struct {
    __m256i half[2];
    bool whole; /* a masked store is much slower */
} lanes_mask;

INLINE lanes_mask lanes_first(size_t count)
{
    const __m256i number = _mm256_setr_epi32(0, 1, 2, 3, 4, 5, 6, 7);
    const __m256i end = _mm256_set1_epi32((int)count);

    return (lanes_mask){
        .half = {_mm256_cmpgt_epi32(end, number),
                 _mm256_cmpgt_epi32(_mm256_sub_epi32(end, _mm256_set1_epi32(8)), number)},
        .whole = count == LANES};
}

INLINE lanes lanes_all(float value)
{
    return (lanes){{_mm256_set1_ps(value), _mm256_set1_ps(value)}};
}

INLINE lanes lanes_load(const float *from, lanes_mask mask)
{
    return (lanes){
        {_mm256_maskload_ps(from, mask.half[0]), _mm256_maskload_ps(from + 8, mask.half[1])}};
}

INLINE void lanes_store(float *to, lanes_mask mask, lanes value)
{
    if (mask.whole) {
        _mm256_storeu_ps(to, value.half[0]);
        _mm256_storeu_ps(to + 8, value.half[1]);
        return;
    }
    _mm256_maskstore_ps(to, mask.half[0], value.half[0]);
    _mm256_maskstore_ps(to + 8, mask.half[1], value.half[1]);
}

INLINE lanes lanes_fma(lanes a, lanes b, lanes c)
{
    return (lanes){{_mm256_fmadd_ps(a.half[0], b.half[0], c.half[0]),
                    _mm256_fmadd_ps(a.half[1], b.half[1], c.half[1])}};
}

INLINE lanes lanes_add(lanes a, lanes b)
{
    return (lanes){{_mm256_add_ps(a.half[0], b.half[0]), _mm256_add_ps(a.half[1], b.half[1])}};
}

INLINE void lanes_rise(lanes *best, lanes *place, lanes value, lanes here)
{
    for (int i = 0; i < 2; i++) {
        const __m256 higher =
            _mm256_or_ps(_mm256_cmp_ps(value.half[i], best->half[i], _CMP_GT_OQ),
                         _mm256_cmp_ps(value.half[i], value.half[i], _CMP_UNORD_Q));

        best->half[i] = _mm256_blendv_ps(best->half[i], value.half[i], higher);
        place->half[i] = _mm256_blendv_ps(place->half[i], here.half[i], higher);
    }
}

INLINE lanes lanes_gather(const float *from, const int32_t at[LANES], size_t count, size_t span)
{
    const lanes_mask mask = lanes_first(count);
    lanes out;

    (void)span;
    for (int i = 0; i < 2; i++)
        out.half[i] = _mm256_mask_i32gather_ps(
            _mm256_setzero_ps(), from, _mm256_loadu_si256((const __m256i *)(const void *)at + i),
            _mm256_castsi256_ps(mask.half[i]), 4);
    return out;
}

INLINE __m256 lanes_fold(lanes value)
{
    return _mm256_add_ps(value.half[0], value.half[1]);
}

INLINE lanes lanes_where(lanes place, lanes here, lanes value)
{
    for (int i = 0; i < 2; i++)
        value.half[i] =
            _mm256_and_ps(value.half[i], _mm256_cmp_ps(place.half[i], here.half[i], _CMP_EQ_OQ));
    return value;
}
#else
typedef struct {
    float at[LANES];
} lanes;

typedef size_t lanes_mask;

INLINE lanes_mask lanes_first(size_t count)
{
    return count;
}

INLINE lanes lanes_all(float value)
{
    lanes out;

    for (int i = 0; i < LANES; i++)
        out.at[i] = value;
    return out;
}

INLINE lanes lanes_load(const float *from, lanes_mask mask)
{
    lanes out = lanes_all(0.0f);

    memcpy(out.at, from, mask * sizeof *from);
    return out;
}

INLINE void lanes_store(float *to, lanes_mask mask, lanes value)
{
    memcpy(to, value.at, mask * sizeof *to);
}

/*
 * a * b is exact in double.  The sum is not: when it was rounded, the last bit of what lies nearer
 * to zero is set ("round to odd"), and rounding that to float gives what rounding once gives.
 */
INLINE float fma_once(float a, float b, float c)
{
#ifdef __FP_FAST_FMAF
    return __builtin_fmaf(a, b, c);
#else
    const double product = (double)a * (double)b, addend = (double)c;
    const double sum = product + addend;
    const double part = sum - product;
    const double lost = (product - (sum - part)) + (addend - part);
    uint64_t bits;
    double odd;

    memcpy(&bits, &sum, sizeof bits);
    if (lost != 0.0 && sum - sum == 0.0) {
        bits -= (lost < 0.0) != (sum < 0.0);
        bits |= 1;
    }
    memcpy(&odd, &bits, sizeof odd);
    return (float)odd;
#endif
}

INLINE lanes lanes_fma(lanes a, lanes b, lanes c)
{
    for (int i = 0; i < LANES; i++)
        c.at[i] = fma_once(a.at[i], b.at[i], c.at[i]);
    return c;
}

INLINE lanes lanes_add(lanes a, lanes b)
{
    for (int i = 0; i < LANES; i++)
        a.at[i] += b.at[i];
    return a;
}

/* from[at[i]], i < count, all below span.  What follows them is anything. */
INLINE lanes lanes_gather(const float *from, const int32_t at[LANES], size_t count, size_t span)
{
    lanes out = lanes_all(0.0f);

    (void)span;
    for (size_t i = 0; i < count; i++)
        out.at[i] = from[at[i]];
    return out;
}

/* Where value is larger than best, or not a number, it is best from now on, and place is here. */
INLINE void lanes_rise(lanes *best, lanes *place, lanes value, lanes here)
{
    for (int i = 0; i < LANES; i++) {
        const bool higher = value.at[i] > best->at[i] || value.at[i] != value.at[i];

        best->at[i] = higher ? value.at[i] : best->at[i];
        place->at[i] = higher ? here.at[i] : place->at[i];
    }
}

/* value where place is here, else 0 */
INLINE lanes lanes_where(lanes place, lanes here, lanes value)
{
    for (int i = 0; i < LANES; i++)
        value.at[i] = place.at[i] == here.at[i] ? value.at[i] : 0.0f;
    return value;
}
#endif

/* Neighbours at a distance of 8, 4, 2 and 1 are added, in this order. */
INLINE float lanes_sum(lanes value)
{
#ifdef __AVX2__
    const __m256 eight = lanes_fold(value);
    const __m128 four = _mm_add_ps(_mm256_castps256_ps128(eight), _mm256_extractf128_ps(eight, 1));
    const __m128 two = _mm_add_ps(four, _mm_movehl_ps(four, four));

    return _mm_cvtss_f32(_mm_add_ss(two, _mm_movehdup_ps(two)));
#else
    for (int width = LANES / 2; width >= 1; width /= 2) {
        for (int i = 0; i < width; i++)
            value.at[i] += value.at[i + width];
    }
    return value.at[0];
#endif
}

#endif
