/* SPDX-License-Identifier: MIT */
/* A product of two chains, which shows a device's rounding, its subnormal numbers and its NaNs. */
#include "nn/internal/device_product.h"

#include "../../base/thread.h"
#include "../kernels/ieee_product_jobs.h"
#include "lane.h"
#include "nn/internal/ordered.h"

#include <float.h>
#include <math.h>
#include <string.h>

enum {
    ORDER = IEEE_THIN_VECTORS_MAX + 1,
    THIN_ROWS = 4,
    TERMS = NN_CHAIN_TERMS + 3,
    ELEMENTS = ORDER * TERMS
};

/* Row 1 of X has only subnormal numbers, and row 2 has an infinity and a NaN. */
static void invent(void *x, bool f64)
{
    for (size_t i = 0; i < ELEMENTS; i++) {
        const size_t row = i / TERMS;
        const double scale = row != 1 ? 1 : f64 ? DBL_MIN : (double)FLT_MIN;
        double value = scale * ((double)(i * i % 61) - 30) / 31;

        if (row == 2 && i % TERMS < 2)
            value = i % TERMS == 0 ? (double)INFINITY : -(double)NAN;
        if (f64)
            ((double *)x)[i] = value;
        else
            ((float *)x)[i] = (float)value;
    }
}

/* It computes the first rows of XX', whose number decides the kernel. */
static int compare(struct nn_lane *lane, struct device_memory *const memories[3], bool f64,
                   size_t count, bool *is_equal)
{
    const size_t item = f64 ? sizeof(double) : sizeof(float), c_len = item * count * ORDER;
    const struct nn_factor_strides rows = {.outer = TERMS, .term = 1};
    const struct nn_device_product product = {1, count, ORDER, TERMS, {rows, rows}, .f64 = f64};
    double expected[ORDER * ORDER];
    void *staged = NULL;
    int err = nn_lane_stage(lane, sizeof(double) * ELEMENTS, &staged);

    if (err)
        return err;
    const bool flushed = thread_flush_denormals(false);
    invent(staged, f64);
    thread_flush_denormals(flushed);
    const struct nn_gemm gemm = {
        ORDER,       ORDER,         TERMS,        f64,          .transpose_b = true, .a = staged,
        .b = staged, .c = expected, .lda = TERMS, .ldb = TERMS, .ldc = ORDER};
    nn_multiply_ordered(&(struct nn_products){.first = gemm, .count = 1});

    err = nn_lane_upload(lane, memories[0], staged, item * ELEMENTS);
    if (err == 0)
        err = nn_lane_multiply(lane, &product, memories);
    if (err == 0)
        err = nn_lane_download(lane, memories[2], staged, c_len);
    const int finished = nn_lane_finish(lane);

    err = err ? err : finished;
    *is_equal = err == 0 && memcmp(staged, expected, c_len) == 0;
    return err;
}

int nn_lane_prove_products(struct nn_lane *lane, struct nn_error *error)
{
    struct device_memory *x = NULL, *c = NULL;
    bool is_equal = true;
    int err = nn_lane_allocate(lane, sizeof(double) * ELEMENTS, &x);

    if (err == 0)
        err = nn_lane_allocate(lane, sizeof(double) * ORDER * ORDER, &c);
    for (int i = 0; i < 4 && err == 0 && is_equal; i++)
        err = compare(lane, (struct device_memory *[]){x, x, c}, i % 2, i < 2 ? ORDER : THIN_ROWS,
                      &is_equal);
    if (err == 0 && !is_equal)
        err = lane_fail(lane, "does not give the CPU's results in a matrix product");
    if (err)
        *error = *nn_lane_error(lane);
    nn_lane_release(lane, c);
    nn_lane_release(lane, x);
    return err;
}
