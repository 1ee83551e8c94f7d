/* SPDX-License-Identifier: MIT */
#ifndef TESTS_GPU_FIBER_H
#define TESTS_GPU_FIBER_H

/* A suspended fiber is the pointer to its stack.  swapcontext would make a system call. */

/* `stack_end` is 16-byte aligned, and `start` never returns. */
void *fiber_create(void *stack_end, void (*start)(void));

/* Suspends the caller as *from, and resumes `to`. */
void fiber_switch(void **from, void *to);

#endif
