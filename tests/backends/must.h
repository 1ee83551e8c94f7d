/* SPDX-License-Identifier: MIT */
#ifndef TESTS_BACKENDS_MUST_H
#define TESTS_BACKENDS_MUST_H

/* What the comparison cannot do without.  These abort instead of failing. */
#include <nn/nn.h>

#include <assert.h>
#include <stdlib.h>

static inline void must(int status)
{
    assert(status == 0);
}

static inline void *must_calloc(size_t count, size_t len)
{
    void *memory = calloc(count + 1, len);

    assert(memory != NULL);
    return memory;
}

static inline float *must_floats(size_t count)
{
    float *floats = nn_floats(count + 1);

    assert(floats != NULL);
    return floats;
}

#endif
