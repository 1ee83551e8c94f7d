/* SPDX-License-Identifier: MIT */
#ifndef TESTS_MATMUL_EMULATED_VNNI_H
#define TESTS_MATMUL_EMULATED_VNNI_H

/* Included before a kernel's source, this replaces the only VNNI instruction that the kernels use.
 * VPDPBUSD adds four products of an unsigned and a signed byte to each 32-bit sum, and wraps. */

#include <immintrin.h>
#include <stdint.h>

typedef long long emulated_bits __attribute__((vector_size(SCREEN_BITS / 8)));

__attribute__((noinline)) static emulated_bits emulated_dot(emulated_bits sums, emulated_bits a,
                                                            emulated_bits b)
{
    typedef uint32_t words __attribute__((vector_size(SCREEN_BITS / 8)));
    typedef int32_t signed_words __attribute__((vector_size(SCREEN_BITS / 8)));
    words result = (words)sums;

    for (int shift = 0; shift < 32; shift += 8) {
        const words unsigned_bytes = (words)a << shift >> 24;
        const signed_words signed_bytes = (signed_words)((words)b << shift) >> 24;

        result += unsigned_bytes * (words)signed_bytes;
    }
    return (emulated_bits)result;
}

/* NOLINTBEGIN(*-reserved-identifier,readability-identifier-naming) */
#define _mm256_dpbusd_avx_epi32 emulated_dot
#define _mm512_dpbusd_epi32     emulated_dot
/* NOLINTEND(*-reserved-identifier,readability-identifier-naming) */

#endif
