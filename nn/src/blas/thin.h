/* SPDX-License-Identifier: MIT */
#ifndef NN_SRC_THIN_H
#define NN_SRC_THIN_H

/*
 * Products with few rows or few columns.  The BLAS first copies both operands into a layout of its
 * own, which for these shapes takes as long as the arithmetic.  These kernels read the large
 * operand where it is.
 *
 * Their bits depend on the shape, the orientations and the instruction set, but not on strides or
 * addresses.  thin.c is compiled for float and double, with AVX2 and with AVX-512.
 */
#include "nn/blas.h"

/* With at most this many rows or columns, a kernel is fast for any orientation of the operands. */
enum { THIN_VECTORS_MAX = NN_FEW_VECTORS_MAX };

/* As nn_multiply, in the caller's floating-point mode. */
typedef void thin_fn(const struct nn_products *products);

thin_fn thin_f32_avx2, thin_f64_avx2, thin_f32_avx512, thin_f64_avx512;

#endif
