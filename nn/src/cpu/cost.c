/* SPDX-License-Identifier: MIT */
/* The memory that a leaf takes on the CPU, and the bytes that it moves. */
#include "../model/model.h"
#include "arena.h"
#include "ops/op.h"
#include "ops/signs.h"

/* Floats that a leaf's values and gradients are written and read, weights aside. */
struct traffic {
    size_t forward, backward;
};

/* What the step reads of its inputs. */
static size_t inputs_size(const struct plan *plan, const struct plan_step *step, bool with_gradient)
{
    size_t size = 0;

    for (int k = 0; k < 2; k++) {
        if (step->input[k] == NODE_NONE || (with_gradient && !step->needs_dx[k]))
            continue;
        size += step->input[k] < 0 ? shape_size(step->node->in)
                                   : shape_size(plan->steps[step->input[k]].out);
    }
    return size;
}

/* What an op keeps is written once and read once. */
static struct traffic traffic_of(const struct plan *plan, const struct layout *layout,
                                 size_t samples)
{
    struct traffic traffic = {0, 0};

    for (uint32_t s = 0; s < plan->count; s++) {
        const struct plan_step *step = &plan->steps[s];
        const struct op *op = op_of(step->node);
        const struct shortcuts *own = &layout->shortcuts[s];
        const size_t out = shape_size(step->out) * samples;
        const size_t keep = (op->keep ? op->keep(step->node, &step->tail, samples) : 0) +
                            (own->keeps_signs ? signs_floats(step->out, samples) : 0);
        const struct spill spill =
            op->spill ? op->spill(step->node, &step->tail, samples) : (struct spill){0, 0, 0};

        traffic.forward +=
            inputs_size(plan, step, false) * samples + out + keep + 2 * spill.forward;
        if (!step->trains)
            continue;
        traffic.backward += out + (shortcuts_reads_y(own, step) ? out : 0) + keep +
                            2 * (spill.backward + (step->needs_dx[0] ? spill.dx : 0));
        if ((op->reads & OP_READS_X) != 0)
            traffic.backward += shape_size(step->node->in) * samples;
        traffic.backward += inputs_size(plan, step, true) * samples;
        /* A dy that is handed on is written only if it has yet to go through an activation. */
        if (!own->dy_is_gated && step->tail.add_activation != NULL)
            continue;
        for (int k = 0; k < 2; k++) {
            if (own->hands_on_dy[k])
                traffic.backward -= shape_size(plan->steps[step->input[k]].out) * samples;
        }
    }
    return traffic;
}

struct nn_cost nn_model_cost(const struct nn_model *model, size_t samples, bool unfused)
{
    struct plan plan;
    struct layout layout;

    plan_steps(&plan, &model->graph, !unfused);
    arena_lay_out(&layout, &plan, samples);
    struct traffic traffic = traffic_of(&plan, &layout, samples);
    /* Per leaf, the forward pass reads the weights and the backward pass writes their gradient.
     * It reads them again where the gradient of the input is needed. */
    for (uint32_t s = 0; s < plan.count; s++) {
        const struct plan_step *step = &plan.steps[s];
        const size_t weights =
            nn_model_layer(model->whole ? model->whole : model, step->node->idx).parameters;

        traffic.forward += weights;
        traffic.backward += (step->node->frozen ? 0 : weights) + (step->needs_dx[0] ? weights : 0);
    }
    return (struct nn_cost){.arena_bytes = layout.floats * sizeof(float),
                            .forward_bytes = traffic.forward * sizeof(float),
                            .backward_bytes = traffic.backward * sizeof(float)};
}
