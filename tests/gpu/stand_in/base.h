/* SPDX-License-Identifier: MIT */
#ifndef TESTS_GPU_BASE_H
#define TESTS_GPU_BASE_H

/* What all parts of the stand-in use: its settings, its chance, and its way to report a bug. */
#include <stddef.h>
#include <stdint.h>

enum { POISON = 0xff }; /* as a float it is NaN, and as an index it is far out of range */

/* The number in the variable STAND_IN_`name`, or `otherwise` if it is not set. */
long setting(const char *name, long otherwise);

/* Numbers below `bound`, which follow from the setting SEED. */
uint32_t random_below(uint32_t bound);

/* Ends the process.  An error code would only make the product continue on the CPU. */
_Noreturn void die(const char *format, ...) __attribute__((format(printf, 1, 2)));

void *allocate_or_die(size_t count, size_t len); /* zeroed */

#endif
