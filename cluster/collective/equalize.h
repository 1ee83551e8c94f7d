/* SPDX-License-Identifier: MIT */
#ifndef CLUSTER_COLLECTIVE_EQUALIZE_H
#define CLUSTER_COLLECTIVE_EQUALIZE_H

/*
 * Evens out the singular values of a weight delta, one strip of rows at a time.  With Frobenius
 * norms, each strip D becomes
 *
 *     X = D / |D|
 *     3 times:  A = X X^T,  X = 3.4445 X + (-4.775 A + 2.0315 A A) X
 *     M = D D^T D
 *     D = (1 - blend) D + blend X <M, D> / <M, X>
 *
 * M has mostly the main directions of D, so the step in those stays as long, and the weak ones
 * grow.  Keeping the norm instead would shorten it, which slows a run with a low learning rate.
 *
 * A matrix with more rows than columns, and at most `strip` columns, is one transposed strip.
 * tools/bench/train/merge_rules.py measures the effect on training.
 *
 * No allocation.  Stored runs are replayed with `is_reproducible`, so those bits must never change.
 */

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

enum {
    EQUALIZE_STRIP_MIN = 16,
    EQUALIZE_STRIP_MAX = 128,
    /* Five square matrices with padded rows, and a cache line to align them. */
    EQUALIZE_SCRATCH_FLOATS = 5 * EQUALIZE_STRIP_MAX * (EQUALIZE_STRIP_MAX + 16) + 16,
};

struct equalizer {
    uint32_t strip; /* rows: a power of two, EQUALIZE_STRIP_MIN to EQUALIZE_STRIP_MAX */
    float blend;    /* 0 to 1 */
    float *scratch; /* EQUALIZE_SCRATCH_FLOATS with any contents, for one call at a time */
    /* Gives the same bits on every CPU whose thread flushes subnormals, but takes longer. */
    bool is_reproducible;
};

/*
 * In place; the matrix is row-major and may have any alignment.  Zeros stay zero, as a mask
 * on the gradient needs.  These stay untouched: a matrix with fewer than 2 rows or columns, a strip
 * with a NaN, and a strip whose largest magnitude is below 2^-110 or above 2^110.
 */
void equalize(const struct equalizer *equalizer, float *matrix, size_t rows, size_t columns);

/* The floating-point operations that equalize() spends on a matrix; 0 if it leaves it untouched. */
double equalize_flops(uint32_t strip, size_t rows, size_t columns);

#endif
