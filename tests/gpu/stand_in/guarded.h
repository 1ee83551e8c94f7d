/* SPDX-License-Identifier: MIT */
#ifndef TESTS_GPU_GUARDED_H
#define TESTS_GPU_GUARDED_H

/*
 * Memory between unmapped guards, which like CUDA's is absent in a forked child.  It is
 * aligned for float4, so its end is at most 15 bytes before the second guard.
 */
#include <stdbool.h>
#include <stddef.h>

struct guarded {
    char *bytes;
    size_t len;
};

bool guarded_open(struct guarded *out, size_t len); /* false: the host has no memory */
void guarded_close(struct guarded *guarded);

/* The last `len` bytes, with the same alignment and guard. */
struct guarded guarded_tail(struct guarded whole, size_t len);

/* Also poisons the bytes before the guard. */
void guarded_poison(struct guarded guarded);

/* Whether those bytes have been written. */
bool guarded_has_overflowed(struct guarded guarded);

bool guarded_contains(struct guarded guarded, const void *start, size_t len);

#endif
