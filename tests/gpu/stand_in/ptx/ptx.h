/* SPDX-License-Identifier: MIT */
#ifndef TESTS_GPU_PTX_H
#define TESTS_GPU_PTX_H

/*
 * An interpreter of PTX, written from NVIDIA's "Parallel Thread Execution ISA".  It knows the
 * instructions that our kernels are compiled to.  Any other, and any fault of a kernel, ends the
 * process.
 *
 *     tokens, parser, decoder              turn a module's text into a program, once
 *     grid                                 runs its blocks, warps and branches
 *     integers, floats, memory, copies,    each has a table of instructions; add a missing one
 * there matrices
 */
#include "../launch.h"

/* The program of a module with one entry.  It lasts as long as the process. */
struct ptx_program *ptx_load(const char *text);

/* The thread must keep subnormal numbers, as each instruction says whether to flush them. */
void ptx_run(const struct host_launch *launch);

#endif
