/* SPDX-License-Identifier: MIT */
/* A layer of a built model in full, for programs that translate the model to a different format. */
#include "model.h"

#include <assert.h>

void nn_model_node(const struct nn_model *model, uint32_t idx, struct nn_node *out)
{
    assert(idx < model->graph.count);

    const struct node *node = &model->graph.nodes[idx];

    *out =
        (struct nn_node){.inputs = {node->input[0], node->input[1]},
                         .input_count = node->input[1] == NODE_NONE ? 1 : 2,
                         .is_part_of_loss = idx == model->graph.count - 1 && model->plan.fuses_last,
                         .layer = node->layer};
}
