/* SPDX-License-Identifier: MIT */
#ifndef NN_SRC_ELEMENTARY_H
#define NN_SRC_ELEMENTARY_H

/*
 * log, sine and cosine of doubles with bits that no version of libm can change.  Error below 4
 * units in the last place; for losses and initial weights.
 */

/* Natural logarithm; NaN and +infinity come back, 0 and below give -infinity. */
double elementary_log(double x);

/* Sine and cosine of `turns` full turns, 0 <= turns < 1. */
void elementary_sincos(double turns, double *sine, double *cosine);

/* The same for a batch, several times faster.  Every x must be positive and finite. */
enum { ELEMENTARY_BATCH = 32 };
void elementary_log_batch(const double *x, double *out);
void elementary_sincos_batch(const double *turns, double *sine, double *cosine);

#endif
