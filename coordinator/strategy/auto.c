/* SPDX-License-Identifier: MIT */
/*
 * Uses all-reduce while that is nearly as fast as the nodes can compute, and otherwise `local` with
 * overlap.  It does not return: short rounds suit a fast link as well, and the shared optimizer
 * state is out of date once the workers have their own.
 */
#include <cluster/util/text.h>
#include <coordinator/strategy/strategy.h>

#include <math.h>

static const double worthwhile = 1.25; /* speed-up for which exact synchronous steps are given up */
static const double fastest_ns_per_byte = 0.8, segment_ns = 1e6;

enum { EPOCH_STEPS_MIN = 16, BATCH_SCALE_MAX = 4, WORKER_BATCH = 64 };

/* Until it is measured, the best case: a trial on a slow link takes as long as many steps. */
static double all_reduce_ns(const struct strategy_context *context)
{
    const struct conditions *now = &context->now;
    const struct observation *last = &context->last;
    const double best_ns =
        now->rtt_ns / 2 + fastest_ns_per_byte * sizeof(float) * (double)context->parameters;

    if (last->steps == 0)
        return now->shared_ns + best_ns;
    return fmax(now->shared_ns, now->alone_ns / last->nodes) + last->wait_ns;
}

/* At least one exchange of each epoch is not overlapped. */
static bool local_pays(const struct strategy_context *context)
{
    const struct conditions *now = &context->now;
    const double steps = (double)schedule_epoch_steps(&context->schedule);
    const double local_ns =
        now->shared_ns + (segment_ns + now->rtt_ns + context->last.wait_ns / 4) / steps;

    return steps >= EPOCH_STEPS_MIN &&
           worthwhile * local_ns < fmin(all_reduce_ns(context), now->alone_ns);
}

static void explain_sync(const struct strategy_context *context, struct decision *out)
{
    const struct conditions *now = &context->now;

    if (schedule_epoch_steps(&context->schedule) < EPOCH_STEPS_MIN) {
        text_format(out->reason, sizeof out->reason,
                    "local steps need an epoch of at least %d steps; lower train.batch",
                    EPOCH_STEPS_MIN);
        return;
    }
    text_format(out->reason, sizeof out->reason,
                "local steps would not be much faster than %s (nodes: %u, compute per step: %.2f "
                "ms, round trip: %.2f ms)",
                now->alone_ns < all_reduce_ns(context) ? "the fastest node alone" : "all-reduce",
                now->nodes, now->shared_ns / 1e6, now->rtt_ns / 1e6);
}

static void choose(const struct strategy_context *context, struct decision *out)
{
    const bool is_local = context->last.mode.exchange == EXCHANGE_DELTAS;
    struct mode *mode = &out->mode;

    if (!is_local && !local_pays(context)) {
        explain_sync(context, out);
        return;
    }
    strategy_local.choose(context, out);
    /* Every worker runs the optimizer in each local step, which does not pay for a small batch.  A
     * larger one than necessary costs accuracy. */
    while (context->rate_scales && mode->batch_scale < fmin(mode->workers, BATCH_SCALE_MAX) &&
           mode->batch_scale * context->schedule.batch < WORKER_BATCH * (uint32_t)mode->workers)
        mode->batch_scale++;
    if (!is_local)
        text_append(out->reason, sizeof out->reason,
                    "; a step with all-reduce needs at least %.1f ms",
                    all_reduce_ns(context) / 1e6);
}

const struct strategy strategy_auto = {.choose = choose};
