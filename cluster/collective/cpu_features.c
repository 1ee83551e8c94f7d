/* SPDX-License-Identifier: MIT */
#include <cluster/collective/cpu_features.h>

#if defined(__x86_64__)
#include <cpuid.h>

enum {
    BASIC_LEAF = 1,
    EXTENDED_LEAF = 7,
    AVX_VNNI_BIT = 1 << 4, /* older compilers have no name for it */
    /* The bits of XCR0 for the registers that the operating system saves. */
    STATE_AVX = 0x06,
    STATE_AVX512 = 0xe6
};

static unsigned saved_state(void)
{
    unsigned low, high;

    __asm__ volatile("xgetbv" : "=a"(low), "=d"(high) : "c"(0));
    return low;
}

/* A hypervisor may hide a feature and still show those that build on it, so each level counts only
 * with the one below it. */
static int read_features(void)
{
    unsigned eax, ebx, ecx, edx;

    if (!__get_cpuid(BASIC_LEAF, &eax, &ebx, &ecx, &edx) || !(ecx & bit_OSXSAVE))
        return 0;
    const unsigned state = saved_state();
    if (!(ecx & bit_AVX) || (state & STATE_AVX) != STATE_AVX)
        return 0;
    int features = (ecx & bit_FMA ? CPU_HAS_FMA : 0) | (ecx & bit_F16C ? CPU_HAS_F16C : 0);

    if (!__get_cpuid_count(EXTENDED_LEAF, 0, &eax, &ebx, &ecx, &edx) || !(ebx & bit_AVX2))
        return features;
    features |= CPU_HAS_AVX2;
    if ((ebx & bit_AVX512F) && (state & STATE_AVX512) == STATE_AVX512)
        features |= CPU_HAS_AVX512F | (ecx & bit_AVX512VNNI ? CPU_HAS_AVX512_VNNI : 0);

    const bool has_subleaf = eax >= 1;
    if (has_subleaf && __get_cpuid_count(EXTENDED_LEAF, 1, &eax, &ebx, &ecx, &edx))
        features |= eax & AVX_VNNI_BIT ? CPU_HAS_AVX_VNNI : 0;
    return features;
}
#else
static int read_features(void)
{
    return 0;
}
#endif

/* The answer is kept, because CPUID is slow in a virtual machine. */
bool cpu_has(unsigned features)
{
    static _Atomic int present = -1;

    if (present < 0)
        present = read_features();
    return ((unsigned)present & features) == features;
}

#if defined(__x86_64__)
/*
 * DESIGN: gcc writes the resolvers of VECTORISED functions itself.  Each calls libgcc's
 * __cpu_indicator_init, and then tests a bit of __cpu_model, whose layout is part of the ABI.  The
 * linker's --wrap sends that call here, and this corrects the two bits that our clones depend on.
 * Resolvers run while the program is being relocated, so nothing here may call the C library.
 */
enum { LIBGCC_AVX2 = 1 << 10, LIBGCC_AVX512F = 1 << 15 };

extern struct {
    unsigned vendor, type, subtype, features;
} libgcc_model __asm__("__cpu_model");

int libgcc_init(void) __asm__("__real___cpu_indicator_init");
int cpu_init_for_clones(void) __asm__("__wrap___cpu_indicator_init");

__attribute__((used)) int cpu_init_for_clones(void)
{
    const int status = libgcc_init();
    const unsigned others = libgcc_model.features & ~(unsigned)(LIBGCC_AVX2 | LIBGCC_AVX512F);

    libgcc_model.features = others | (cpu_has(CPU_HAS_AVX2) ? LIBGCC_AVX2 : 0u) |
                            (cpu_has(CPU_HAS_AVX512F) ? LIBGCC_AVX512F : 0u);
    return status;
}
#endif
