/* SPDX-License-Identifier: MIT */
#ifndef NN_SRC_FORMULAS_POINTS_H
#define NN_SRC_FORMULAS_POINTS_H

/*
 * The transforms of Winograd's F(4, 3) in one dimension.  Their operations, and the order of these,
 * define the bits of `"math": "fast"`.
 */
#include "scalar.h"

/* An emulated multiply-add is too long to inline hundreds of times. */
#if defined(VEC_IS_WIDE) && defined(__SSE2__) && !defined(__AVX2__)
#define STAGE static __attribute__((noinline, unused))
#else
#define STAGE HOT __attribute__((unused))
#endif

/* The points are 0, P, -P, Q, -Q and infinity.  These round several times less than the usual 1
 * and 2, and their powers are exact. */
#define P 0.625f
#define Q 1.5f

/* The denominators of Lagrange's polynomials, inverted. */
#define SCALE_0 (1.0f / (P * P * Q * Q))
#define SCALE_P (1.0f / (2.0f * P * P * (P * P - Q * Q)))
#define SCALE_Q (1.0f / (2.0f * Q * Q * (Q * Q - P * P)))

INLINE vec scale_add(float factor, vec x, vec y)
{
    return vec_fma(vec_all(factor), x, y);
}

/* Each of these writes its results `step` vectors apart. */

/* B' d */
STAGE void input_to_points(const vec d[6], vec *m, size_t step)
{
    const vec even_p = scale_add(-Q * Q, d[2], d[4]), odd_p = scale_add(-Q * Q, d[1], d[3]);
    const vec even_q = scale_add(-P * P, d[2], d[4]), odd_q = scale_add(-P * P, d[1], d[3]);

    m[0] = scale_add(P * P * Q * Q, d[0], scale_add(-(P * P + Q * Q), d[2], d[4]));
    m[step] = scale_add(P, odd_p, even_p);
    m[2 * step] = scale_add(-P, odd_p, even_p);
    m[3 * step] = scale_add(Q, odd_q, even_q);
    m[4 * step] = scale_add(-Q, odd_q, even_q);
    m[5 * step] = scale_add(P * P * Q * Q, d[1], scale_add(-(P * P + Q * Q), d[3], d[5]));
}

/* A' m */
STAGE void points_to_output(const vec m[6], vec *y, size_t step)
{
    const vec even_p = m[1] + m[2], odd_p = m[1] - m[2], even_q = m[3] + m[4], odd_q = m[3] - m[4];

    y[0] = (even_p + even_q) + m[0];
    y[step] = scale_add(Q, odd_q, P * odd_p);
    y[2 * step] = scale_add(Q * Q, even_q, (P * P) * even_p);
    y[3 * step] = scale_add(Q * Q * Q, odd_q, scale_add(P * P * P, odd_p, m[5]));
}

/* A y */
STAGE void output_to_points(const vec y[4], vec *m, size_t step)
{
    const vec even_p = scale_add(P * P, y[2], y[0]), odd_p = scale_add(P * P, y[3], y[1]);
    const vec even_q = scale_add(Q * Q, y[2], y[0]), odd_q = scale_add(Q * Q, y[3], y[1]);

    m[0] = y[0];
    m[step] = scale_add(P, odd_p, even_p);
    m[2 * step] = scale_add(-P, odd_p, even_p);
    m[3 * step] = scale_add(Q, odd_q, even_q);
    m[4 * step] = scale_add(-Q, odd_q, even_q);
    m[5 * step] = y[3];
}

/* G g */
STAGE void kernel_to_points(const vec g[3], vec *m, size_t step)
{
    const vec even_p = scale_add(SCALE_P * P * P, g[2], SCALE_P * g[0]);
    const vec even_q = scale_add(SCALE_Q * Q * Q, g[2], SCALE_Q * g[0]);

    m[0] = SCALE_0 * g[0];
    m[step] = scale_add(SCALE_P * P, g[1], even_p);
    m[2 * step] = scale_add(-SCALE_P * P, g[1], even_p);
    m[3 * step] = scale_add(SCALE_Q * Q, g[1], even_q);
    m[4 * step] = scale_add(-SCALE_Q * Q, g[1], even_q);
    m[5 * step] = g[2];
}

/* G' m */
STAGE void points_to_kernel(const vec m[6], vec *g, size_t step)
{
    const vec even_p = m[1] + m[2], odd_p = m[1] - m[2], even_q = m[3] + m[4], odd_q = m[3] - m[4];

    g[0] = scale_add(SCALE_0, m[0], scale_add(SCALE_Q, even_q, SCALE_P * even_p));
    g[step] = scale_add(SCALE_Q * Q, odd_q, (SCALE_P * P) * odd_p);
    g[2 * step] = scale_add(SCALE_Q * Q * Q, even_q, scale_add(SCALE_P * P * P, even_p, m[5]));
}

#undef STAGE
#undef P
#undef Q
#undef SCALE_0
#undef SCALE_P
#undef SCALE_Q

#endif
