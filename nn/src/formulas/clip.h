/* SPDX-License-Identifier: MIT */
#ifndef NN_SRC_FORMULAS_CLIP_H
#define NN_SRC_FORMULAS_CLIP_H

/* From the squares of a gradient that is summed over samples, to the factor of a clipped mean. */
#include "language.h"

/* It is exact. */
INLINE double square_of(float value)
{
    return (double)value * (double)value;
}

/* The factor that shortens the mean gradient to the norm `most`.  It never rises with `squares`. */
INLINE double shortening(double most, uint64_t samples, double squares)
{
#if defined(__OPENCL_VERSION__)
    const double norm = sqrt(squares) / (double)samples;
#else
    const double norm = __builtin_sqrt(squares) / (double)samples;
#endif

    return norm > most ? most / norm : 1.0;
}

/* A step uses that factor only through this value. */
INLINE float scale_of_mean(uint64_t samples, double factor)
{
    return (float)(1.0 / (double)samples * factor);
}

#endif
