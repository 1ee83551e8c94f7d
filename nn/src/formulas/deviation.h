/* SPDX-License-Identifier: MIT */
#ifndef NN_SRC_FORMULAS_DEVIATION_H
#define NN_SRC_FORMULAS_DEVIATION_H

#include "language.h"

/* As PyTorch has it, in both norms. */
INLINE float inverse_deviation(double variance)
{
#if defined(__OPENCL_VERSION__)
    return (float)(1.0 / sqrt(variance + 1e-5));
#else
    return (float)(1.0 / __builtin_sqrt(variance + 1e-5));
#endif
}

#endif
