/* SPDX-License-Identifier: MIT */
/*
 * OpenBLAS chooses its kernel by a table of processor models, so one newer than the table gets the
 * slowest kernel there is.  This asks for instructions instead of names.
 */
#include "cpu.h"

#include <stddef.h>
#include <string.h>

#if defined(__x86_64__)
#include <cpuid.h>

enum {
    FAMILY_EXTENDED = 15, /* the base family that says: add the extended one */
    FAMILY_MODEL = 6      /* the base family of which the extended model counts as well */
};

static void read_name(struct cpu *cpu)
{
    unsigned eax, ebx, ecx, edx;

    if (__get_cpuid(0, &eax, &ebx, &ecx, &edx) == 0)
        return;
    memcpy(cpu->vendor, &ebx, 4);
    memcpy(cpu->vendor + 4, &edx, 4);
    memcpy(cpu->vendor + 8, &ecx, 4);
    if (__get_cpuid(1, &eax, &ebx, &ecx, &edx) == 0)
        return;
    cpu->family = eax >> 8 & 15;
    cpu->model = eax >> 4 & 15;
    if (cpu->family == FAMILY_MODEL || cpu->family == FAMILY_EXTENDED)
        cpu->model |= (eax >> 16 & 15) << 4;
    if (cpu->family == FAMILY_EXTENDED)
        cpu->family += eax >> 20 & 255;
}

enum cpu_class cpu_class_here(void)
{
    /* The compiler's run-time library asks once, XGETBV too; in a virtual machine that is slow. */
    __builtin_cpu_init();
    if (!__builtin_cpu_supports("avx2") || !__builtin_cpu_supports("fma"))
        return CPU_OLD;
    if (__builtin_cpu_supports("avx512f") && __builtin_cpu_supports("avx512dq") &&
        __builtin_cpu_supports("avx512bw") && __builtin_cpu_supports("avx512vl") &&
        __builtin_cpu_supports("avx512cd"))
        return CPU_AVX512;
    return CPU_AVX2;
}

static unsigned read_extensions(void)
{
    unsigned eax, ebx, ecx, edx = 0;

    __builtin_cpu_init();
    __get_cpuid(0x80000001, &eax, &ebx, &ecx, &edx);
    return (__builtin_cpu_supports("ssse3") ? CPU_SSSE3 : 0u) |
           (__builtin_cpu_supports("sse4.1") ? CPU_SSE41 : 0u) |
           (__builtin_cpu_supports("avx") ? CPU_AVX : 0u) |
           (__builtin_cpu_supports("fma") ? CPU_FMA : 0u) |
           (__builtin_cpu_supports("fma4") ? CPU_FMA4 : 0u) | (edx & bit_3DNOW ? CPU_3DNOW : 0u);
}

struct cpu cpu_read(void)
{
    struct cpu cpu = {.extensions = read_extensions()};

    read_name(&cpu);
    cpu.avx2_fma = cpu_class_here() >= CPU_AVX2;
    cpu.avx512 = cpu_class_here() >= CPU_AVX512;
    return cpu;
}
#else
#include <sys/auxv.h>

enum cpu_class cpu_class_here(void)
{
    return CPU_OLD;
}

struct cpu cpu_read(void)
{
    struct cpu cpu = {.vendor = ""};

#if defined(HWCAP_SVE)
    if (getauxval(AT_HWCAP) & HWCAP_SVE)
        cpu.extensions = CPU_SVE;
#endif
    return cpu;
}
#endif

const char *cpu_kernel(const struct cpu *cpu)
{
    bool amd = strcmp(cpu->vendor, "AuthenticAMD") == 0 || strcmp(cpu->vendor, "HygonGenuine") == 0;

    /* Zen 4 and later have AVX-512, but no model of theirs is in the table either. */
    if (cpu->avx512)
        return "SkylakeX";
    if (cpu->avx2_fma)
        return amd ? "Zen" : "Haswell";
    return NULL;
}

/* ASCII, whatever the locale. */
bool cpu_same_kernel(const char *a, const char *b)
{
    for (; *a != '\0' && *b != '\0'; a++, b++) {
        int upper_a = *a >= 'a' && *a <= 'z' ? *a - 'a' + 'A' : *a;
        int upper_b = *b >= 'a' && *b <= 'z' ? *b - 'a' + 'A' : *b;
        if (upper_a != upper_b)
            return false;
    }
    return *a == *b;
}

struct requirement {
    const char *kernel;
    enum cpu_class level;
    unsigned extensions;
};

static const struct requirement table[] = {
    {"SkylakeX", CPU_AVX512, 0},
    {"Cooperlake", CPU_AVX512, 0},
    {"SapphireRapids", CPU_AVX512, 0},
    {"Haswell", CPU_AVX2, 0},
    {"Zen", CPU_AVX2, 0},
    {"Excavator", CPU_AVX2, CPU_FMA4},
    {"Steamroller", CPU_OLD, CPU_FMA4 | CPU_FMA},
    {"Piledriver", CPU_OLD, CPU_FMA4 | CPU_FMA},
    {"Bulldozer", CPU_OLD, CPU_FMA4},
    {"Sandybridge", CPU_OLD, CPU_AVX},
    {"Nehalem", CPU_OLD, CPU_SSE41},
    {"Dunnington", CPU_OLD, CPU_SSE41},
    {"Penryn", CPU_OLD, CPU_SSE41},
    {"Core2", CPU_OLD, CPU_SSSE3},
    {"Atom", CPU_OLD, CPU_SSSE3},
    {"Nano", CPU_OLD, CPU_SSSE3},
    {"Opteron", CPU_OLD, CPU_3DNOW},
    {"Opteron_SSE3", CPU_OLD, CPU_3DNOW},
    {"Barcelona", CPU_OLD, 0},
    {"Prescott", CPU_OLD, 0},
    {"NeoverseV1", CPU_OLD, CPU_SVE},
    {"NeoverseV2", CPU_OLD, CPU_SVE},
    {"NeoverseN2", CPU_OLD, CPU_SVE},
    {"ARMv8SVE", CPU_OLD, CPU_SVE},
    {"A64FX", CPU_OLD, CPU_SVE},
    {"NeoverseN1", CPU_OLD, 0},
    {"ThunderX2T99", CPU_OLD, 0},
    {"TSV110", CPU_OLD, 0},
    {"CortexA57", CPU_OLD, 0},
    {"CortexA53", CPU_OLD, 0},
    {"ARMv8", CPU_OLD, 0},
};

const char *cpu_known_kernel(size_t idx)
{
    return idx < sizeof table / sizeof table[0] ? table[idx].kernel : NULL;
}

static struct requirement requirement_of(const char *kernel)
{
    for (size_t i = 0; i < sizeof table / sizeof table[0]; i++) {
        if (cpu_same_kernel(kernel, table[i].kernel))
            return table[i];
    }
    return (struct requirement){kernel, CPU_OLD, 0};
}

enum cpu_class cpu_kernel_class(const char *kernel)
{
    return requirement_of(kernel).level;
}

/* Wider vectors and FMA each double it, but AVX-512 lowers the clock. */
double cpu_kernel_speed(const char *kernel)
{
    const struct requirement needs = requirement_of(kernel);

    if (needs.level != CPU_OLD)
        return needs.level == CPU_AVX512 ? 7 : 4;
    return needs.extensions & (CPU_AVX | CPU_FMA4) ? 2 : 1;
}

bool cpu_can_run(const struct cpu *cpu, const char *kernel)
{
    const struct requirement needs = requirement_of(kernel);

    return needs.level <= cpu_class(cpu) && (needs.extensions & ~cpu->extensions) == 0;
}

const char *cpu_fallback_kernel(const struct cpu *cpu)
{
    if (cpu_kernel(cpu) != NULL)
        return cpu_kernel(cpu);
#if defined(__aarch64__)
    return "ARMv8";
#else
    return cpu->extensions & CPU_AVX ? "Sandybridge" : "Prescott";
#endif
}

enum cpu_class cpu_class(const struct cpu *cpu)
{
    if (cpu->avx512)
        return CPU_AVX512;
    return cpu->avx2_fma ? CPU_AVX2 : CPU_OLD;
}
