/* SPDX-License-Identifier: MIT */
#include "fiber.h"

#include <stdint.h>

#if defined(__x86_64__)

/* Six registers, the return address, and a word that aligns the stack as a call would. */
enum { FRAME_WORDS = 8, RETURN_WORD = 6 };

__asm__(".pushsection .text\n"
        ".globl fiber_switch\n"
        ".hidden fiber_switch\n"
        "fiber_switch:\n"
        "push %rbx; push %rbp; push %r12; push %r13; push %r14; push %r15\n"
        "mov %rsp, (%rdi)\n"
        "mov %rsi, %rsp\n"
        "pop %r15; pop %r14; pop %r13; pop %r12; pop %rbp; pop %rbx\n"
        "ret\n"
        ".popsection");

#elif defined(__aarch64__)

/* x19 to x30, of which the last is the return address, and d8 to d15. */
enum { FRAME_WORDS = 20, RETURN_WORD = 11 };

__asm__(".pushsection .text\n"
        ".balign 4\n"
        ".globl fiber_switch\n"
        ".hidden fiber_switch\n"
        "fiber_switch:\n"
        "sub sp, sp, 160\n"
        "stp x19, x20, [sp]; stp x21, x22, [sp, 16]; stp x23, x24, [sp, 32]\n"
        "stp x25, x26, [sp, 48]; stp x27, x28, [sp, 64]; stp x29, x30, [sp, 80]\n"
        "stp d8, d9, [sp, 96]; stp d10, d11, [sp, 112]\n"
        "stp d12, d13, [sp, 128]; stp d14, d15, [sp, 144]\n"
        "mov x2, sp\n"
        "str x2, [x0]\n"
        "mov sp, x1\n"
        "ldp x19, x20, [sp]; ldp x21, x22, [sp, 16]; ldp x23, x24, [sp, 32]\n"
        "ldp x25, x26, [sp, 48]; ldp x27, x28, [sp, 64]; ldp x29, x30, [sp, 80]\n"
        "ldp d8, d9, [sp, 96]; ldp d10, d11, [sp, 112]\n"
        "ldp d12, d13, [sp, 128]; ldp d14, d15, [sp, 144]\n"
        "add sp, sp, 160\n"
        "ret\n"
        ".popsection");

#else
#error "the stand-in runs on x86-64 and AArch64"
#endif

void *fiber_create(void *stack_end, void (*start)(void))
{
    uintptr_t *frame = (uintptr_t *)stack_end - FRAME_WORDS;

    for (int i = 0; i < FRAME_WORDS; i++)
        frame[i] = 0;
    frame[RETURN_WORD] = (uintptr_t)start;
    return frame;
}
