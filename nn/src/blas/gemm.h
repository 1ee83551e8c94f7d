/* SPDX-License-Identifier: MIT */
#ifndef NN_SRC_GEMM_H
#define NN_SRC_GEMM_H

/*
 * Matrix products: the one door to OpenBLAS.  nn_blas_open comes first.
 *
 * One call is one thread, and its bits depend on the shape and the kernel alone: not on where the
 * operands lie, not on what other threads compute.
 */
#include "../base/cpu.h"
#include "nn/blas.h"

#include <stdbool.h>
#include <stddef.h>

/* y += matrix x, or y += matrix' x.  Strides and steps count elements. */
struct gemv {
    bool f64, transposes;
    const void *matrix; /* (rows, columns) */
    size_t rows, columns, stride;
    const void *x;
    void *y;
    size_t x_step, y_step;
};

/* Single BLAS calls, in the caller's floating-point mode.  The first two give c = a b + beta c.
 * syrk takes b to be the transpose of a, and leaves alone what is below the diagonal of c. */
void gemm_call(const struct nn_gemm *gemm, float beta);
void gemm_call_syrk(const struct nn_gemm *gemm, float beta);
void gemm_call_gemv(const struct gemv *gemv);

/* nn_multiply without the thin kernels. */
void multiply_by_blas(const struct nn_products *products);

/* What the loaded kernel needs of the processor.  It is cheap. */
enum cpu_class gemm_kernel_class(void);

/* Looks a function up in a library from dlopen, and stores it in a pointer of `size` bytes. */
bool gemm_resolve(void *handle, const char *name, void *function, size_t size);

/* What nn_blas_open does on an invented processor.  `kernel` as there. */
int gemm_open(const struct cpu *cpu, const char *kernel, struct nn_error *error);

/* Which kernel to demand of OpenBLAS that chose `chosen` on its own, or NULL: it chose well. */
const char *gemm_better(const struct cpu *cpu, const char *chosen);

/* Whether this kernel is unsafe on this processor, in the build that openblas_get_config()
 * describes as `config`. */
bool gemm_is_faulty(const struct cpu *cpu, const char *config, const char *kernel);

#endif
