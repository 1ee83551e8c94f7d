/* SPDX-License-Identifier: MIT */
#ifndef COMPUTE_STACK_H
#define COMPUTE_STACK_H

/*
 * The kernels keep their panels on the stack, but the caller's thread may have a small one, as it
 * does after Python's threading.stack_size.
 */

#include <stdbool.h>

/* Calls `run` on this thread if its stack has enough space, and otherwise waits for a new thread to
 * do so.  false: that thread could not start, so `run` was not called. */
bool compute_with_stack(void *(*run)(void *arg), void *arg);

#endif
