/* SPDX-License-Identifier: MIT */
/*
 * Float vectors whose alignment never differs: kernels see the same addresses modulo a cache line
 * on every machine, so no code path can depend on where the heap put a buffer.
 */
#define _GNU_SOURCE /* madvise */

#include "nn/internal/inference.h"
#include "nn/nn.h"

#include <stdlib.h>
#include <string.h>
#include <sys/mman.h>

enum { ALIGNMENT = 64, HUGE_PAGE = 2 << 20, PAGE_MAX = 64 << 10 };

static size_t padded_len(size_t count)
{
    const size_t bytes = (count * sizeof(float) + ALIGNMENT - 1) / ALIGNMENT * ALIGNMENT;

    return bytes > 0 ? bytes : ALIGNMENT;
}

float *nn_floats_uncleared(size_t count)
{
    if (count > (SIZE_MAX - ALIGNMENT) / sizeof(float))
        return NULL;

    const size_t bytes = padded_len(count);
    void *floats;

    if (posix_memalign(&floats, bytes < HUGE_PAGE ? ALIGNMENT : HUGE_PAGE, bytes) != 0)
        return NULL;
    /* A tile touches many rows that are pages apart.  If the kernel refuses, only speed is lost. */
    if (bytes >= HUGE_PAGE)
        madvise(floats, bytes / HUGE_PAGE * HUGE_PAGE, MADV_HUGEPAGE);
    return floats;
}

float *nn_floats(size_t count)
{
    float *floats = nn_floats_uncleared(count);

    if (floats)
        memset(floats, 0, padded_len(count));
    return floats;
}

void nn_floats_free(float *floats)
{
    free(floats);
}

void nn_floats_release(float *floats, size_t count)
{
    const size_t bytes = count * sizeof(float);

    if (floats != NULL && bytes >= HUGE_PAGE) /* only those start at a page */
        madvise(floats, bytes / PAGE_MAX * PAGE_MAX, MADV_DONTNEED);
    free(floats);
}
