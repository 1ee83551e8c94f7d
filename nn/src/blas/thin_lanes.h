/* SPDX-License-Identifier: MIT */
#ifndef NN_SRC_THIN_LANES_H
#define NN_SRC_THIN_LANES_H

/* One register of the type and the instruction set for which thin.c is being compiled. */
#include <immintrin.h>
#include <stddef.h>
#include <stdint.h>

#define INLINE static inline __attribute__((always_inline))

/* Arrays stay in registers only if the loops over them are unrolled early. */
#ifdef __clang__
#define UNROLL _Pragma("clang loop unroll(full)")
#else
#define UNROLL _Pragma("GCC unroll 16")
#endif

#if THIN_F64
typedef double real;
#define TYPED(name) name##_pd
#else
typedef float real;
#define TYPED(name) name##_ps
#endif

/* The loads and stores of a `lane_mask` touch only its lanes.  The others load as 0. */
#if defined(__AVX512F__)
enum { VEC = 64 / sizeof(real), REGISTERS = 32 };
typedef real vec __attribute__((vector_size(64)));
#if THIN_F64
typedef __mmask8 lane_mask;
#else
typedef __mmask16 lane_mask;
#endif

#define INTRINSIC(name) TYPED(_mm512_##name)

INLINE vec vec_load_some(const real *from, lane_mask mask)
{
    return INTRINSIC(maskz_loadu)(mask, from);
}

INLINE void vec_store_some(real *to, lane_mask mask, vec value)
{
    INTRINSIC(mask_storeu)(to, mask, value);
}

INLINE lane_mask first_lanes(size_t count)
{
    return (lane_mask)((1U << count) - 1);
}

/* Adds the lanes that are `distance` apart.  The lower lane of each pair gets the sum of a's two,
 * and the upper one that of b's. */
INLINE vec vec_fold(vec a, vec b, size_t distance)
{
    typedef int32_t words __attribute__((vector_size(sizeof(vec))));
    const words idx = {0, 1, 2, 3, 4, 5, 6, 7, 8, 9, 10, 11, 12, 13, 14, 15};
    const int32_t apart = (int32_t)(distance * sizeof(real) / sizeof(int32_t));
    const words own = idx | (((idx & apart) != 0) & 16);

    return (vec)_mm512_permutex2var_ps((__m512)a, (__m512i)own, (__m512)b) +
           (vec)_mm512_permutex2var_ps((__m512)a, (__m512i)(own ^ apart), (__m512)b);
}
#else
enum { VEC = 32 / sizeof(real), REGISTERS = 16 };
typedef real vec __attribute__((vector_size(32)));
typedef __m256i lane_mask;

#define INTRINSIC(name) TYPED(_mm256_##name)

INLINE vec vec_load_some(const real *from, lane_mask mask)
{
    return INTRINSIC(maskload)(from, mask);
}

INLINE void vec_store_some(real *to, lane_mask mask, vec value)
{
    INTRINSIC(maskstore)(to, mask, value);
}

INLINE lane_mask first_lanes(size_t count)
{
    const size_t words = count * sizeof(real) / sizeof(int32_t);

    return _mm256_cmpgt_epi32(_mm256_set1_epi32((int)words),
                              _mm256_setr_epi32(0, 1, 2, 3, 4, 5, 6, 7));
}

INLINE vec vec_fold(vec a, vec b, size_t distance)
{
    const __m256 x = (__m256)a, y = (__m256)b;

    if (distance * sizeof(real) == 16)
        return (vec)_mm256_blend_ps(x, y, 0xf0) + (vec)_mm256_permute2f128_ps(x, y, 0x21);
    if (distance * sizeof(real) == 8)
        return (vec)_mm256_blend_ps(x, y, 0xcc) + (vec)_mm256_shuffle_ps(x, y, 0x4e);
    return (vec)_mm256_blend_ps(x, y, 0xaa) +
           (vec)_mm256_permute_ps(_mm256_blend_ps(y, x, 0xaa), 0xb1);
}
#endif

INLINE vec vec_all(real value)
{
    return INTRINSIC(set1)(value);
}

INLINE vec vec_load(const real *from)
{
    return INTRINSIC(loadu)(from);
}

INLINE void vec_store(real *to, vec value)
{
    INTRINSIC(storeu)(to, value);
}

/* sum + a b, rounded once.  With the intrinsic, gcc would move sums from register to register. */
INLINE vec vec_fma(vec a, vec b, vec sum)
{
#if THIN_F64
    __asm__("vfmadd231pd %2, %1, %0" : "+v"(sum) : "v"(a), "v"(b));
#else
    __asm__("vfmadd231ps %2, %1, %0" : "+v"(sum) : "v"(a), "v"(b));
#endif
    return sum;
}

/* Lane i gets the sum of the lanes of values[i], for up to VEC values, which it overwrites.  Each
 * sum adds the upper half of its lanes to the lower half, until one lane is left. */
INLINE vec vec_sums(vec *values, size_t count)
{
    UNROLL
    for (int level = __builtin_ctz(VEC) - 1; level >= 0; level--) {
        const size_t distance = (size_t)1 << level;

        UNROLL
        for (size_t i = 0; i < VEC / 2; i++) {
            const size_t other = i + distance < count ? i + distance : i;

            if (i < distance && i < count)
                values[i] = vec_fold(values[i], values[other], distance);
        }
    }
    return values[0];
}

/* The address may lie outside any object. */
INLINE void prefetch(uintptr_t address)
{
    __builtin_prefetch((const void *)address, 0, 2); /* NOLINT(performance-no-int-to-ptr) */
}

/* Likewise, into the first level of the cache. */
INLINE void prefetch_near(uintptr_t address)
{
    __builtin_prefetch((const void *)address, 0, 3); /* NOLINT(performance-no-int-to-ptr) */
}

#endif
