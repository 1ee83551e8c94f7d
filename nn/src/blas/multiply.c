/* SPDX-License-Identifier: MIT */
/*
 * Chooses the kernel for a shape: a thin one, or else a BLAS call.  gemm first copies both operands
 * into a layout of its own, which for a few vectors takes longer than the arithmetic.  The choice
 * determines the last bits.
 */
#include "../base/thread.h"
#include "gemm.h"
#include "thin.h"

#include <assert.h>
#include <limits.h>
#include <string.h>

enum {
    VECTORS_MAX = 6,
    COLUMNS_PER_VECTOR = 16, /* gemv is slow on shorter stored rows */
    BAND_ELEMENTS = 1 << 15, /* of the matrix; they stay in the cache for all vectors */
    BAND_COLUMNS_MAX = 1024,
    SYRK_ORDER_MIN = 64,
    SMALL_SIDE_MAX = 32,         /* with AVX-512, gemm has faster kernels for matrices this small */
    THIN_SIDE_MAX = 256,         /* rows or columns of C up to which a thin kernel beats gemm */
    TRIANGLE_ORDER_MAX = 512,    /* likewise for X'X and syrk, with AVX-512 */
    TRANSPOSED_COLUMNS_MAX = 128 /* likewise for a transposed B, which the thin kernel copies */
};

/* A matrix times several vectors. */
struct vectors {
    struct gemv first;
    size_t count;
    size_t x_distance, y_distance; /* elements from one vector to the next */
};

static size_t smaller(size_t a, size_t b)
{
    return a < b ? a : b;
}

static size_t item_of(bool f64)
{
    return f64 ? sizeof(double) : sizeof(float);
}

/* The vectors are the columns of b, or else the rows of a. */
static struct vectors vectors_of(const struct nn_gemm *gemm)
{
    const bool in_b = gemm->n <= gemm->m;
    const bool transposes = in_b ? gemm->transpose_a : !gemm->transpose_b;
    const bool are_rows = in_b ? gemm->transpose_b : !gemm->transpose_a;
    const size_t outer = in_b ? gemm->m : gemm->n, x_stride = in_b ? gemm->ldb : gemm->lda;
    const struct gemv first = {.f64 = gemm->f64,
                               .transposes = transposes,
                               .matrix = in_b ? gemm->a : gemm->b,
                               .rows = transposes ? gemm->k : outer,
                               .columns = transposes ? outer : gemm->k,
                               .stride = in_b ? gemm->lda : gemm->ldb,
                               .x = in_b ? gemm->b : gemm->a,
                               .y = gemm->c,
                               .x_step = are_rows ? 1 : x_stride,
                               .y_step = in_b ? gemm->ldc : 1};

    return (struct vectors){.first = first,
                            .count = smaller(gemm->m, gemm->n),
                            .x_distance = are_rows ? x_stride : 1,
                            .y_distance = in_b ? 1 : gemm->ldc};
}

/* Multiplies all vectors by the part of the matrix that starts at this row and column. */
static void add_band(const struct vectors *vectors, size_t row, size_t column, size_t rows,
                     size_t columns)
{
    const struct gemv *whole = &vectors->first;
    const size_t item = item_of(whole->f64);
    const size_t x_start = (whole->transposes ? row : column) * whole->x_step;
    const size_t y_start = (whole->transposes ? column : row) * whole->y_step;
    struct gemv band = *whole;

    band.matrix = (const uint8_t *)whole->matrix + (row * whole->stride + column) * item;
    band.rows = smaller(rows, whole->rows - row);
    band.columns = smaller(columns, whole->columns - column);
    for (size_t i = 0; i < vectors->count; i++) {
        band.x = (const uint8_t *)whole->x + (x_start + i * vectors->x_distance) * item;
        band.y = (uint8_t *)whole->y + (y_start + i * vectors->y_distance) * item;
        gemm_call_gemv(&band);
    }
}

/* With a beta of 0, some releases of OpenBLAS multiply y by it, which would keep a NaN. */
static void clear(const struct nn_gemm *gemm)
{
    const size_t item = item_of(gemm->f64), runs = gemm->ldc == gemm->n ? 1 : gemm->m;

    for (size_t i = 0; i < runs; i++)
        memset((uint8_t *)gemm->c + i * gemm->ldc * item, 0, gemm->m / runs * gemm->n * item);
}

static void multiply_vectors(const struct nn_gemm *gemm, bool adds)
{
    const struct vectors vectors = vectors_of(gemm);
    const struct gemv *whole = &vectors.first;
    const bool is_single = vectors.count == 1;
    const size_t columns = is_single ? smaller(whole->columns, BAND_ELEMENTS)
                                     : smaller(whole->columns, BAND_COLUMNS_MAX);
    const size_t rows = is_single ? BAND_ELEMENTS : BAND_ELEMENTS / columns / 16 * 16;

    if (!adds)
        clear(gemm);
    for (size_t row = 0; row < whole->rows; row += rows)
        for (size_t column = 0; column < whole->columns; column += columns)
            add_band(&vectors, row, column, rows, columns);
}

void multiply_by_blas(const struct nn_products *products)
{
    struct nn_gemm gemm = products->first;
    const struct vectors vectors = vectors_of(&gemm);
    const bool uses_gemv =
        vectors.count <= VECTORS_MAX && vectors.first.columns >= COLUMNS_PER_VECTOR * vectors.count;
    const bool uses_syrk = products->is_symmetric && gemm.m >= SYRK_ORDER_MIN;
    const bool flushed = thread_flush_denormals(false);
    const float beta = products->adds ? 1 : 0;

    assert((gemm.m | gemm.n | gemm.k | gemm.lda | gemm.ldb | gemm.ldc) <= INT_MAX);
    for (size_t i = 0; i < products->count; i++) {
        gemm.a = (const uint8_t *)products->first.a + i * products->a_step;
        gemm.b = (const uint8_t *)products->first.b + i * products->b_step;
        gemm.c = (uint8_t *)products->first.c + i * products->c_step;
        if (uses_gemv)
            multiply_vectors(&gemm, products->adds);
        else if (uses_syrk)
            gemm_call_syrk(&gemm, beta);
        else
            gemm_call(&gemm, beta);
    }
    thread_flush_denormals(flushed);
}

/* It goes by the BLAS kernel and not by the CPU, because the machines of a cluster agree on that.
 * NULL: there is none. */
static thin_fn *thin_kernel(bool f64)
{
#if defined(__x86_64__)
    switch (gemm_kernel_class()) {
    case CPU_AVX512:
        return f64 ? thin_f64_avx512 : thin_f32_avx512;
    case CPU_AVX2:
        return f64 ? thin_f64_avx2 : thin_f32_avx2;
    case CPU_OLD:
        break;
    }
#endif
    (void)f64;
    return NULL;
}

static bool is_thin(const struct nn_gemm *gemm, bool is_symmetric)
{
    const bool beats_syrk = is_symmetric && gemm_kernel_class() == CPU_AVX512;
    const size_t order_max = beats_syrk ? TRIANGLE_ORDER_MAX : THIN_SIDE_MAX;
    const size_t side = smaller(gemm->m, gemm->n);

    if (side <= THIN_VECTORS_MAX)
        return true;
    if (gemm_kernel_class() == CPU_AVX512 && gemm->m <= SMALL_SIDE_MAX &&
        gemm->n <= SMALL_SIDE_MAX && gemm->k <= SMALL_SIDE_MAX)
        return false;
    if (gemm->transpose_a)
        return !gemm->transpose_b && gemm->m <= order_max && gemm->n <= order_max;
    if (gemm->transpose_b)
        return gemm->m >= THIN_SIDE_MAX && gemm->n <= TRANSPOSED_COLUMNS_MAX;
    return side <= THIN_SIDE_MAX;
}

void nn_multiply(const struct nn_products *products)
{
    const struct nn_gemm *gemm = &products->first;
    thin_fn *const thin = is_thin(gemm, products->is_symmetric) ? thin_kernel(gemm->f64) : NULL;

    if (!thin) {
        multiply_by_blas(products);
        return;
    }
    const bool flushed = thread_flush_denormals(false);
    thin(products);
    thread_flush_denormals(flushed);
}

bool nn_multiply_depends_on_strides(size_t m, size_t n)
{
    static_assert((int)VECTORS_MAX <= (int)THIN_VECTORS_MAX, "the thin kernels replace gemv");

    return smaller(m, n) <= VECTORS_MAX && !thin_kernel(false);
}
