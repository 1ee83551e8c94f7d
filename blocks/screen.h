/* SPDX-License-Identifier: MIT */
#ifndef BLOCKS_SCREEN_H
#define BLOCKS_SCREEN_H

/*
 * The kernels that this CPU can run, and a bound on the error of their products.
 *
 * DESIGN: let x and y be rounded to x - d and y - e.  Their product changes by d.y + x.e - d.e.
 * For any *ratio* r > 0, |d.y| <= (|d|^2 / r + r |y|^2) / 2, and the other terms are alike.  So the
 * change is at most margin(x) + margin(y), with
 *
 *     margin(x) = ((1 + 1 / r) |d|^2 + r |x|^2) / 2.
 *
 * The error d is measured, so this holds for any values.  It is tightest if r is about |d| / |x|.
 * The integer product is exact (screen_kernel.h), which leaves the errors of float32.  Its unit
 * roundoff is u = 2^-24, and |d| <= |x|, since no level is further from a value than zero is.
 *
 * - The sums |x|^2 and |d|^2 have at most 2^14 terms, so each errs by under 2^-10 of itself.
 * - The measured d errs by at most 3 u |x|.  That changes |d|^2 by at most 2^-9 |d|^2 +
 *   2^-35 |x|^2.  As r >= 2^-12, the second term adds under 2 u |x|^2 to the margin.
 * - Converting and scaling the integer product rounds three times, by 6 u (|x|^2 + |y|^2) in all.
 * - Squares that underflow lose under 2^-135 in a sum, and under 2^-122 in the margin.
 * - Nothing overflows, since |x|^2 < 2^101 and the margin is under 2^12 times that.
 *
 * So the margin grows by 2^-7 of itself, by 32 u |x|^2 and by 2^-120.  That also covers the few
 * roundings of the sums in which it takes part.
 *
 * The metric, the input's type and its magnitude do not matter here.  search_filter.h turns any row
 * into such a vector, and adds its own margin for doing so.
 */

#include <blocks/screen_kernel.h>

/* The fastest has the index 0, and NULL follows the last.  GRADWIRE_ISA limits their registers. */
const struct screen_kernel *screen_kernel_at(size_t idx);

/* The ratio that suits vectors like these. */
double screen_ratio(const struct screen_rounding *roundings, size_t count);

/* Both vectors of a product must use the same result of screen_ratio. */
static inline double screen_margin(struct screen_rounding rounding, double ratio)
{
    const double square = (double)rounding.square, error = (double)rounding.error;
    const double margin = ((1 + 1 / ratio) * error + ratio * square) / 2;

    return (1 + 0x1p-7) * margin + 0x1p-19 * square + 0x1p-120;
}

#endif
