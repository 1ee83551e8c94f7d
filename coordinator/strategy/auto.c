/* SPDX-License-Identifier: MIT */
/*
 * Uses all-reduce while that is nearly as fast as the nodes can compute, and otherwise `local` with
 * overlap.  It returns when the link has recovered, or when one node alone would be faster.
 */
#include <coordinator/strategy/auto.h>

#include <cluster/util/text.h>

#include <math.h>

static const double worthwhile = 1.25; /* speed-up for which exact synchronous steps are given up */
static const double fastest_ns_per_byte = 0.8, segment_ns = 1e6;
static const double affordable = 0.1; /* exchange over compute time at which all-reduce returns */
static const double recovery = 3;  /* factor by which a sparse exchange must have become faster */
static const double stay_ns = 3e9; /* after the first return; doubles */

enum { EPOCH_STEPS_MIN = 16, BATCH_SCALE_MAX = 4, WORKER_BATCH = 64 };
enum { LOSSES_MAX = 2, STAY_SEGMENTS = 20, STAY_DOUBLINGS = 6 };

/* To send one byte for each parameter. */
static double bytes_ns(const struct strategy_context *context)
{
    const double rate_bps = context->now.rate_bps;

    return (rate_bps > 0 ? 1e9 / rate_bps : fastest_ns_per_byte) * (double)context->parameters;
}

/* Until it is measured, the best case: a trial on a slow link takes as long as many steps. */
static double all_reduce_ns(const struct strategy_context *context)
{
    const struct conditions *now = &context->now;
    const struct observation *last = &context->last;
    const double best_ns = now->rtt_ns / 2 + sizeof(float) * bytes_ns(context);

    if (last->steps == 0)
        return now->shared_ns + best_ns;
    return fmax(now->shared_ns, now->alone_ns / last->nodes) + last->wait_ns;
}

/* At least one exchange of each epoch is not overlapped. */
double auto_expected_step_ns(const struct strategy_context *context)
{
    const struct conditions *now = &context->now;
    const double steps = (double)schedule_epoch_steps(&context->schedule);
    const double int8_ns =
        fmax(context->last.wait_ns / 4, now->rate_bps > 0 ? bytes_ns(context) : 0);
    const double local_ns = now->shared_ns + (segment_ns + now->rtt_ns + int8_ns) / steps;
    const bool pays = worthwhile * local_ns < fmin(all_reduce_ns(context), now->alone_ns);

    return steps >= EPOCH_STEPS_MIN && pays ? local_ns : 0;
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

    if (context->auto_state.stay_ns > 0) {
        text_format(out->reason, sizeof out->reason, "%s", context->auto_state.reason);
        return;
    }
    if (!is_local && context->now.newcomer_wait_ns <= 0 && auto_expected_step_ns(context) <= 0) {
        explain_sync(context, out);
        return;
    }
    strategy_local.choose(context, out);
    /* Every worker runs the optimizer in each local step, which does not pay for a small batch.  A
     * larger one than necessary costs accuracy. */
    while (context->rate_scales && mode->batch_scale < fmin(mode->workers, BATCH_SCALE_MAX) &&
           mode->batch_scale * context->schedule.batch < WORKER_BATCH * (uint32_t)mode->workers)
        mode->batch_scale++;
    if (context->now.newcomer_wait_ns > 0)
        text_append(out->reason, sizeof out->reason, "; a node is joining");
    else if (!is_local)
        text_append(out->reason, sizeof out->reason,
                    "; a step with all-reduce needs at least %.1f ms",
                    all_reduce_ns(context) / 1e6);
}

/* Sparse messages say little about the rate, except by how much faster they have become. */
static bool has_recovered(const struct strategy_context *context)
{
    const struct observation *last = &context->last;
    const double latency_ns = fmin(context->now.rtt_ns + last->codec_ns, last->wait_ns);
    const double expansion = last->mode.codec == CODEC_F32 ? 1 : sizeof(float);

    if (codec_is_sparse(last->mode.codec) &&
        recovery * last->wait_ns > context->auto_state.slowest_wait_ns)
        return false;
    return latency_ns + expansion * (last->wait_ns - latency_ns) <
           affordable * context->now.shared_ns + last->codec_ns;
}

static void begin_return(struct auto_state *state, double at_least_ns)
{
    state->is_returning = true;
    state->stay_ns = at_least_ns * (1U << state->returns);
    state->returns += state->returns < STAY_DOUBLINGS;
    state->slowest_wait_ns = 0;
    state->losses = 0;
}

static void observe(struct strategy_context *context)
{
    const struct observation *last = &context->last;
    struct auto_state *state = &context->auto_state;

    if (last->mode.exchange == EXCHANGE_ALL_REDUCE) {
        state->is_returning = false;
        state->stay_ns = fmax(state->stay_ns - last->steps * last->step_ns, 0);
    }
    if (last->mode.exchange == EXCHANGE_ALL_REDUCE || state->is_returning || last->nodes < 2 ||
        context->now.newcomer_wait_ns > 0)
        return;
    if (last->mode.codec != state->codec) {
        state->codec = last->mode.codec;
        state->slowest_wait_ns = 0;
        state->losses = 0;
    }
    state->slowest_wait_ns = fmax(state->slowest_wait_ns, last->wait_ns);
    state->losses = last->step_ns > context->now.alone_ns ? state->losses + 1 : 0;
    if (has_recovered(context)) {
        text_format(state->reason, sizeof state->reason,
                    "an exchange now takes %.1f ms and a step computes for %.1f ms",
                    last->wait_ns / 1e6, context->now.shared_ns / 1e6);
        begin_return(state, stay_ns);
    } else if (state->losses >= LOSSES_MAX) {
        text_format(state->reason, sizeof state->reason,
                    "a local step takes %.1f ms, and the fastest node alone needs %.1f ms",
                    last->step_ns / 1e6, context->now.alone_ns / 1e6);
        begin_return(state, fmax(stay_ns, STAY_SEGMENTS * last->steps * last->step_ns));
    }
}

const struct strategy strategy_auto = {.choose = choose, .observe = observe};
