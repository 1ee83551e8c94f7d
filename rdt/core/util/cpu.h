/* SPDX-License-Identifier: MIT */
#ifndef RDT_CORE_CPU_H
#define RDT_CORE_CPU_H

/*
 * The widest vectors that this CPU and its operating system support.  A build defines CPU_X86 if it
 * has code for more than the base set.
 */

#include <stdbool.h>

enum instruction_set {
    SET_BASE,
    SET_AVX2,
    SET_AVX512,
};

enum instruction_set cpu_best_set(void);

/* Whether the CPU reports AVX or AVX-512, although the operating system has not enabled it. */
bool cpu_has_disabled_registers(void);

#endif
