/* SPDX-License-Identifier: MIT */
/* Chooses among the builds of the loops in this folder; their bits are the same, their speed
 * is not. */
#include "../../base/cpu.h"
#include "blocked.h"
#include "kernels.h"
#include "losses.h"
#include "masks.h"
#include "nn/parallel.h"
#include "norms.h"
#include "pools.h"
#include "rounding.h"
#include "sparse.h"
#include "steps.h"
#include "tiles.h"
#include "transforms.h"

#include <stdlib.h>
#include <string.h>

#if defined(__x86_64__)
static const char *const names[] = {
    [CPU_OLD] = "sse2", [CPU_AVX2] = "avx2", [CPU_AVX512] = "avx512"};

static enum cpu_class choose(void)
{
    const char *wanted = getenv("GRADWIRE_ISA");

    for (enum cpu_class level = CPU_OLD; wanted != NULL && level < CPU_AVX512; level++) {
        if (level < cpu_class_here() && strcmp(wanted, names[level]) == 0)
            return level;
    }
    return cpu_class_here();
}

static enum cpu_class chosen(void)
{
    static _Atomic int level = -1;

    if (level < 0)
        level = (int)choose();
    return (enum cpu_class)level;
}

const char *nn_isa(void)
{
    return names[chosen()];
}

#define BEST(loops)                                                                                \
    switch (chosen()) {                                                                            \
    case CPU_AVX512:                                                                               \
        return &loops##_avx512;                                                                    \
    case CPU_AVX2:                                                                                 \
        return &loops##_avx2;                                                                      \
    case CPU_OLD:                                                                                  \
        break;                                                                                     \
    }                                                                                              \
    return &loops##_base
#else
const char *nn_isa(void)
{
#if defined(__aarch64__)
    return "neon";
#else
    return "generic";
#endif
}

#define BEST(loops) return &loops##_base
#endif

const char *nn_isa_warning(void)
{
    const char *wanted = getenv("GRADWIRE_ISA");

    if (strcmp(nn_isa(), "sse2") == 0) {
        return "AVX2 and FMA are not available, so multiply-add is emulated: the results are the "
               "same, but models run over 10 times slower (in a virtual machine, select the "
               "host's CPU type)";
    }
    if (wanted != NULL && wanted[0] != '\0' && strcmp(wanted, nn_isa()) != 0)
        return "GRADWIRE_ISA is ignored: it must be sse2, avx2 or avx512, and supported by this "
               "CPU";
    return NULL;
}

const struct blocked *blocked_best(void)
{
    BEST(blocked);
}

const struct kernels *kernels_best(void)
{
    BEST(kernels);
}

const struct losses *losses_best(void)
{
    BEST(losses);
}

const struct masks *masks_best(void)
{
    BEST(masks);
}

const struct norms *norms_best(void)
{
    BEST(norms);
}

const struct pools *pools_best(void)
{
    BEST(pools);
}

const struct rounding *rounding_best(void)
{
#if defined(__x86_64__)
    static _Atomic int has_instruction = -1;

    if (has_instruction < 0) {
        has_instruction = chosen() == CPU_AVX512 && (cpu_read().extensions & CPU_AVX512_BF16) &&
                          rounding_agrees(&rounding_bf16, &rounding_avx512);
    }
    if (has_instruction)
        return &rounding_bf16;
#endif
    BEST(rounding);
}

const struct sparse *sparse_best(void)
{
    BEST(sparse);
}

const struct steps *steps_best(void)
{
    BEST(steps);
}

const struct tiles *tiles_best(void)
{
    BEST(tiles);
}

const struct transforms *transforms_best(void)
{
    BEST(transforms);
}

void nn_add(float *sum, const float *part, size_t count)
{
    steps_best()->add(sum, part, count);
}
