/* SPDX-License-Identifier: MIT */
/* The layers that are left to the ops of training.  None of these sums a lone sample in another
 * order than a sample among others. */
#include "pass.h"

typedef size_t floats_fn(const struct node *node, const struct tail *tail, size_t count);

static size_t floats_of(floats_fn *fn, const struct infer_step *step, size_t count)
{
    if (fn == NULL)
        return 0;
    return whole_lines(fn(step->node, &step->tail, size_min(count, GROUP_SAMPLES)));
}

size_t infer_op_scratch(const struct infer_step *step, size_t count)
{
    return floats_of(step->op->keep, step, count) + floats_of(step->op->scratch, step, count);
}

size_t infer_op_workspace(const struct infer_step *step, size_t count)
{
    return floats_of(step->op->workspace, step, count);
}

void infer_op(const struct infer_pass *pass)
{
    const struct infer_step *step = pass->step;
    struct op_pass group = pass->op;

    group.node = step->node;
    group.tail = step->tail;
    group.keep = pass->op.scratch;
    group.scratch += floats_of(step->op->keep, step, pass->op.count);
    for (size_t first = 0; first < pass->op.count; first += GROUP_SAMPLES) {
        group.count = size_min(pass->op.count - first, GROUP_SAMPLES);
        for (int k = 0; k < 2 && pass->x[k] != NULL; k++)
            group.x[k] = pass->op.x[k] + first * pass->x[k]->sample;
        group.y = pass->op.y + first * pass->y->sample;
        step->op->forward(&group);
    }
}
