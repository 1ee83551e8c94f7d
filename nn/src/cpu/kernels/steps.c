/* SPDX-License-Identifier: MIT */
/*
 * The build compiles this file once for each instruction set, with STEPS naming the table and
 * always optimised and without contraction of a * b + c.
 */
#include "steps.h"

#include "lanes.h"

#include "../../formulas/update.h"

#include <assert.h>

static_assert((int)NN_SGD == (int)STEP_SGD && (int)NN_MOMENTUM == (int)STEP_MOMENTUM, "one order");
static_assert((int)NN_ADAM == (int)STEP_ADAM && (int)NN_NESTEROV == (int)STEP_NESTEROV,
              "one order");
static_assert((int)NN_ADAMW == (int)STEP_ADAMW && (int)NN_RMSPROP == (int)STEP_RMSPROP,
              "one order");

#define NAME_OF(x)   #x
#define STRING_OF(x) NAME_OF(x)

/* Of a sum in double: one after the other, additions would wait for each other. */
enum { DOT_LANES = 8, CHAINS = STEPS_DOT_SUMS / DOT_LANES };

typedef float floats __attribute__((vector_size(DOT_LANES * sizeof(float))));
typedef double dot_sums __attribute__((vector_size(DOT_LANES * sizeof(double))));

enum { PREFETCH_FLOATS = 256 };

/* The hardware's prefetcher stops at the end of each page. */
INLINE vec load_ahead(const float *from, size_t count)
{
    __builtin_prefetch(from + PREFETCH_FLOATS);
    return count == VEC ? vec_load(from) : vec_load_first(from, count);
}

/* Updates up to a vector of parameters from i on, and returns their weights. */
HOT vec update_vector(enum nn_optim_kind kind, const struct step *s, const struct step_vectors *v,
                      size_t i, size_t count)
{
    const vec w = load_ahead(v->weights + i, count);
    const vec gradient = load_ahead(v->gradient + i, count);
    struct parameter p = {.weight = w};

    if (step_has_first(kind))
        p.first = load_ahead(v->first + i, count);
    if (step_has_second(kind))
        p.second = load_ahead(v->second + i, count);
    p = update_parameter(kind, s, p, gradient);
    if (step_has_first(kind))
        vec_store_first(v->first + i, p.first, count);
    if (step_has_second(kind))
        vec_store_first(v->second + i, p.second, count);
    if (v->old != NULL)
        vec_store_first(v->old + i, w, count);
    vec_store_first(v->weights + i, p.weight, count);
    return p.weight;
}

HOT bool update_all(enum nn_optim_kind kind, const struct step *step, struct step_vectors vectors,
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

/* Each kind gets a loop without branches. */
static bool update(enum nn_optim_kind kind, const struct step *step, struct step_vectors vectors,
                   size_t count)
{
    if (kind == NN_SGD)
        return update_all(NN_SGD, step, vectors, count);
    if (kind == NN_MOMENTUM)
        return update_all(NN_MOMENTUM, step, vectors, count);
    if (kind == NN_NESTEROV)
        return update_all(NN_NESTEROV, step, vectors, count);
    if (kind == NN_RMSPROP)
        return update_all(NN_RMSPROP, step, vectors, count);
    return update_all(NN_ADAM, step, vectors, count); /* AdamW differs only in its factors */
}

static inline void add_products(dot_sums *sums, const float *x, const float *y)
{
    floats left, right;

    memcpy(&left, x, sizeof left);
    memcpy(&right, y, sizeof right);
    *sums += __builtin_convertvector(left, dot_sums) * __builtin_convertvector(right, dot_sums);
}

static double dot(const float *x, const float *y, size_t count)
{
    dot_sums sums[CHAINS] = {{0}};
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
