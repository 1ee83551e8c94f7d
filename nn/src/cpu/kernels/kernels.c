/* SPDX-License-Identifier: MIT */
/*
 * The build compiles this file once for each instruction set, with KERNELS naming the table and
 * always optimised and without contraction of a * b + c.
 */
#include "kernels.h"

#include "lanes.h"

#include "../../formulas/activations.h"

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

#define FORWARD(name)                                                                              \
    HOT void name##_alone(vec x[WAYS], const vec unused[WAYS], float value)                        \
    {                                                                                              \
        (void)unused;                                                                              \
        name(x, value);                                                                            \
    }                                                                                              \
    static void name##_forward(float *y, const float *x, float value, size_t count)                \
    {                                                                                              \
        map((struct operands){y, x, x, value}, count, name##_alone);                               \
    }

#define ACTIVATION(name)                                                                           \
    FORWARD(name)                                                                                  \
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
FORWARD(fast_sigmoid)
FORWARD(fast_tanh)
FORWARD(fast_gelu)
FORWARD(fast_silu)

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
