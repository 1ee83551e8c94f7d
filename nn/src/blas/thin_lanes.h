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

/* Adds the upper half of the lanes to the lower half, until one lane is left. */
INLINE real vec_sum(vec value)
{
    enum { HALF_LEN = 32, HALVES = sizeof(vec) / HALF_LEN };
    typedef real half __attribute__((vector_size(HALF_LEN)));
    typedef real quarter __attribute__((vector_size(16)));
    const union {
        vec whole;
        half parts[HALVES];
    } wide = {value};
    const size_t last = HALVES - 1;
    const union {
        half whole;
        quarter parts[2];
    } narrow = {last > 0 ? wide.parts[0] + wide.parts[last] : wide.parts[0]};
    const quarter sums = narrow.parts[0] + narrow.parts[1];

#if THIN_F64
    return sums[0] + sums[1];
#else
    return (sums[0] + sums[2]) + (sums[1] + sums[3]);
#endif
}

/* The address may lie outside any object. */
INLINE void prefetch(uintptr_t address)
{
    __builtin_prefetch((const void *)address, 0, 2); /* NOLINT(performance-no-int-to-ptr) */
}

#endif
