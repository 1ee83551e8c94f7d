/* SPDX-License-Identifier: MIT */
/* exp(x) / sum exp(x) over all values of a sample. */
#include "../../base/sizes.h"
#include "../kernels/losses.h"
#include "op.h"

/* The samples from `first` on. */
static struct outputs outputs_of(const struct op_pass *pass, const float *from, float *to,
                                 size_t first)
{
    return (struct outputs){.classes = shape_size(pass->node->out),
                            .count = size_min(pass->count - first, LOSS_SAMPLES_MAX),
                            .stride = pass->count,
                            .output = from + first,
                            .result = to + first};
}

static void forward(const struct op_pass *pass)
{
    if (has_partial_sums(pass->node)) {
        losses_best()->fast_softmax(pass->y, pass->x[0], shape_size(pass->node->out), pass->count,
                                    pass->scratch);
        return;
    }
    for (size_t first = 0; first < pass->count; first += LOSS_SAMPLES_MAX) {
        const struct outputs outputs = outputs_of(pass, pass->x[0], pass->y, first);

        losses_best()->softmax(&outputs);
    }
}

static bool backward(const struct op_pass *pass)
{
    for (size_t first = 0; pass->dx[0] != NULL && first < pass->count; first += LOSS_SAMPLES_MAX) {
        const struct outputs outputs = outputs_of(pass, pass->y, pass->dx[0], first);

        losses_best()->softmax_backward(&outputs, pass->dy + first);
    }
    return true;
}

const struct op op_softmax = {
    .reads = OP_READS_Y, .scratch = op_sums_scratch, .forward = forward, .backward = backward};
