/* SPDX-License-Identifier: MIT */
/* Every step adds the gradients of one batch: of leaves as f32, or of workers with a codec. */
#include <cluster/util/text.h>
#include <coordinator/strategy/compression.h>

static void choose(const struct strategy_context *context, struct decision *out)
{
    const uint32_t workers = context->settings.workers;

    out->mode = (struct mode){.exchange = EXCHANGE_GRADIENTS,
                              .workers = (uint16_t)(workers > 0 ? workers : context->now.workers),
                              .batch_scale = 1,
                              .period = 1};
    text_format(out->reason, sizeof out->reason, "a step computes for %.1f ms",
                context->now.shared_ns / 1e6);
    compression_choose(context, context->now.shared_ns, out);
    if (out->mode.codec == CODEC_F32)
        out->mode = (struct mode){.exchange = EXCHANGE_ALL_REDUCE};
}

const struct strategy strategy_sync = {.choose = choose};
