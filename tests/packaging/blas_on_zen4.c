/* SPDX-License-Identifier: MIT */

/*
 * usage: blas_on_zen4 LIBRARY
 *
 * A node takes its coordinator's kernel, so a kernel must give the same bits on every CPU.  This
 * multiplies with each one twice: as OpenBLAS sets it up here, and as it would on AMD's Zen 4.
 * For the latter, the setup runs in single steps, and the handler answers each CPUID itself.  That
 * works with a stripped library on any x86-64 CPU with AVX2.
 */
#define _GNU_SOURCE

#include <cpuid.h>
#include <dlfcn.h>
#include <signal.h>
#include <stdbool.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

enum { ORDER = 700, ELEMENTS = ORDER * ORDER, ROW_MAJOR = 101, NO_TRANS = 111, TRAP_FLAG = 0x100 };

static void (*set_up)(void), (*tear_down)(void);
static void (*sgemm)(int, int, int, int, int, int, float, const float *, int, const float *, int,
                     float, float *, int);
static void (*dgemm)(int, int, int, int, int, int, double, const double *, int, const double *, int,
                     double, double *, int);

static union matrices {
    struct {
        float f32[ELEMENTS];
        double f64[ELEMENTS];
    };
    unsigned char bytes[ELEMENTS * (sizeof(float) + sizeof(double))];
} operand, here, on_zen4;

static volatile sig_atomic_t is_stepping, answers;

static void require(bool holds, const char *subject, const char *problem)
{
    if (!holds) {
        fprintf(stderr, "blas_on_zen4: %s %s\n", subject, problem);
        exit(1);
    }
}

static void resolve(void *library, const char *name, void *function)
{
    void *symbol = dlsym(library, name);

    require(symbol != NULL, name, "is missing");
    memcpy(function, &symbol, sizeof symbol);
}

static void answer_as_zen4(greg_t *registers)
{
    const unsigned leaf = (unsigned)registers[REG_RAX];
    unsigned eax, ebx, ecx, edx;

    __cpuid_count(leaf, (unsigned)registers[REG_RCX], eax, ebx, ecx, edx);
    switch (leaf) {
    case 0:
        ebx = signature_AMD_ebx;
        ecx = signature_AMD_ecx;
        edx = signature_AMD_edx;
        break;
    case 1:
        eax = 0x00a60f12; /* family 25, model 97 */
        break;
    case 7:
        ebx |= bit_AVX512F;
        break;
    case 0x80000006:
        ecx = 0x04006140; /* 1 MiB of L2 cache */
        edx = 0x01009140; /* 32 MiB of L3 cache */
        break;
    default:
        break;
    }
    registers[REG_RAX] = eax;
    registers[REG_RBX] = ebx;
    registers[REG_RCX] = ecx;
    registers[REG_RDX] = edx;
    answers++;
}

static void on_step(int number, siginfo_t *info, void *context)
{
    greg_t *registers = ((ucontext_t *)context)->uc_mcontext.gregs;
    const unsigned char *next;

    (void)number;
    (void)info;
    memcpy(&next, &registers[REG_RIP], sizeof next);
    if (next[0] == 0x0f && next[1] == 0xa2) { /* CPUID */
        answer_as_zen4(registers);
        registers[REG_RIP] += 2;
    }
    if (is_stepping)
        registers[REG_EFL] |= TRAP_FLAG;
    else
        registers[REG_EFL] &= ~TRAP_FLAG;
}

static void multiply(union matrices *out, bool emulates)
{
    tear_down();
    is_stepping = emulates;
    raise(SIGTRAP);
    set_up();
    is_stepping = false;
    sgemm(ROW_MAJOR, NO_TRANS, NO_TRANS, ORDER, ORDER, ORDER, 1, operand.f32, ORDER, operand.f32,
          ORDER, 0, out->f32, ORDER);
    dgemm(ROW_MAJOR, NO_TRANS, NO_TRANS, ORDER, ORDER, ORDER, 1, operand.f64, ORDER, operand.f64,
          ORDER, 0, out->f64, ORDER);
}

static void compare(const char *kernel)
{
    setenv("OPENBLAS_CORETYPE", kernel, 1);
    answers = 0;
    multiply(&here, false);
    multiply(&on_zen4, true);
    require(answers > 0, kernel, "was set up without CPUID, so nothing was emulated");
    require(memcmp(here.bytes, on_zen4.bytes, sizeof here) == 0, kernel, "rounds differently");
}

int main(int argc, char **argv)
{
    require(argc == 2, "LIBRARY", "must be the only argument");
    require(__builtin_cpu_supports("avx2"), "this CPU", "lacks AVX2");
    setenv("OPENBLAS_NUM_THREADS", "1", 1);
    void *library = dlopen(argv[1], RTLD_NOW);
    require(library != NULL, argv[1], "cannot be loaded");
    resolve(library, "gotoblas_dynamic_init", &set_up);
    resolve(library, "gotoblas_dynamic_quit", &tear_down);
    resolve(library, "cblas_sgemm", &sgemm);
    resolve(library, "cblas_dgemm", &dgemm);
    sigaction(SIGTRAP, &(struct sigaction){.sa_sigaction = on_step, .sa_flags = SA_SIGINFO}, NULL);

    for (int i = 0; i < ELEMENTS; i++) {
        operand.f64[i] = 1.0 / (1 + i % 997);
        operand.f32[i] = (float)operand.f64[i];
    }
    compare("Haswell");
    compare("Zen");
    if (__builtin_cpu_supports("avx512vl"))
        compare("SkylakeX");
    return 0;
}
