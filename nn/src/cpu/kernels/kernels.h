/* SPDX-License-Identifier: MIT */
#ifndef NN_SRC_KERNELS_H
#define NN_SRC_KERNELS_H

/*
 * Loops over float vectors, compiled once for each instruction set.  Every element goes through
 * the same IEEE operations in the same order in each of them (no contraction, no reassociation, no
 * libm), so all give the same bits; tests/nn/test_kernels.c compares them.
 */
#include <stddef.h>
#include <stdint.h>

/* In the order of enum nn_kind, from NN_RELU on. */
enum activation { ACT_RELU, ACT_LEAKY_RELU, ACT_SIGMOID, ACT_TANH, ACT_GELU, ACT_SILU, ACT_COUNT };

struct kernels {
    const char *name;

    /* y = act(x); y may be x.  value: slope of ACT_LEAKY_RELU, amplitude of a sigmoid or a
     * tanh. */
    void (*forward[ACT_COUNT])(float *y, const float *x, float value, size_t count);

    /* The same for fast math, with fused multiply-adds. */
    void (*fast_forward[ACT_COUNT])(float *y, const float *x, float value, size_t count);

    /* dx = dy act'(x); dx may be dy.  `by` is the output of the activation, but x itself for
     * ACT_GELU and ACT_SILU. */
    void (*backward[ACT_COUNT])(float *dx, const float *dy, const float *by, float value,
                                size_t count);

    /* Bits of the largest magnitude: 0x7f800000 and above if there is an infinity or a NaN. */
    uint32_t (*magnitude)(const float *x, size_t count);

    void (*exponential)(float *x, size_t count);

    /* y overlaps neither operand. */
    void (*add)(float *y, const float *a, const float *b, size_t count);
    void (*multiply)(float *y, const float *a, const float *b, size_t count);
};

extern const struct kernels kernels_base;
#if defined(__x86_64__)
extern const struct kernels kernels_avx2;
extern const struct kernels kernels_avx512;
#endif

/* The widest that this processor runs. */
const struct kernels *kernels_best(void);

enum { INFINITY_BITS = 0x7f800000 };

#endif
