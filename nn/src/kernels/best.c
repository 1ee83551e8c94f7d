/* SPDX-License-Identifier: MIT */
/* Chooses among the builds of kernels.c, steps.c and tiles.c; their bits are the same, their speed
 * is not. */
#include "../base/cpu.h"
#include "kernels.h"
#include "steps.h"
#include "tiles.h"

#if defined(__x86_64__)
#define BEST(loops)                                                                                \
    switch (cpu_class_here()) {                                                                    \
    case CPU_AVX512:                                                                               \
        return &loops##_avx512;                                                                    \
    case CPU_AVX2:                                                                                 \
        return &loops##_avx2;                                                                      \
    case CPU_OLD:                                                                                  \
        break;                                                                                     \
    }                                                                                              \
    return &loops##_base
#else
#define BEST(loops) return &loops##_base
#endif

const struct kernels *kernels_best(void)
{
    BEST(kernels);
}

const struct steps *steps_best(void)
{
    BEST(steps);
}

const struct tiles *tiles_best(void)
{
    BEST(tiles);
}

void nn_add(float *sum, const float *part, size_t count)
{
    steps_best()->add(sum, part, count);
}
