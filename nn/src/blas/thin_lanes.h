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

#define vec_all(value)               TYPED(_mm512_set1)(value)
#define vec_load(from)               TYPED(_mm512_loadu)(from)
#define vec_store(to, value)         TYPED(_mm512_storeu)(to, value)
#define vec_load_some(from, mask)    TYPED(_mm512_maskz_loadu)(mask, from)
#define vec_store_some(to, mask, in) TYPED(_mm512_mask_storeu)(to, mask, in)

INLINE lane_mask first_lanes(size_t count)
{
    return (lane_mask)((1U << count) - 1);
}
#else
enum { VEC = 32 / sizeof(real), REGISTERS = 16 };
typedef real vec __attribute__((vector_size(32)));
typedef __m256i lane_mask;

#define vec_all(value)               TYPED(_mm256_set1)(value)
#define vec_load(from)               TYPED(_mm256_loadu)(from)
#define vec_store(to, value)         TYPED(_mm256_storeu)(to, value)
#define vec_load_some(from, mask)    TYPED(_mm256_maskload)(from, mask)
#define vec_store_some(to, mask, in) TYPED(_mm256_maskstore)(to, mask, in)

INLINE lane_mask first_lanes(size_t count)
{
    const size_t words = count * sizeof(real) / sizeof(int32_t);

    return _mm256_cmpgt_epi32(_mm256_set1_epi32((int)words),
                              _mm256_setr_epi32(0, 1, 2, 3, 4, 5, 6, 7));
}
#endif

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
    typedef real half __attribute__((vector_size(32)));
    typedef real quarter __attribute__((vector_size(16)));
    const union {
        vec whole;
        half parts[sizeof(vec) / sizeof(half)];
    } wide = {value};
    const size_t last = sizeof(vec) / sizeof(half) - 1;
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
