/* SPDX-License-Identifier: MIT */
#ifndef RDT_URING_GENERATION_H
#define RDT_URING_GENERATION_H

/*
 * Recognizes objects that a process has inherited by fork, without a system call.  An object stores
 * the generation that created it, and each child is one generation further than its parent.
 */

#include <stdbool.h>

/* Returns this process's generation, which is never 0. */
unsigned generation_current(void);

/* It is false for 0, and safe in a signal handler. */
bool generation_is_past(unsigned generation);

#endif
