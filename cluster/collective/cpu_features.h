/* SPDX-License-Identifier: MIT */
#ifndef CLUSTER_COLLECTIVE_CPU_FEATURES_H
#define CLUSTER_COLLECTIVE_CPU_FEATURES_H

/*
 * The instruction sets of an x86-64 CPU, by its feature bits.  Use this instead of
 * __builtin_cpu_supports, which in gcc 12 reports nothing unless Intel or AMD made the CPU.
 * librdt and libnn build on their own, so each of them reads the bits that it needs itself.
 */

#include <stdbool.h>

enum cpu_feature {
    CPU_HAS_AVX2 = 1 << 0,
    CPU_HAS_FMA = 1 << 1,
    CPU_HAS_F16C = 1 << 2,
    CPU_HAS_AVX_VNNI = 1 << 3,
    CPU_HAS_AVX512F = 1 << 4,
    CPU_HAS_AVX512_VNNI = 1 << 5
};

/* Does the CPU have all of these, and does the operating system save their registers?  It is cheap,
 * and always false on other architectures. */
bool cpu_has(unsigned features);

#endif
