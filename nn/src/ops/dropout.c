/* SPDX-License-Identifier: MIT */
/*
 * In training each value is dropped with some probability, and what stays is scaled so that the
 * mean does.  Which ones depends on (seed, step, sample, layer, value) and not on the place of the
 * sample in the leaf: the same for any number of nodes.
 */
#include "op.h"

#include <string.h>

enum { WORDS = 4 };

/* Philox counters are shared by all uses of randomness in a run; these are dropout's. */
static const uint64_t purpose_dropout = (uint64_t)0x6472 << 48;

/* 0 for what is dropped, 1 / (1 - probability) for the others. */
static size_t keep(const struct node *node, const struct tail *tail, size_t count)
{
    (void)tail;
    return shape_size(node->out) * count;
}

static void draw_mask(const struct op_pass *pass, size_t sample)
{
    const struct nn_batch *batch = pass->batch;
    const size_t values = shape_size(pass->node->out);
    const double chance = pass->node->layer.value;
    uint32_t words[WORDS];

    nn_philox(batch->seed, batch->ids == NULL ? sample : batch->ids[sample],
              purpose_dropout | batch->step, words);
    const uint64_t key = (uint64_t)words[1] << 32 | words[0];
    for (size_t i = 0; i < values; i++) {
        if (i % WORDS == 0)
            nn_philox(key, i / WORDS, pass->node->idx, words);
        pass->keep[i * pass->count + sample] =
            words[i % WORDS] < chance * 0x1p32 ? 0.0f : (float)(1.0 / (1.0 - chance));
    }
}

static void forward(const struct op_pass *pass)
{
    const size_t count = shape_size(pass->node->out) * pass->count;

    memcpy(pass->y, pass->x[0], count * sizeof *pass->y);
    for (size_t i = 0; pass->training && i < pass->count; i++)
        draw_mask(pass, i);
    for (size_t i = 0; pass->training && i < count; i++)
        pass->y[i] *= pass->keep[i];
}

static bool backward(const struct op_pass *pass)
{
    const size_t count = shape_size(pass->node->out) * pass->count;

    for (size_t i = 0; pass->dx[0] != NULL && i < count; i++)
        pass->dx[0][i] = pass->dy[i] * pass->keep[i];
    return true;
}

const struct op op_dropout = {.keep = keep, .forward = forward, .backward = backward};
