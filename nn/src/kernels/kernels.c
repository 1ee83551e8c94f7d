/* SPDX-License-Identifier: MIT */
/*
 * The build compiles this file once for each instruction set, with KERNELS naming the table and
 * always optimised and without contraction of a * b + c.
 */
#include "kernels.h"

#include "../base/approx.h"

#define NAME_OF(x)   #x
#define STRING_OF(x) NAME_OF(x)

/* y = x sigmoid(g) with g = x for silu, and for gelu (tanh form) 2 sqrt(2 / pi) (x + 0.044715 x^3).
 */
static inline float gelu_gate(float x)
{
    return x * (1.5957691f + 0.07135481f * (x * x));
}

static inline float gate_slope(float x, float gate, float gate_by_x)
{
    float s = approx_sigmoid(gate);

    return s + x * (s * (1.0f - s)) * gate_by_x;
}

/* One loop for each activation, so that the expression becomes vector code.  A NaN stays one in all
 * of them: it must reach the loss and be seen. */
#define ACTIVATION(name, forward, backward)                                                        \
    static void name##_forward(float *restrict to, float value, size_t count)                      \
    {                                                                                              \
        (void)value;                                                                               \
        for (size_t i = 0; i < count; i++) {                                                       \
            float x = to[i];                                                                       \
            to[i] = (forward);                                                                     \
        }                                                                                          \
    }                                                                                              \
    static void name##_backward(float *restrict to, const float *restrict by, float value,         \
                                size_t count)                                                      \
    {                                                                                              \
        const float inverse = 1.0f / value;                                                        \
                                                                                                   \
        (void)inverse;                                                                             \
        for (size_t i = 0; i < count; i++) {                                                       \
            float dy = to[i], y = by[i];                                                           \
            to[i] = (backward);                                                                    \
        }                                                                                          \
    }

ACTIVATION(relu, x<0.0f ? 0.0f : x, y> 0.0f ? dy : 0.0f)
ACTIVATION(leaky_relu, x<0.0f ? value * x : x, y> 0.0f ? dy : value *dy)
ACTIVATION(sigmoid, approx_sigmoid(x) * value, (y * (1.0f - y * inverse)) * dy)
ACTIVATION(tanh, approx_tanh(x) * value, (value - y * (y * inverse)) * dy)
ACTIVATION(gelu, approx_sigmoid(gelu_gate(x)) * x,
           gate_slope(y, gelu_gate(y), 1.5957691f + 0.21406444f * (y * y)) * dy)
ACTIVATION(silu, approx_sigmoid(x) * x, gate_slope(y, y, 1.0f) * dy)

static uint32_t magnitude(const float *x, size_t count)
{
    uint32_t largest = 0;

    for (size_t i = 0; i < count; i++) {
        uint32_t bits = bits_of_float(x[i]) & 0x7fffffffu;
        largest = bits > largest ? bits : largest;
    }
    return largest;
}

static void exponential(float *x, size_t count)
{
    for (size_t i = 0; i < count; i++)
        x[i] = approx_exp(x[i]);
}

static void normalize(float *y, const float *x, struct affine map, size_t count)
{
    for (size_t i = 0; i < count; i++)
        y[i] = (x[i] - map.mean) * map.scale + map.shift;
}

static void normalize_backward(float *dx, const float *dy, float scale, const float *x,
                               struct affine map, size_t count)
{
    for (size_t i = 0; i < count; i++)
        dx[i] = dy[i] * scale - ((x[i] - map.mean) * map.scale + map.shift);
}

const struct kernels KERNELS = {
    .name = STRING_OF(KERNELS),
    .forward = {relu_forward, leaky_relu_forward, sigmoid_forward, tanh_forward, gelu_forward,
                silu_forward},
    .backward = {relu_backward, leaky_relu_backward, sigmoid_backward, tanh_backward, gelu_backward,
                 silu_backward},
    .magnitude = magnitude,
    .exponential = exponential,
    .normalize = normalize,
    .normalize_backward = normalize_backward,
};
