/* SPDX-License-Identifier: MIT */
/* What the matrix service computes beside the product itself, and the hash by which two machines
 * know that both compute it to the same bits. */
#include "../base/thread.h"
#include "nn/blas.h"

#include <assert.h>

enum {
    /* The largest of the shapes below. */
    A_FLOATS = 128 * 1100,
    B_FLOATS = 1100 * 160,
    C_FLOATS = 128 * 160,
};

enum { SUM_CHUNK = 512 };

/* Inlined, so that the loops over a whole chunk have a constant length and are vectorized. */
__attribute__((always_inline)) static inline void sum_chunk(const struct nn_weighted_sum *sum,
                                                            size_t first, size_t count)
{
    const bool f64 = sum->f64;
    double totals[SUM_CHUNK];

    for (size_t i = 0; i < count; i++)
        totals[i] = -0.0; /* adding it changes nothing, not even the sign of a zero */
    for (size_t t = 0; t < sum->count; t++) {
        const double weight = sum->weights[t], *doubles = sum->terms[t];
        const float *floats = sum->terms[t];

        for (size_t i = 0; f64 && i < count; i++)
            totals[i] += weight * doubles[first + i];
        for (size_t i = 0; !f64 && i < count; i++)
            totals[i] += weight * (double)floats[first + i];
    }
    for (size_t i = 0; f64 && i < count; i++)
        ((double *)sum->c)[first + i] = totals[i];
    for (size_t i = 0; !f64 && i < count; i++)
        ((float *)sum->c)[first + i] = (float)totals[i];
}

void nn_weighted_sum(const struct nn_weighted_sum *sum)
{
    const bool flushed = thread_flush_denormals(false);
    const size_t rest = sum->elements % SUM_CHUNK;

    for (size_t first = 0; first < sum->elements - rest; first += SUM_CHUNK)
        sum_chunk(sum, first, SUM_CHUNK);
    sum_chunk(sum, sum->elements - rest, rest);
    thread_flush_denormals(flushed);
}

void nn_combine(const struct nn_combination *combination, const float *a, const float *b, float *c)
{
    const double weights[] = {combination->x, combination->y};
    const void *const terms[] = {a, b};

    nn_weighted_sum(&(struct nn_weighted_sum){combination->count, 2, false, weights, terms, c});
}

static void fill(uint64_t counter, float *out, size_t count)
{
    for (size_t i = 0; i < count; i += 4) {
        uint32_t words[4];

        nn_philox(UINT64_C(0x70726f6475637473), counter, i, words);
        for (size_t j = 0; j < 4 && i + j < count; j++)
            out[i + j] = (float)words[j] / 4294967296.0f - 0.5f;
    }
}

int nn_product_fingerprint(uint64_t *out)
{
    /* Tall, long, thin, single: BLAS goes other ways for each, and splits a long inner side. */
    static const size_t shapes[][3] = {{128, 160, 1100}, {64, 160, 200}, {7, 33, 5},
                                       {1, 50, 600},     {100, 1, 700},  {1, 1, 1000}};
    const struct nn_combination thirds = {.count = C_FLOATS, .x = 1.0 / 3, .y = 2.0 / 3};
    uint64_t hashes[sizeof shapes / sizeof *shapes + 1];
    float *a = nn_floats(A_FLOATS), *b = nn_floats(B_FLOATS), *c = nn_floats(C_FLOATS);
    size_t count = 0;
    int err = a && b && c ? 0 : NN_ENOMEM;

    if (err == 0) {
        fill(0, a, A_FLOATS);
        fill(1, b, B_FLOATS);
        for (; count < sizeof shapes / sizeof *shapes; count++) {
            const size_t *shape = shapes[count];

            nn_matmul(shape[0], shape[1], shape[2], a, b, c);
            hashes[count] = nn_hash64(c, shape[0] * shape[1] * sizeof *c);
        }
        nn_combine(&thirds, a, b, c);
        hashes[count++] = nn_hash64(c, C_FLOATS * sizeof *c);
        *out = nn_hash64(hashes, count * sizeof *hashes);
    }
    nn_floats_free(a);
    nn_floats_free(b);
    nn_floats_free(c);
    return err;
}
