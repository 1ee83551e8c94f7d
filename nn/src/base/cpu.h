/* SPDX-License-Identifier: MIT */
#ifndef NN_SRC_CPU_H
#define NN_SRC_CPU_H

/*
 * What the processor offers, as plain data so that a test can invent one, and which of OpenBLAS's
 * kernels that means.
 */
#include <stdbool.h>
#include <stddef.h>

/* Instruction sets that some kernels need in addition to their enum cpu_class. */
enum cpu_extension {
    CPU_SSSE3 = 1 << 0,
    CPU_SSE41 = 1 << 1,
    CPU_AVX = 1 << 2,
    CPU_FMA = 1 << 3,
    CPU_FMA4 = 1 << 4,
    CPU_3DNOW = 1 << 5,
    CPU_SVE = 1 << 6,
    CPU_AVX512_BF16 = 1 << 7
};

struct cpu {
    char vendor[13]; /* "GenuineIntel" */
    unsigned family, model;
    /* What the operating system saves as well: a bit without it is as good as absent. */
    bool avx2_fma;
    bool avx512;         /* F, DQ, BW, VL and CD */
    unsigned extensions; /* bits of enum cpu_extension */
};

struct cpu cpu_read(void);

/* What a kernel needs and a processor has; in order: each can run those before it. */
enum cpu_class { CPU_OLD, CPU_AVX2, CPU_AVX512 };

enum cpu_class cpu_class(const struct cpu *cpu);

/* Of this processor, and cheap. */
enum cpu_class cpu_class_here(void);

/* CPU_OLD for kernels it does not know. */
enum cpu_class cpu_kernel_class(const char *kernel);

/* The kernels that it knows, and then NULL. */
const char *cpu_known_kernel(size_t idx);

/* Roughly, as a multiple of the speed of 128-bit vectors on the same processor. */
double cpu_kernel_speed(const char *kernel);

/* False if the kernel is known to use instructions that the processor lacks. */
bool cpu_can_run(const struct cpu *cpu, const char *kernel);

/* A kernel that this processor can run, for when OpenBLAS chooses one that it cannot. */
const char *cpu_fallback_kernel(const struct cpu *cpu);

/* OpenBLAS takes names in upper and lower case. */
bool cpu_same_kernel(const char *a, const char *b);

/* The fastest kernel of OpenBLAS 0.3.21 for this processor; NULL: let OpenBLAS decide. */
const char *cpu_kernel(const struct cpu *cpu);

#endif
