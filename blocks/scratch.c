/* SPDX-License-Identifier: MIT */
#include <blocks/scratch.h>

#include <nn/internal/inference.h>
#include <nn/nn.h>

enum { ALIGNMENT = 64 };

void *scratch_reserve(struct scratch *scratch, size_t len)
{
    if (scratch->memory && len <= scratch->len)
        return scratch->memory;
    nn_floats_free(scratch->memory);
    *scratch = (struct scratch){nn_floats_uncleared(len / sizeof(float) + 1), len};
    return scratch->memory;
}

void scratch_close(struct scratch *scratch)
{
    nn_floats_free(scratch->memory);
    *scratch = (struct scratch){.memory = NULL};
}

void *scratch_take(struct scratch_layout *layout, size_t count, size_t item)
{
    void *array = layout->memory ? layout->memory + layout->len : NULL;

    layout->len += (count * item + ALIGNMENT - 1) / ALIGNMENT * ALIGNMENT;
    return array;
}
