/* SPDX-License-Identifier: MIT */
/*
 * OpenBLAS chooses its kernel by a table of processor models, so one newer than the table gets the
 * slowest kernel there is.  This asks for instructions instead of names.  It reads the feature
 * bits itself, because __builtin_cpu_supports of gcc 12 knows only Intel's and AMD's processors.
 */
#include "cpu.h"

#include <stddef.h>
#include <string.h>

#if defined(__x86_64__)
#include <cpuid.h>

enum {
    FAMILY_EXTENDED = 15, /* the base family that says: add the extended one */
    FAMILY_MODEL = 6,     /* the base family of which the extended model counts as well */
    /* The bits of XCR0 for the registers that the operating system saves. */
    STATE_AVX = 0x06,
    STATE_AVX512 = 0xe6
};

/* A leaf that the processor lacks reads as zeros. */
struct leaf {
    unsigned eax, ebx, ecx, edx;
};

static struct leaf read_subleaf(unsigned number, unsigned subleaf)
{
    struct leaf leaf = {0, 0, 0, 0};

    __get_cpuid_count(number, subleaf, &leaf.eax, &leaf.ebx, &leaf.ecx, &leaf.edx);
    return leaf;
}

static struct leaf read_leaf(unsigned number)
{
    return read_subleaf(number, 0);
}

static bool has_all(unsigned bits, unsigned wanted)
{
    return (bits & wanted) == wanted;
}

static unsigned saved_state(struct leaf basic)
{
    unsigned low = 0, high;

    if (basic.ecx & bit_OSXSAVE)
        __asm__ volatile("xgetbv" : "=a"(low), "=d"(high) : "c"(0));
    return low;
}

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

/* A hypervisor may hide a feature and still show those that build on it, so each level counts only
 * with the one below it. */
static void read_features(struct cpu *cpu)
{
    const unsigned avx512 = bit_AVX512F | bit_AVX512DQ | bit_AVX512BW | bit_AVX512VL | bit_AVX512CD;
    const struct leaf basic = read_leaf(1), extended = read_leaf(7), amd = read_leaf(0x80000001);
    const unsigned state = saved_state(basic);

    cpu->extensions = (basic.ecx & bit_SSSE3 ? CPU_SSSE3 : 0u) |
                      (basic.ecx & bit_SSE4_1 ? CPU_SSE41 : 0u) |
                      (amd.edx & bit_3DNOW ? CPU_3DNOW : 0u);
    if (!(basic.ecx & bit_AVX) || !has_all(state, STATE_AVX))
        return;
    cpu->extensions |=
        CPU_AVX | (basic.ecx & bit_FMA ? CPU_FMA : 0u) | (amd.ecx & bit_FMA4 ? CPU_FMA4 : 0u);
    cpu->avx2_fma = (extended.ebx & bit_AVX2) && (basic.ecx & bit_FMA);
    cpu->avx512 = cpu->avx2_fma && has_all(extended.ebx, avx512) && has_all(state, STATE_AVX512);
    if (cpu->avx512 && extended.eax >= 1 && (read_subleaf(7, 1).eax & bit_AVX512BF16))
        cpu->extensions |= CPU_AVX512_BF16;
}

struct cpu cpu_read(void)
{
    struct cpu cpu = {.vendor = ""};

    read_name(&cpu);
    read_features(&cpu);
    return cpu;
}
#else
#include <sys/auxv.h>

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

/* The answer is kept, because CPUID is slow in a virtual machine. */
enum cpu_class cpu_class_here(void)
{
    static _Atomic int level = -1;

    if (level < 0) {
        const struct cpu cpu = cpu_read();

        level = (int)cpu_class(&cpu);
    }
    return (enum cpu_class)level;
}

const char *cpu_kernel(const struct cpu *cpu)
{
    bool amd = strcmp(cpu->vendor, "AuthenticAMD") == 0 || strcmp(cpu->vendor, "HygonGenuine") == 0;

    /* Zen 4 and later have AVX-512, but no model of theirs is in the table either. */
    if (cpu->avx512)
        return "SkylakeX";
    if (cpu->avx2_fma)
        return amd ? "Zen" : "Haswell";
    return cpu->extensions & CPU_AVX ? "Sandybridge" : NULL;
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
    return "Prescott";
#endif
}

enum cpu_class cpu_class(const struct cpu *cpu)
{
    if (cpu->avx512)
        return CPU_AVX512;
    return cpu->avx2_fma ? CPU_AVX2 : CPU_OLD;
}
