/* SPDX-License-Identifier: MIT */
/*
 * The build compiles this file once for each instruction set, with KERNELS naming the table and
 * always optimised and without contraction of a * b + c.
 */
#include "kernels.h"

#include "approx.h"

#define NAME_OF(x)   #x
#define STRING_OF(x) NAME_OF(x)

/* Changes a in place.  b is the second operand, if there is one. */
typedef void map_fn(vec a[WAYS], const vec b[WAYS], float value);

struct operands {
    float *to;
    const float *a, *b;
    float value;
};

/* Does `count` floats from `first` on, at most WAYS vectors. */
HOT void map_some(struct operands o, size_t first, size_t count, map_fn *fn)
{
    vec a[WAYS], b[WAYS];

    EACH_WAY a[k] = vec_load_part(o.a + first + k * VEC, vec_count(count, k * VEC));
    EACH_WAY b[k] = vec_load_part(o.b + first + k * VEC, vec_count(count, k * VEC));
    fn(a, b, o.value);
    EACH_WAY vec_store_part(o.to + first + k * VEC, a[k], vec_count(count, k * VEC));
}

INLINE void map(struct operands o, size_t count, map_fn *fn)
{
    size_t i = 0;

    for (; i + WAYS * VEC <= count; i += WAYS * VEC)
        map_some(o, i, WAYS * VEC, fn);
    if (i < count)
        map_some(o, i, count - i, fn);
}

/* ---------- activations ---------- */

/* A NaN stays one in all of them: it must reach the loss and be seen. */

HOT void relu(vec x[WAYS], float value)
{
    (void)value;
    EACH_WAY x[k] = vec_max(vec_all(0.0f), x[k]);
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

INLINE void gate(vec out[WAYS], const vec x[WAYS], bool is_gelu)
{
    EACH_WAY out[k] = is_gelu ? gelu_gate(x[k]) : x[k];
    approx_sigmoid(out);
}

INLINE void gated(vec x[WAYS], bool is_gelu)
{
    vec s[WAYS];

    gate(s, x, is_gelu);
    EACH_WAY x[k] *= s[k];
}

INLINE void gated_slope(vec dy[WAYS], const vec x[WAYS], bool is_gelu)
{
    vec s[WAYS], by_x[WAYS];

    gate(s, x, is_gelu);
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

#define ACTIVATION(name)                                                                           \
    HOT void name##_alone(vec x[WAYS], const vec unused[WAYS], float value)                        \
    {                                                                                              \
        (void)unused;                                                                              \
        name(x, value);                                                                            \
    }                                                                                              \
    static void name##_forward(float *y, const float *x, float value, size_t count)                \
    {                                                                                              \
        map((struct operands){y, x, x, value}, count, name##_alone);                               \
    }                                                                                              \
    static void name##_backward(float *dx, const float *dy, const float *by, float value,          \
                                size_t count)                                                      \
    {                                                                                              \
        map((struct operands){dx, dy, by, value}, count, name##_slope);                            \
    }

ACTIVATION(relu)
ACTIVATION(leaky_relu)
ACTIVATION(sigmoid)
ACTIVATION(scaled_tanh)
ACTIVATION(gelu)
ACTIVATION(silu)

#define FAST_ACTIVATION(name, formula)                                                             \
    HOT void fast_##name(vec x[WAYS], const vec unused[WAYS], float value)                         \
    {                                                                                              \
        (void)unused;                                                                              \
        (void)value;                                                                               \
        EACH_WAY x[k] = (formula);                                                                 \
    }                                                                                              \
    static void fast_##name##_forward(float *y, const float *x, float value, size_t count)         \
    {                                                                                              \
        map((struct operands){y, x, x, value}, count, fast_##name);                                \
    }

FAST_ACTIVATION(sigmoid, fused_sigmoid(vec_all(value), x[k]))
FAST_ACTIVATION(tanh, fused_tanh(x[k]) * value)
FAST_ACTIVATION(gelu, fused_sigmoid(x[k], gelu_gate(x[k])))
FAST_ACTIVATION(silu, fused_sigmoid(x[k], x[k]))

/* ---------- others ---------- */

static uint32_t magnitude(const float *x, size_t count)
{
    uint32_t largest = 0;

    for (size_t i = 0; i < count; i++) {
        uint32_t bits;

        memcpy(&bits, x + i, sizeof bits);
        bits &= INT32_MAX;
        largest = bits > largest ? bits : largest;
    }
    return largest;
}

HOT void exp_alone(vec x[WAYS], const vec unused[WAYS], float value)
{
    (void)unused;
    (void)value;
    approx_exp(x);
}

static void exponential(float *x, size_t count)
{
    map((struct operands){.to = x, .a = x, .b = x}, count, exp_alone);
}

static void add(float *restrict y, const float *a, const float *b, size_t count)
{
    for (size_t i = 0; i < count; i++)
        y[i] = a[i] + b[i];
}

static void multiply(float *restrict y, const float *a, const float *b, size_t count)
{
    for (size_t i = 0; i < count; i++)
        y[i] = a[i] * b[i];
}

const struct kernels KERNELS = {
    .name = STRING_OF(KERNELS),
    .forward = {relu_forward, leaky_relu_forward, sigmoid_forward, scaled_tanh_forward,
                gelu_forward, silu_forward},
    .fast_forward = {relu_forward, leaky_relu_forward, fast_sigmoid_forward, fast_tanh_forward,
                     fast_gelu_forward, fast_silu_forward},
    .backward = {relu_backward, leaky_relu_backward, sigmoid_backward, scaled_tanh_backward,
                 gelu_backward, silu_backward},
    .magnitude = magnitude,
    .exponential = exponential,
    .add = add,
    .multiply = multiply,
};
