/* SPDX-License-Identifier: MIT */
#include "cpu.h"

#if defined(CPU_X86) || defined(__x86_64__)
#include <cpuid.h>
#endif

enum { BASIC_LEAF = 1, EXTENDED_LEAF = 7, STATE_AVX = 0x06, STATE_AVX512 = 0xe6 };

/* This reads the feature bits itself, because __builtin_cpu_supports of gcc 12 reports nothing
 * unless Intel or AMD made the CPU.  XCR0 tells which registers the operating system saves. */
static enum instruction_set read_best_set(void)
{
#ifdef CPU_X86
    unsigned eax, ebx, ecx, edx, state;

    if (!__get_cpuid(BASIC_LEAF, &eax, &ebx, &ecx, &edx) || !(ecx & bit_OSXSAVE))
        return SET_BASE;
    __asm__ volatile("xgetbv" : "=a"(state), "=d"(edx) : "c"(0));
    const bool has_avx = (ecx & bit_AVX) && (state & STATE_AVX) == STATE_AVX;

    if (has_avx && __get_cpuid_count(EXTENDED_LEAF, 0, &eax, &ebx, &ecx, &edx) && (ebx & bit_AVX2))
        return (ebx & bit_AVX512F) && (state & STATE_AVX512) == STATE_AVX512 ? SET_AVX512
                                                                             : SET_AVX2;
#endif
    return SET_BASE;
}

/* The answer is kept, because CPUID is slow in a virtual machine. */
enum instruction_set cpu_best_set(void)
{
    static _Atomic int set = -1;

    if (set < 0)
        set = (int)read_best_set();
    return (enum instruction_set)set;
}

bool cpu_has_disabled_registers(void)
{
    unsigned enabled = 0, reported = 0; /* as bits of XCR0 */
#ifdef __x86_64__
    unsigned eax, ebx, ecx, edx;

    if (!__get_cpuid(BASIC_LEAF, &eax, &ebx, &ecx, &edx))
        return false;
    if (ecx & bit_OSXSAVE)
        __asm__ volatile("xgetbv" : "=a"(enabled), "=d"(edx) : "c"(0));
    if (ecx & bit_AVX)
        reported = STATE_AVX;
    if (__get_cpuid_count(EXTENDED_LEAF, 0, &eax, &ebx, &ecx, &edx))
        reported |= (ebx & bit_AVX2 ? STATE_AVX : 0U) | (ebx & bit_AVX512F ? STATE_AVX512 : 0U);
#endif
    return (enabled & reported) != reported;
}
