/* SPDX-License-Identifier: MIT */
/* The floating-point mode is part of the numbers: a thread that keeps denormals gets other bits. */
#include "thread.h"

#include "nn/nn.h"

bool thread_flush_denormals(bool flush)
{
#if defined(__x86_64__)
    enum { FLUSH_TO_ZERO = 0x8000, DENORMALS_ARE_ZERO = 0x0040 };
    const unsigned bits = FLUSH_TO_ZERO | DENORMALS_ARE_ZERO, mode = __builtin_ia32_stmxcsr();

    __builtin_ia32_ldmxcsr(flush ? mode | bits : mode & ~bits);
    return (mode & bits) != 0;
#elif defined(__aarch64__)
    const uint64_t flush_to_zero = 1u << 24; /* what comes in, too */
    uint64_t mode;

    __asm__ volatile("mrs %0, fpcr" : "=r"(mode));
    __asm__ volatile("msr fpcr, %0" : : "r"(flush ? mode | flush_to_zero : mode & ~flush_to_zero));
    return (mode & flush_to_zero) != 0;
#else
    (void)flush;
    return false;
#endif
}

void nn_thread_init(void)
{
    thread_flush_denormals(true);
}
