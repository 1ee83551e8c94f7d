/* SPDX-License-Identifier: MIT */
/* The hashes by which two machines know that both compute products to the same bits.  The thin
 * kernels need none, because they follow from the BLAS kernel. */
#include "gemm.h"

#include <stdlib.h>
#include <string.h>

/* Enough elements for any operand and any result of the fingerprint's shapes. */
enum { OPERAND_ELEMENTS = 64 * 1100, RESULT_ELEMENTS = 64 * 160 };

static void fill(uint64_t counter, bool f64, void *operand)
{
    for (size_t i = 0; i < OPERAND_ELEMENTS; i += 4) {
        uint32_t words[4];

        nn_philox(UINT64_C(0x70726f6475637473), counter, i, words);
        for (size_t j = 0; j < 4; j++) {
            const double value = (double)words[j] / UINT32_MAX - 0.5;

            if (f64)
                ((double *)operand)[i + j] = value;
            else
                ((float *)operand)[i + j] = (float)value;
        }
    }
}

static uint64_t hash_values(uint64_t hash, const void *values, size_t count, bool f64)
{
    const size_t len = count * (f64 ? sizeof(double) : sizeof(float));
    const uint64_t pair[] = {hash, nn_hash64(values, len)};

    return nn_hash64(pair, sizeof pair);
}

/* BLAS has separate code for each orientation, and for overwriting and adding. */
static uint64_t hash_products(uint64_t hash, struct nn_gemm gemm)
{
    for (unsigned orientation = 0; orientation < 4; orientation++) {
        gemm.transpose_a = orientation & 1;
        gemm.transpose_b = orientation & 2;
        gemm.lda = gemm.transpose_a ? gemm.m : gemm.k;
        gemm.ldb = gemm.transpose_b ? gemm.k : gemm.n;
        gemm.ldc = gemm.n;
        nn_gemm(&gemm);
        hash = hash_values(hash, gemm.c, gemm.m * gemm.n, gemm.f64);
        nn_gemm_add(&gemm);
        hash = hash_values(hash, gemm.c, gemm.m * gemm.n, gemm.f64);
    }
    return hash;
}

static uint64_t hash_precision(uint64_t hash, bool f64, void *a, void *b, void *c)
{
    /* (m, n, k).  BLAS treats small and thin products specially, and splits a long inner side. */
    static const size_t shapes[][3] = {{31, 63, 1100}, {64, 160, 40}, {7, 33, 5},
                                       {1, 50, 600},   {100, 1, 700}, {1, 1, 1000}};
    const double thirds[] = {1.0 / 3, 2.0 / 3};
    const void *const terms[] = {a, b};

    fill(0, f64, a);
    fill(1, f64, b);
    for (size_t i = 0; i < sizeof shapes / sizeof *shapes; i++) {
        const size_t m = shapes[i][0], n = shapes[i][1], k = shapes[i][2];
        const struct nn_gemm gemm = {.m = m, .n = n, .k = k, .f64 = f64, .a = a, .b = b, .c = c};

        hash = hash_products(hash, gemm);
    }
    nn_weighted_sum(&(struct nn_weighted_sum){RESULT_ELEMENTS, 2, f64, thirds, terms, c});
    return hash_values(hash, c, RESULT_ELEMENTS, f64);
}

/* The square shape is computed by syrk, and the others by gemv. */
static uint64_t hash_special_shapes(uint64_t hash, bool f64, void *a, void *b, void *c)
{
    static const size_t shapes[][3] = {{101, 1, 690}, {37, 1, 19}, {101, 3, 690}, {67, 67, 700}};

    fill(0, f64, a);
    fill(1, f64, b);
    for (size_t i = 0; i < 2 * sizeof shapes / sizeof *shapes; i++) {
        const size_t m = shapes[i / 2][0], n = shapes[i / 2][1], k = shapes[i / 2][2];
        const bool transposes = i % 2 == 1;
        const struct nn_gemm gemm = {.m = m,
                                     .n = n,
                                     .k = k,
                                     .f64 = f64,
                                     .transpose_a = transposes,
                                     .transpose_b = !transposes,
                                     .a = a,
                                     .b = m == n ? a : b,
                                     .c = c,
                                     .lda = transposes ? m : k,
                                     .ldb = transposes ? n : k,
                                     .ldc = n};

        memset(c, 0, m * n * sizeof(double));
        multiply_by_blas(&(struct nn_products){.first = gemm, .count = 1, .is_symmetric = m == n});
        hash = hash_values(hash, c, m * n, f64);
    }
    return hash;
}

typedef uint64_t hash_fn(uint64_t hash, bool f64, void *a, void *b, void *c);

static int hash_both_precisions(hash_fn *hash, uint64_t *out)
{
    void *a = malloc(OPERAND_ELEMENTS * sizeof(double));
    void *b = malloc(OPERAND_ELEMENTS * sizeof(double));
    void *c = malloc(RESULT_ELEMENTS * sizeof(double));
    const int err = a && b && c ? 0 : NN_ENOMEM;

    if (err == 0) {
        const uint64_t f32_hash = hash(0, false, a, b, c);

        *out = hash(f32_hash, true, a, b, c);
    }
    free(a);
    free(b);
    free(c);
    return err;
}

int nn_product_fingerprint(uint64_t *out)
{
    return hash_both_precisions(hash_precision, out);
}

int nn_multiply_fingerprint(uint64_t *out)
{
    return hash_both_precisions(hash_special_shapes, out);
}
