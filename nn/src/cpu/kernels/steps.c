/* SPDX-License-Identifier: MIT */
/*
 * The build compiles this file once for each instruction set, with STEPS naming the table and
 * always optimised and without contraction of a * b + c.
 */
#include "steps.h"

#include "lanes.h"

#define NAME_OF(x)   #x
#define STRING_OF(x) NAME_OF(x)

/* Of a sum in double: one after the other, additions would wait for each other. */
enum { DOT_LANES = 8, CHAINS = STEPS_DOT_SUMS / DOT_LANES };

typedef float floats __attribute__((vector_size(DOT_LANES * sizeof(float))));
typedef double doubles __attribute__((vector_size(DOT_LANES * sizeof(double))));

enum { PREFETCH_FLOATS = 256 };

/* The hardware's prefetcher stops at the end of each page. */
INLINE vec load_ahead(const float *from, size_t count)
{
    __builtin_prefetch(from + PREFETCH_FLOATS);
    return count == VEC ? vec_load(from) : vec_load_first(from, count);
}

/* state = factor state + term */
HOT vec accumulate(float *state, float factor, vec term, size_t count)
{
    const vec next = factor * load_ahead(state, count) + term;

    vec_store_first(state, next, count);
    return next;
}

/* Updates up to a vector of parameters from i on, and returns their weights. */
HOT vec update_vector(enum nn_optim_kind kind, const struct step *s, const struct step_vectors *v,
                      size_t i, size_t count)
{
    const vec w = load_ahead(v->weights + i, count);
    const vec g = load_ahead(v->gradient + i, count) * s->scale + s->decay * w;
    vec change;

    if (kind == NN_ADAM || kind == NN_ADAMW) {
        /* AdamW shrinks weights by subtraction: a factor near 1 would be rounded too much.  The
         * corrections of both moments are in `rate` and `epsilon`, which saves a division. */
        const vec mean = accumulate(v->first + i, s->beta1, s->rest1 * g, count);
        const vec square = accumulate(v->second + i, s->beta2, s->rest2 * (g * g), count);

        change = s->shrink * w + s->rate * mean / (vec_sqrt(square) + s->epsilon);
    } else if (kind == NN_RMSPROP) {
        const vec square = accumulate(v->first + i, s->beta2, s->rest2 * (g * g), count);

        change = s->rate * g / (vec_sqrt(square) + s->epsilon);
    } else if (kind == NN_SGD) {
        change = s->rate * g;
    } else {
        const vec velocity = accumulate(v->first + i, s->momentum, g, count);

        change = s->rate * (kind == NN_NESTEROV ? g + s->momentum * velocity : velocity);
    }
    if (v->old != NULL)
        vec_store_first(v->old + i, w, count);
    vec_store_first(v->weights + i, w - change, count);
    return w - change;
}

static bool update(enum nn_optim_kind kind, const struct step *step, struct step_vectors vectors,
                   size_t count)
{
    const struct step s = *step;
    vec check = vec_all(0.0f); /* 0 times a weight is NaN unless the weight is finite */
    bool finite = true;
    size_t i = 0;

    for (; i + VEC <= count; i += VEC)
        check += 0.0f * update_vector(kind, &s, &vectors, i, VEC);
    if (i < count) {
        update_vector(kind, &s, &vectors, i, count % VEC);
        check += 0.0f * vec_load_first(vectors.weights + i, count % VEC);
    }
    for (size_t lane = 0; lane < VEC; lane++)
        finite &= check[lane] == 0.0f;
    return finite;
}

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

    for (; i + CHAINS * DOT_LANES <= count; i += CHAINS * DOT_LANES)
        for (size_t chain = 0; chain < CHAINS; chain++)
            add_products(&sums[chain], x + i + chain * DOT_LANES, y + i + chain * DOT_LANES);
    for (size_t lane = 0; i < count; i++, lane++)
        sums[lane / DOT_LANES][lane % DOT_LANES] += (double)x[i] * (double)y[i];
    for (size_t half = CHAINS / 2; half > 0; half /= 2)
        for (size_t chain = 0; chain < half; chain++)
            sums[chain] += sums[chain + half];
    for (size_t half = DOT_LANES / 2; half > 0; half /= 2)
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
    .update = update,
    .dot = dot,
    .subtract = subtract,
    .add = add,
};
