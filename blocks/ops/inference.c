/* SPDX-License-Identifier: MIT */
#include <blocks/ops/op.h>

static bool infer(struct tile_context *context, const struct tile *tile,
                  const struct block_data *data)
{
    const void *samples = tile_row(tile, data, BLOCK_A, 0);

    return inference_run(data->model, &tile->block, context->helpers, samples,
                         tile_result(tile, data, 0));
}

const struct tile_op tile_op_inference = {
    .compute = infer,
    .failure = "cannot build the coordinator's model",
    .needs_model = true,
    .answers_singly = true,
    .quick_rows = INFERENCE_BATCH,
    .speedup = inference_speedup,
};
