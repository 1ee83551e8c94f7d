/* SPDX-License-Identifier: MIT */
#ifndef NN_SRC_LANES_H
#define NN_SRC_LANES_H

/*
 * A `vec` is one register of VEC floats: AVX-512, AVX2, NEON, SSE2, or the compiler's generic
 * vectors.  Its elements never meet and vec_fma rounds once, so the width changes no bit.  A sum
 * along a vector always has LANES partial sums, held in PARTS registers.
 *
 * Included before a header of formulas/, it gives that header its vocabulary.
 */
#include "../../formulas/language.h"

#include <string.h>

#if defined(__AVX__)
#include <immintrin.h>
#elif defined(__SSE2__)
#include <emmintrin.h> /* it is parsed in a small part of the time */
#elif defined(__aarch64__)
#include <arm_neon.h>
#endif

#define VEC_IS_WIDE

/* Hides how a value was computed, so that the compiler keeps it in one register as written. */
#define OPAQUE(value) __asm__("" : "+r"(value))

/* Into the second-level cache.  The address may lie outside any object. */
INLINE void prefetch(uintptr_t address)
{
    __builtin_prefetch((const void *)address, 0, 2); /* NOLINT(performance-no-int-to-ptr) */
}

/* The name of a function in this build: FOR_ISA(rows) is rows_avx2. */
#define JOIN_TOKENS(name, isa) name##_##isa
#define JOIN(name, isa)        JOIN_TOKENS(name, isa)
#define FOR_ISA(name)          JOIN(name, ISA)

#if defined(__AVX512F__)
enum { VEC = 16 };
#elif defined(__AVX2__)
enum { VEC = 8 };
#else
enum { VEC = 4 };
#endif

enum { LANES = 16, PARTS = LANES / VEC };

typedef float vec __attribute__((vector_size(VEC * sizeof(float))));
typedef float vec_unaligned __attribute__((vector_size(sizeof(vec)), aligned(sizeof(float))));
typedef int32_t vec_mask __attribute__((vector_size(sizeof(vec))));
typedef uint32_t vec_words __attribute__((vector_size(sizeof(vec))));

INLINE vec vec_load(const float *from)
{
    return *(const vec_unaligned *)from;
}

INLINE void vec_store(float *to, vec value)
{
    *(vec_unaligned *)to = value;
}

INLINE vec vec_select(vec_mask mask, vec yes, vec no)
{
    return (vec)((mask & (vec_mask)yes) | (~mask & (vec_mask)no));
}

INLINE vec_words vec_bits(vec value)
{
    return (vec_words)value;
}

INLINE vec vec_of_bits(vec_words bits)
{
    return (vec)bits;
}

/* Half as many as a vec has floats. */
typedef double doubles __attribute__((vector_size(sizeof(vec))));
typedef int64_t doubles_mask __attribute__((vector_size(sizeof(vec))));

INLINE doubles doubles_select(doubles_mask mask, doubles yes, doubles no)
{
    return (doubles)((mask & (doubles_mask)yes) | (~mask & (doubles_mask)no));
}

INLINE doubles doubles_all(double value)
{
    return value - (doubles){0};
}

/* vec_load_first and vec_store_first touch `count` floats, 0 to VEC.  The rest loads as 0. */
#if defined(__AVX512F__)
INLINE vec vec_all(float value)
{
    return _mm512_set1_ps(value);
}

INLINE vec vec_load_first(const float *from, size_t count)
{
    return _mm512_maskz_loadu_ps((__mmask16)((1u << count) - 1u), from);
}

INLINE void vec_store_first(float *to, vec value, size_t count)
{
    _mm512_mask_storeu_ps(to, (__mmask16)((1u << count) - 1u), value);
}

INLINE vec vec_fma(vec a, vec b, vec c)
{
    return _mm512_fmadd_ps(a, b, c);
}
#elif defined(__AVX2__)
INLINE vec vec_all(float value)
{
    return _mm256_set1_ps(value);
}

INLINE __m256i mask_first(size_t count)
{
    return (__m256i)((vec_mask){0, 1, 2, 3, 4, 5, 6, 7} < (int32_t)count);
}

INLINE vec vec_load_first(const float *from, size_t count)
{
    return _mm256_maskload_ps(from, mask_first(count));
}

INLINE void vec_store_first(float *to, vec value, size_t count)
{
    if (count == VEC) /* a masked store is slow on AMD */
        vec_store(to, value);
    else
        _mm256_maskstore_ps(to, mask_first(count), value);
}

INLINE vec vec_fma(vec a, vec b, vec c)
{
    return _mm256_fmadd_ps(a, b, c);
}
#else
INLINE vec vec_all(float value)
{
    return (vec){value, value, value, value};
}

INLINE vec vec_load_first(const float *from, size_t count)
{
    if (count == VEC)
        return vec_load(from);
    return (vec){count > 0 ? from[0] : 0, count > 1 ? from[1] : 0, count > 2 ? from[2] : 0, 0};
}

INLINE void vec_store_first(float *to, vec value, size_t count)
{
    if (count == VEC) {
        vec_store(to, value);
        return;
    }
    UNROLL
    for (size_t i = 0; i < VEC - 1; i++) {
        if (i < count)
            to[i] = value[i];
    }
}

#if defined(__aarch64__)
INLINE vec vec_fma(vec a, vec b, vec c)
{
    return vfmaq_f32(c, a, b);
}
#elif defined(__SSE2__)
/* x + y rounded to odd: an inexact sum is truncated and gets its last bit set.  Rounding that to
 * float equals rounding the exact sum once. */
static __attribute__((noinline, cold, unused)) __m128d add_to_odd(__m128d x, __m128d y)
{
    const __m128d sum = x + y, part = sum - x, zero = _mm_setzero_pd();
    const __m128d lost = (x - (sum - part)) + (y - part);
    const __m128i inexact = _mm_srli_epi64((__m128i)((lost < zero) | (lost > zero)), 63);
    const __m128i rounded_up = _mm_srli_epi64((__m128i)lost ^ (__m128i)sum, 63) & inexact;

    return (__m128d)(((__m128i)sum - rounded_up) | inexact);
}

INLINE __m128d high_doubles(vec value)
{
    return _mm_cvtps_pd(_mm_movehl_ps(value, value));
}

/* The product is exact in double.  Rounding the sum twice is wrong only if the double lies exactly
 * halfway between two floats, which is rare.  Denormals must be flushed (nn_thread_init). */
INLINE vec vec_fma(vec a, vec b, vec c)
{
    const __m128d low = _mm_cvtps_pd(a) * _mm_cvtps_pd(b), high = high_doubles(a) * high_doubles(b);
    __m128d low_sum = low + _mm_cvtps_pd(c), high_sum = high + high_doubles(c);
    const vec_mask last_bits = (vec_mask)_mm_shuffle_ps((vec)low_sum, (vec)high_sum, 0x88);

    if (_mm_movemask_ps((vec)((last_bits & 0x1fffffff) == 0x10000000)) != 0) {
        low_sum = add_to_odd(low, _mm_cvtps_pd(c));
        high_sum = add_to_odd(high, high_doubles(c));
    }
    return _mm_movelh_ps(_mm_cvtpd_ps(low_sum), _mm_cvtpd_ps(high_sum));
}
#else
INLINE vec vec_fma(vec a, vec b, vec c)
{
    for (int i = 0; i < VEC; i++)
        c[i] = __builtin_fmaf(a[i], b[i], c[i]);
    return c;
}
#endif
#endif

/* As vec_load_first and vec_store_first, but without a mask where a known count needs none.  A load
 * would have to wait for a masked store that it overlaps. */
INLINE vec vec_load_part(const float *from, size_t count)
{
#if defined(__AVX512F__)
    if (__builtin_constant_p(count) && count == VEC / 2)
        return _mm512_zextps256_ps512(_mm256_loadu_ps(from));
#endif
    if (__builtin_constant_p(count) && count == VEC)
        return vec_load(from);
    return vec_load_first(from, count);
}

INLINE void vec_store_part(float *to, vec value, size_t count)
{
    if (__builtin_constant_p(count) && (count == VEC || count == VEC / 2))
        memcpy(to, &value, count * sizeof *to);
    else
        vec_store_first(to, value, count);
}

/* 0, 1, 2 ... */
INLINE vec_mask vec_places(void)
{
    static const int32_t places[] = {0, 1, 2, 3, 4, 5, 6, 7, 8, 9, 10, 11, 12, 13, 14, 15};
    vec_mask out;

    memcpy(&out, places, sizeof out);
    return out;
}

/* a > b ? a : b, so b if either is a NaN. */
INLINE vec vec_max(vec a, vec b)
{
#if defined(__AVX512F__)
    return _mm512_max_ps(a, b);
#elif defined(__AVX2__)
    return _mm256_max_ps(a, b);
#else
    return vec_select(a > b, a, b);
#endif
}

/* a < b ? a : b */
INLINE vec vec_min(vec a, vec b)
{
#if defined(__AVX512F__)
    return _mm512_min_ps(a, b);
#elif defined(__AVX2__)
    return _mm256_min_ps(a, b);
#else
    return vec_select(a < b, a, b);
#endif
}

/* 0 for a negative value; -0 and NaN stay. */
INLINE vec vec_rectify(vec value)
{
    return vec_max(vec_all(0.0f), value);
}

/* `yes` where the value is a NaN or above the best. */
INLINE vec vec_select_larger(vec value, vec best, vec yes, vec no)
{
#if defined(__AVX512F__)
    const __mmask16 is_number = _mm512_cmp_ps_mask(value, value, _CMP_ORD_Q);

    return _mm512_mask_mov_ps(yes, _mm512_mask_cmp_ps_mask(is_number, value, best, _CMP_NGT_UQ),
                              no);
#else
    /* NOLINTNEXTLINE(misc-redundant-expression): true for a NaN */
    return vec_select((value > best) | (value != value), yes, no);
#endif
}

/* The upper 32 bits of each product. */
INLINE vec_words vec_multiply_high(vec_words a, uint32_t b)
{
#if defined(__AVX512F__)
    const __m512i factor = _mm512_set1_epi64(b);
    const __m512i even = _mm512_mul_epu32((__m512i)a, factor);
    const __m512i odd = _mm512_mul_epu32(_mm512_srli_epi64((__m512i)a, 32), factor);

    return (vec_words)_mm512_mask_shuffle_epi32(odd, 0x5555, even, _MM_PERM_CDAB);
#elif defined(__AVX2__)
    const __m256i factor = _mm256_set1_epi64x(b);
    const __m256i even = _mm256_mul_epu32((__m256i)a, factor);
    const __m256i odd = _mm256_mul_epu32(_mm256_srli_epi64((__m256i)a, 32), factor);

    return (vec_words)_mm256_blend_epi32(_mm256_srli_epi64(even, 32), odd, 0xaa);
#elif defined(__aarch64__)
    return vuzp2q_u32((vec_words)vmull_n_u32(vget_low_u32(a), b),
                      (vec_words)vmull_high_n_u32(a, b));
#else
    for (int i = 0; i < VEC; i++)
        a[i] = (uint32_t)((uint64_t)a[i] * b >> 32);
    return a;
#endif
}

struct wide_product {
    vec_words high, low;
};

INLINE struct wide_product vec_multiply_wide(vec_words a, uint32_t b)
{
    return (struct wide_product){vec_multiply_high(a, b), a * b};
}

INLINE vec vec_sqrt(vec value)
{
#if defined(__AVX512F__)
    return _mm512_sqrt_ps(value);
#elif defined(__AVX2__)
    return _mm256_sqrt_ps(value);
#elif defined(__SSE2__)
    return _mm_sqrt_ps(value);
#elif defined(__aarch64__)
    return vsqrtq_f32(value);
#else
    for (int i = 0; i < VEC; i++)
        value[i] = __builtin_sqrtf(value[i]);
    return value;
#endif
}

/* Bit i is set if element i of the mask is. */
INLINE unsigned vec_mask_bits(vec_mask mask)
{
#if defined(__AVX512F__)
    return _mm512_movepi32_mask((__m512i)mask);
#elif defined(__AVX2__)
    return (unsigned)_mm256_movemask_ps((vec)mask);
#elif defined(__SSE2__)
    return (unsigned)_mm_movemask_ps((vec)mask);
#else
    const vec_mask bits = mask & (vec_mask){1, 2, 4, 8};

    return (unsigned)(bits[0] | bits[1] | bits[2] | bits[3]);
#endif
}

/* from[at[i]], where every at[i] is below span. */
INLINE vec vec_gather(const float *from, const int32_t at[VEC], size_t span)
{
#if defined(__AVX512F__)
    const __m512i idx = _mm512_loadu_si512(at);

    if (span <= VEC)
        return _mm512_permutexvar_ps(idx, vec_load_first(from, span));
    if (span <= 2 * VEC)
        return _mm512_permutex2var_ps(vec_load(from), idx, vec_load_first(from + VEC, span - VEC));
#elif defined(__AVX2__)
    const __m256i idx = _mm256_loadu_si256((const void *)at);

    if (span <= VEC)
        return _mm256_permutevar8x32_ps(vec_load_first(from, span), idx);
    if (span <= 2 * VEC) {
        return vec_select((vec_mask)idx < VEC, _mm256_permutevar8x32_ps(vec_load(from), idx),
                          _mm256_permutevar8x32_ps(vec_load_first(from + VEC, span - VEC), idx));
    }
#endif
    vec out = {0};

    (void)span;
    UNROLL
    for (int i = 0; i < VEC; i++)
        out[i] = from[at[i]];
    return out;
}

/* How many of `count` floats fall into the vector that starts at `first`. */
INLINE size_t vec_count(size_t count, size_t first)
{
    if (count <= first)
        return 0;
    return count - first < VEC ? count - first : VEC;
}

typedef float quad __attribute__((vector_size(4 * sizeof(float))));

/* Adds LANES partial sums: neighbours at a distance of 8, 4, 2 and 1, in this order. */
INLINE float lanes_sum(const vec parts[PARTS])
{
    quad q[4];

    memcpy(q, parts, sizeof q);
    const quad four = (q[0] + q[2]) + (q[1] + q[3]);

    return (four[0] + four[2]) + (four[1] + four[3]);
}

/* The steps of lanes_sum that add whole registers. */
INLINE vec parts_sum(const vec parts[PARTS])
{
    if (PARTS == 4)
        return (parts[0] + parts[PARTS / 2]) + (parts[PARTS / 4] + parts[PARTS - 1]);
    return PARTS == 2 ? parts[0] + parts[PARTS - 1] : parts[0];
}

/* Exchanges the elements that are `distance` apart, which is a power of two. */
INLINE vec vec_swap(vec value, int32_t distance)
{
#ifdef __clang__
    vec out = value;

    UNROLL
    for (int32_t i = 0; i < VEC; i++)
        out[i] = value[i ^ distance];
    return out;
#else
    return __builtin_shuffle(value, vec_places() ^ distance);
#endif
}

/* The other steps of lanes_sum, for VEC results of parts_sum at once: element i is the sum of
 * rows[i].  Each step merges two vectors into one. */
HOT vec vec_sums(const vec rows[VEC])
{
    vec sums[VEC];

    memcpy(sums, rows, sizeof sums);
    UNROLL
    for (int32_t step = 1; step <= 4; step++) {
        const int32_t distance = VEC >> step;
        const vec_mask is_upper = (vec_places() & distance) != 0;

        UNROLL
        for (int32_t i = 0; i < distance; i++) {
            const vec lower = sums[i], upper = sums[i + distance];

            sums[i] = vec_select(is_upper, upper, lower) +
                      vec_swap(vec_select(is_upper, lower, upper), distance);
        }
    }
    return sums[0];
}

#endif
