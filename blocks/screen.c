/* SPDX-License-Identifier: MIT */
#include <blocks/screen.h>

#include <cluster/collective/cpu_features.h>
#include <nn/parallel.h>

#include <math.h>
#include <stdbool.h>
#include <string.h>

#if defined(SCREEN_WITH_DOTPROD)
#include <sys/auxv.h>
#endif

enum { KERNELS_MAX = 4 };

static const double ratio_min = 0x1p-12;

const struct screen_kernel *screen_kernel_at(size_t idx)
{
    const struct screen_kernel *kernels[KERNELS_MAX] = {NULL};
    size_t count = 0;

#if defined(__x86_64__)
    const bool has_avx512 = strcmp(nn_isa(), "avx512") == 0;
    const bool has_avx2 = has_avx512 || strcmp(nn_isa(), "avx2") == 0;

    if (has_avx512 && cpu_has(CPU_HAS_AVX512_VNNI))
        kernels[count++] = &screen_avx512_vnni;
#if defined(SCREEN_WITH_AVX_VNNI)
    if (has_avx2 && cpu_has(CPU_HAS_AVX_VNNI))
        kernels[count++] = &screen_avx_vnni;
#endif
    if (has_avx512)
        kernels[count++] = &screen_avx512;
    if (has_avx2)
        kernels[count++] = &screen_avx2;
#elif defined(SCREEN_WITH_DOTPROD)
    enum { DOT_PRODUCT_BIT = 1 << 20 }; /* HWCAP_ASIMDDP, which old C libraries lack */

    if (getauxval(AT_HWCAP) & DOT_PRODUCT_BIT)
        kernels[count++] = &screen_dotprod;
#endif
    return idx < count ? kernels[idx] : NULL;
}

double screen_ratio(const struct screen_rounding *roundings, size_t count)
{
    double sum = 0, terms = 0;

    for (size_t i = 0; i < count; i++) {
        /* A vector that is rounded to zero says nothing about the others. */
        if (roundings[i].error < roundings[i].square) {
            sum += (double)(roundings[i].error / roundings[i].square);
            terms++;
        }
    }
    return fmax(sqrt(sum / fmax(terms, 1)), ratio_min);
}
