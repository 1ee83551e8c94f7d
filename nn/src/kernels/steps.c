/* SPDX-License-Identifier: MIT */
/*
 * The build compiles this file once for each instruction set, with STEPS naming the table and
 * always optimised and without contraction of a * b + c.
 */
#include "steps.h"

#include <string.h>

#define NAME_OF(x)   #x
#define STRING_OF(x) NAME_OF(x)

/* Of a sum in double: one after the other, additions would wait for each other. */
enum { LANES = 8, CHAINS = 4 };

typedef float floats __attribute__((vector_size(LANES * sizeof(float))));
typedef double doubles __attribute__((vector_size(LANES * sizeof(double))));

static inline float gradient_of(const struct step *s, float weight, float sum)
{
    return sum * s->scale + s->decay * weight;
}

/* NOLINTBEGIN(readability-non-const-parameter): one signature for all in the table */
static void sgd(const struct step *step, size_t count, float *restrict w, const float *restrict g,
                float *first, float *second)
{
    const struct step s = *step;

    (void)first;
    (void)second;
    for (size_t i = 0; i < count; i++)
        w[i] = w[i] - s.rate * gradient_of(&s, w[i], g[i]);
}

static void momentum(const struct step *step, size_t count, float *restrict w,
                     const float *restrict g, float *restrict velocity, float *second)
{
    const struct step s = *step;

    (void)second;
    for (size_t i = 0; i < count; i++) {
        velocity[i] = s.momentum * velocity[i] + gradient_of(&s, w[i], g[i]);
        w[i] = w[i] - s.rate * velocity[i];
    }
}

static void nesterov(const struct step *step, size_t count, float *restrict w,
                     const float *restrict g, float *restrict velocity, float *second)
{
    const struct step s = *step;

    (void)second;
    for (size_t i = 0; i < count; i++) {
        float gradient = gradient_of(&s, w[i], g[i]);

        velocity[i] = s.momentum * velocity[i] + gradient;
        w[i] = w[i] - s.rate * (gradient + s.momentum * velocity[i]);
    }
}

/* Also AdamW, whose weights shrink by themselves: not by a factor near 1, which a float rounds too
 * much.  The corrections of both moments are in `rate` and
 * `epsilon`, which saves a division. */
static void adam(const struct step *step, size_t count, float *restrict w, const float *restrict g,
                 float *restrict mean, float *restrict square)
{
    const struct step s = *step;

    for (size_t i = 0; i < count; i++) {
        float gradient = gradient_of(&s, w[i], g[i]);

        mean[i] = s.beta1 * mean[i] + s.rest1 * gradient;
        square[i] = s.beta2 * square[i] + s.rest2 * (gradient * gradient);
        w[i] =
            w[i] - (s.shrink * w[i] + s.rate * mean[i] / (__builtin_sqrtf(square[i]) + s.epsilon));
    }
}

static void rmsprop(const struct step *step, size_t count, float *restrict w,
                    const float *restrict g, float *restrict square, float *second)
{
    const struct step s = *step;

    (void)second;
    for (size_t i = 0; i < count; i++) {
        float gradient = gradient_of(&s, w[i], g[i]);

        square[i] = s.beta2 * square[i] + s.rest2 * (gradient * gradient);
        w[i] = w[i] - s.rate * gradient / (__builtin_sqrtf(square[i]) + s.epsilon);
    }
}
/* NOLINTEND(readability-non-const-parameter) */

static inline void add_products(doubles *sums, const float *x, const float *y)
{
    floats left, right;

    memcpy(&left, x, sizeof left);
    memcpy(&right, y, sizeof right);
    *sums += __builtin_convertvector(left, doubles) * __builtin_convertvector(right, doubles);
}

static double dot(const float *x, const float *y, size_t count)
{
    doubles sums[CHAINS] = {{0}};
    size_t i = 0;

    for (; i + CHAINS * LANES <= count; i += CHAINS * LANES)
        for (size_t chain = 0; chain < CHAINS; chain++)
            add_products(&sums[chain], x + i + chain * LANES, y + i + chain * LANES);
    for (size_t lane = 0; i < count; i++, lane++)
        sums[lane / LANES][lane % LANES] += (double)x[i] * (double)y[i];
    for (size_t half = CHAINS / 2; half > 0; half /= 2)
        for (size_t chain = 0; chain < half; chain++)
            sums[chain] += sums[chain + half];
    for (size_t half = LANES / 2; half > 0; half /= 2)
        for (size_t lane = 0; lane < half; lane++)
            sums[0][lane] += sums[0][lane + half];
    return sums[0][0];
}

static void subtract(float *restrict x, const float *restrict y, double share, size_t count)
{
    for (size_t i = 0; i < count; i++)
        x[i] = (float)((double)x[i] - share * (double)y[i]);
}

static void add(float *restrict sum, const float *restrict part, size_t count)
{
    for (size_t i = 0; i < count; i++)
        sum[i] += part[i];
}

const struct steps STEPS = {
    .name = STRING_OF(STEPS),
    .update = {[NN_SGD] = sgd,
               [NN_MOMENTUM] = momentum,
               [NN_ADAM] = adam,
               [NN_NESTEROV] = nesterov,
               [NN_ADAMW] = adam,
               [NN_RMSPROP] = rmsprop},
    .dot = dot,
    .subtract = subtract,
    .add = add,
};
