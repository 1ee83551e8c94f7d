/* SPDX-License-Identifier: MIT */
/* exp(x) / sum exp(x) over all values of a sample. */
#include "../kernels/kernels.h"
#include "op.h"

#include <string.h>

/* scratch: the largest value of each sample, then the sum. */
static size_t scratch(const struct node *node, const struct tail *tail, size_t count)
{
    (void)node;
    (void)tail;
    return 2 * count;
}

static void forward(const struct op_pass *pass)
{
    const size_t values = shape_size(pass->node->out), count = pass->count;
    float *largest = pass->scratch, *sum = pass->scratch + count;

    memcpy(largest, pass->x[0], count * sizeof *largest);
    for (size_t j = 1; j < values; j++) {
        for (size_t i = 0; i < count; i++) {
            const float x = pass->x[0][j * count + i];

            largest[i] = x > largest[i] ? x : largest[i];
        }
    }
    memset(sum, 0, count * sizeof *sum);
    for (size_t j = 0; j < values; j++) {
        float *y = pass->y + j * count;

        for (size_t i = 0; i < count; i++)
            y[i] = pass->x[0][j * count + i] - largest[i];
        kernels_best()->exponential(y, count);
        for (size_t i = 0; i < count; i++)
            sum[i] += y[i];
    }
    for (size_t j = 0; j < values; j++) {
        for (size_t i = 0; i < count; i++)
            pass->y[j * count + i] /= sum[i];
    }
}

/* dx = y (dy - sum dy y). */
static bool backward(const struct op_pass *pass)
{
    const size_t values = shape_size(pass->node->out), count = pass->count;
    float *sum = pass->scratch;

    if (pass->dx[0] == NULL)
        return true;
    memset(sum, 0, count * sizeof *sum);
    for (size_t j = 0; j < values; j++) {
        for (size_t i = 0; i < count; i++)
            sum[i] += pass->dy[j * count + i] * pass->y[j * count + i];
    }
    for (size_t j = 0; j < values; j++) {
        for (size_t i = 0; i < count; i++)
            pass->dx[0][j * count + i] =
                pass->y[j * count + i] * (pass->dy[j * count + i] - sum[i]);
    }
    return true;
}

const struct op op_softmax = {
    .reads = OP_READS_Y, .scratch = scratch, .forward = forward, .backward = backward};
