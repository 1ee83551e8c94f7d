/* SPDX-License-Identifier: MIT */
#ifndef NN_SRC_FORMULAS_ACTIVATIONS_H
#define NN_SRC_FORMULAS_ACTIVATIONS_H

/*
 * The activations and their slopes, in place.  `value` is the slope of a leaky ReLU, or the
 * amplitude of a sigmoid or a tanh.  A NaN stays one in all of them: it must reach the loss and be
 * seen.
 */
#include "approx.h"

HOT void relu(vec x[WAYS], float value)
{
    (void)value;
    EACH_WAY x[k] = vec_rectify(x[k]);
}

HOT void relu_slope(vec dy[WAYS], const vec y[WAYS], float value)
{
    (void)value;
    EACH_WAY dy[k] = vec_select(y[k] > 0.0f, dy[k], vec_all(0.0f));
}

HOT void leaky_relu(vec x[WAYS], float value)
{
    EACH_WAY x[k] = vec_select(x[k] < 0.0f, value * x[k], x[k]);
}

HOT void leaky_relu_slope(vec dy[WAYS], const vec y[WAYS], float value)
{
    EACH_WAY dy[k] = vec_select(y[k] > 0.0f, dy[k], value * dy[k]);
}

HOT void sigmoid(vec x[WAYS], float value)
{
    approx_sigmoid(x);
    EACH_WAY x[k] *= value;
}

HOT void sigmoid_slope(vec dy[WAYS], const vec y[WAYS], float value)
{
    EACH_WAY dy[k] *= y[k] * (1.0f - y[k] * (1.0f / value));
}

HOT void scaled_tanh(vec x[WAYS], float value)
{
    approx_tanh(x);
    EACH_WAY x[k] *= value;
}

HOT void scaled_tanh_slope(vec dy[WAYS], const vec y[WAYS], float value)
{
    EACH_WAY dy[k] *= value - y[k] * (y[k] * (1.0f / value));
}

/* y = x sigmoid(g) with g = x for silu, and for gelu (tanh form) 2 sqrt(2 / pi) (x + 0.044715 x^3).
 */
INLINE vec gelu_gate(vec x)
{
    return x * (1.5957691f + 0.07135481f * (x * x));
}

INLINE void gate_of(vec out[WAYS], const vec x[WAYS], bool is_gelu)
{
    EACH_WAY out[k] = is_gelu ? gelu_gate(x[k]) : x[k];
    approx_sigmoid(out);
}

INLINE void gated(vec x[WAYS], bool is_gelu)
{
    vec s[WAYS];

    gate_of(s, x, is_gelu);
    EACH_WAY x[k] *= s[k];
}

INLINE void gated_slope(vec dy[WAYS], const vec x[WAYS], bool is_gelu)
{
    vec s[WAYS], by_x[WAYS];

    gate_of(s, x, is_gelu);
    EACH_WAY by_x[k] = is_gelu ? 1.5957691f + 0.21406444f * (x[k] * x[k]) : vec_all(1.0f);
    EACH_WAY dy[k] *= s[k] + x[k] * (s[k] * (1.0f - s[k])) * by_x[k];
}

HOT void gelu(vec x[WAYS], float value)
{
    (void)value;
    gated(x, true);
}

HOT void gelu_slope(vec dy[WAYS], const vec x[WAYS], float value)
{
    (void)value;
    gated_slope(dy, x, true);
}

HOT void silu(vec x[WAYS], float value)
{
    (void)value;
    gated(x, false);
}

HOT void silu_slope(vec dy[WAYS], const vec x[WAYS], float value)
{
    (void)value;
    gated_slope(dy, x, false);
}

/* ---------- fast math, whose slopes are the same ---------- */

HOT void fast_sigmoid(vec x[WAYS], float value)
{
    EACH_WAY x[k] = fused_sigmoid(vec_all(value), x[k]);
}

HOT void fast_tanh(vec x[WAYS], float value)
{
    EACH_WAY x[k] = fused_tanh(x[k]) * value;
}

HOT void fast_gelu(vec x[WAYS], float value)
{
    (void)value;
    EACH_WAY x[k] = fused_sigmoid(x[k], gelu_gate(x[k]));
}

HOT void fast_silu(vec x[WAYS], float value)
{
    (void)value;
    EACH_WAY x[k] = fused_sigmoid(x[k], x[k]);
}

#endif
