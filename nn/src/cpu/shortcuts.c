/* SPDX-License-Identifier: MIT */
#include "shortcuts.h"

#include "../base/sizes.h"
#include "ops/op.h"

static bool is_kind(const struct plan_step *step, enum nn_kind kind)
{
    return step->node->layer.kind == kind;
}

/* The step that completes the gradient by the output of step s, or plan->count. */
static uint32_t first_reader(const struct plan *plan, uint32_t s)
{
    uint32_t r = s + 1;

    while (r < plan->count && plan->steps[r].input[0] != (int32_t)s &&
           plan->steps[r].input[1] != (int32_t)s)
        r++;
    return r;
}

/* A flatten between the two would change what a channel is. */
static bool can_gate(const struct plan_step *reader, const struct plan_step *step, uint32_t s)
{
    return is_kind(reader, NN_CONV) && reader->input[0] == (int32_t)s &&
           reader->node->in.channels == step->out.channels && !node_has_stride(reader->node) &&
           !winograd_applies(reader->node);
}

/* Lets the gradient along the shortcuts of a residual network stay where it is. */
static void fuse_residuals(struct shortcuts *out, const struct plan *plan)
{
    for (uint32_t s = plan->first_trained; s < plan->count; s++) {
        const struct plan_step *step = &plan->steps[s];
        const struct node *activation = step->tail.add_activation;

        if (step->tail.add == NULL || !step->trains)
            continue;
        const uint32_t reader = first_reader(plan, s);

        /* An activation before the add changes dy for the norm alone. */
        out[s].hands_on_dy[1] =
            step->needs_dx[1] && !step->adds_dx[1] && step->tail.activation == NULL;
        out[s].keeps_signs = activation != NULL && activation->layer.kind == NN_RELU;
        if (out[s].keeps_signs && reader < plan->count && can_gate(&plan->steps[reader], step, s))
            out[s].dy_is_gated = out[reader].gates_dx = true;
    }
}

static bool is_join(const struct plan_step *step)
{
    return is_kind(step, NN_ADD) || is_kind(step, NN_CONCAT);
}

/* Does the backward pass of the step leave its dy as it is? */
static bool keeps_dy(const struct plan_step *step)
{
    const struct tail *tail = &step->tail;
    const bool has_tail = tail->pool != NULL || tail->norm != NULL || tail->activation != NULL ||
                          tail->add != NULL || tail->last_pool != NULL;

    return !has_tail && !is_join(step);
}

/* Can both inputs of the add at step s have their gradient in its dy?  They can if one is only
 * added to an earlier gradient, or is read by the very next step, before anything changes it. */
static bool can_share_dy(const struct shortcuts *all, const struct plan *plan, uint32_t s)
{
    const struct plan_step *add = &plan->steps[s];

    if (!add->needs_dx[0] || !add->needs_dx[1] || add->adds_dx[0])
        return true;
    if (add->input[0] == add->input[1])
        return false;
    if (add->adds_dx[1])
        return true;
    const struct plan_step *next = &plan->steps[s - 1];
    const bool is_input = add->input[0] == (int32_t)s - 1 || add->input[1] == (int32_t)s - 1;
    const bool adds_to_other = all[s - 1].fuses_sum &&
                               (next->input[0] == add->input[0] || next->input[0] == add->input[1]);

    return is_input && keeps_dy(next) && !adds_to_other;
}

/* Saves the copies of the backward pass of an add or a concat. */
static void fuse_joins(struct shortcuts *out, const struct plan *plan)
{
    for (uint32_t s = plan->count; s-- > plan->first_trained;) {
        const struct plan_step *step = &plan->steps[s];
        const size_t second_part = shortcuts_dy_part(step, 1);

        if (is_kind(step, NN_ADD)) {
            out[s].hands_on_dy[0] = step->needs_dx[0] && can_share_dy(out, plan, s);
            out[s].hands_on_dy[1] = step->needs_dx[1];
        } else if (is_kind(step, NN_CONCAT) && second_part == whole_lines(second_part)) {
            out[s].hands_on_dy[0] = step->needs_dx[0];
            out[s].hands_on_dy[1] = step->needs_dx[1];
        }
        for (int k = 0; k < 2; k++) {
            if (shortcuts_has_heir(&out[s], step, k))
                out[step->input[k]].dy_skip = out[s].dy_skip + shortcuts_dy_part(step, k);
        }
    }
}

void shortcuts_find(struct shortcuts *out, const struct plan *plan)
{
    for (uint32_t s = 0; s < plan->count; s++) {
        const struct plan_step *step = &plan->steps[s];
        const bool can_add = is_kind(step, NN_CONV) && !node_has_stride(step->node);

        out[s] = (struct shortcuts){.fuses_sum = plan->is_fused && step->adds_dx[0] && can_add};
    }
    fuse_residuals(out, plan);
    if (plan->is_fused)
        fuse_joins(out, plan);
}

size_t shortcuts_dy_part(const struct plan_step *step, int k)
{
    return is_kind(step, NN_CONCAT) && k == 1 ? shape_size(step->node->in) : 0;
}

bool shortcuts_has_heir(const struct shortcuts *own, const struct plan_step *step, int k)
{
    return own->hands_on_dy[k] && !step->adds_dx[k];
}

bool shortcuts_reads_y(const struct shortcuts *own, const struct plan_step *step)
{
    if (plan_has_batch_norm(step))
        return step->tail.add_activation != NULL && !own->keeps_signs;
    return (op_of(step->node)->reads & OP_READS_Y) != 0 || step->tail.activation != NULL;
}
