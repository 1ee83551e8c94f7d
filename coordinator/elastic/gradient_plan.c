/* SPDX-License-Identifier: MIT */
#include <coordinator/elastic/gradient_plan.h>

#include <coordinator/elastic/estimate.h>
#include <coordinator/elastic/sync_shares.h>

/* On a faster link, the further passes over the gradient would cost about what they save. */
static const double fast_link_bps = 250e6;

/* The time that a float32 gradient must take on some link.  What is in use stays down to half. */
static const double overlap_from_ns = 20e6, compression_from_ns = 40e6;

/* How much longer than the shortest a step may be for more bits, and for the running codec. */
static const double tolerance = 1.03, running_tolerance = 1.06;

/* A group returns to more bits only if it could hide so many times their bytes. */
static const double return_margin = 1.5;

/* A short probe may show only this part of a link's rate.  Trying a member for a few compressed
 * steps costs little, whereas its return from standby would cost a transfer of the state. */
static const double probed_margin = 0.6;
static const double probed_gain = 1.25; /* that the member must then promise */

/* A follower catches up while the group goes on, so a total may take only this part of a step. */
static const double followed_part = 0.125;

enum {
    CODECS_COUNT = 3,
    /* Overlap costs a further copy of an exact gradient, or two if a share has several
       micro-batches. */
    EXACT_OVERLAP_FLOATS_MAX = 1 << 24,
    EXACT_OVERLAP_WITH_COSTS_FLOATS_MAX = 1 << 27,
    UNMEASURED_FLOATS_MAX = 1 << 20 /* that a follower gets exactly, whatever its link may be */
};

static const enum codec_kind by_falling_bits[CODECS_COUNT] = {CODEC_F32, CODEC_ROT8, CODEC_ROT4};

static bool is_slow(const struct elastic_model *model, double rate_bps, double limit_ns)
{
    return rate_bps > 0 && rate_bps < fast_link_bps &&
           1e9 * estimate_gradient_len(model, CODEC_F32) / rate_bps > limit_ns;
}

static bool has_slow_link(const struct shares_problem *problem, const struct shares *steps,
                          double limit_ns, bool is_in_use)
{
    for (uint32_t rank = 0; steps->size > 1 && rank < steps->size; rank++) {
        const double rate_bps = (double)steps->ranks[rank].who->report.times.rate_bps;

        if (is_slow(problem->model, is_in_use ? rate_bps / 2 : rate_bps, limit_ns))
            return true;
    }
    return false;
}

/* The planner may count on overlap, since a plan without a slow link has little to hide. */
static void plan_with(const struct shares_problem *problem, enum codec_kind codec, double margin,
                      struct shares *out)
{
    const struct elastic_model *model = problem->model;
    const bool is_in_use = problem->running.overlaps;
    const uint64_t exact_max =
        problem->totals.has_costs ? EXACT_OVERLAP_WITH_COSTS_FLOATS_MAX : EXACT_OVERLAP_FLOATS_MAX;

    out->gradient_codec = codec;
    out->overlaps = model->hands_in_early && (codec != CODEC_F32 || model->count <= exact_max);
    sync_shares_choose(problem, margin, out);
    if (!out->overlaps || has_slow_link(problem, out, overlap_from_ns, is_in_use))
        return;
    out->overlaps = false;
    sync_shares_choose(problem, margin, out);
}

/* `plan` is the best with its codec, and `least_ns` the step with the fewest bits. */
static bool is_short_enough(const struct shares_problem *problem, const struct shares *plan,
                            double least_ns)
{
    const struct shares *running = &problem->running;

    if (running->size < 2 || running->is_local || running->is_codec_for_follower ||
        codec_bits(plan->gradient_codec) < codec_bits(running->gradient_codec))
        return plan->step_ns <= tolerance * least_ns;
    if (plan->gradient_codec == running->gradient_codec)
        return plan->step_ns <= running_tolerance * least_ns;
    if (plan->size == running->size && !estimate_waits(problem).are_known)
        return false;
    struct shares cautious = *plan;

    plan_with(problem, plan->gradient_codec, return_margin, &cautious);
    return cautious.step_ns <= tolerance * least_ns;
}

static void choose_codec(const struct shares_problem *problem, struct shares *out)
{
    const struct elastic_model *model = problem->model;
    const bool is_in_use = problem->running.gradient_codec != CODEC_F32;
    struct shares fewest = *out;

    if (codec_is_rotated(model->codec)) {
        plan_with(problem, (enum codec_kind)model->codec, 1, out);
        return;
    }
    if (elastic_may_compress(model))
        plan_with(problem, by_falling_bits[CODECS_COUNT - 1], 1, &fewest);
    const bool compresses = elastic_may_compress(model) &&
                            has_slow_link(problem, &fewest, compression_from_ns, is_in_use);

    for (size_t i = 0; i + 1 < CODECS_COUNT; i++) {
        plan_with(problem, by_falling_bits[i], 1, out);
        if (!compresses || is_short_enough(problem, out, fewest.step_ns))
            return;
    }
    *out = fewest;
}

/* Whether the running members have only probed their links, as in a trial. */
static bool has_only_probes(const struct shares *running)
{
    for (uint32_t rank = 0; rank < running->size; rank++)
        if (running->ranks[rank].who->report.work.exchanges > 0)
            return false;
    return running->size > 1;
}

void gradient_plan_choose(const struct shares_problem *problem, struct shares *out)
{
    choose_codec(problem, out);
    if (!elastic_may_compress(problem->model) || problem->model->codec != STRATEGY_CODEC_AUTO ||
        out->size >= problem->running.size || !has_only_probes(&problem->running))
        return;
    struct shares hopeful = *out;

    plan_with(problem, by_falling_bits[CODECS_COUNT - 1], probed_margin, &hopeful);
    if (hopeful.size > out->size && probed_gain * hopeful.step_ns < out->step_ns &&
        has_slow_link(problem, &hopeful, compression_from_ns, false))
        *out = hopeful;
}

/* Until its probe has ended, only a pass with costs is compressed, since that promises no bits. */
static enum codec_kind codec_for_follower(const struct shares_problem *problem, double step_ns,
                                          double rate_bps)
{
    const struct elastic_model *model = problem->model;
    size_t idx = 0;

    if (rate_bps == 0 && problem->totals.has_costs && model->count > UNMEASURED_FLOATS_MAX)
        return CODEC_ROT8;
    if (!is_slow(model, rate_bps, compression_from_ns))
        return CODEC_F32;
    while (idx + 1 < CODECS_COUNT &&
           1e9 * estimate_gradient_len(model, by_falling_bits[idx]) / rate_bps >
               followed_part * step_ns)
        idx++;
    return by_falling_bits[idx];
}

void gradient_plan_serve_follower(const struct shares_problem *problem, struct shares *steps,
                                  uint64_t follower_bps)
{
    if (!elastic_may_compress(problem->model) || problem->model->codec != STRATEGY_CODEC_AUTO)
        return;
    const enum codec_kind codec = codec_for_follower(problem, steps->step_ns, (double)follower_bps);

    if (codec_bits(codec) >= codec_bits(steps->gradient_codec))
        return;
    steps->gradient_codec = codec;
    steps->is_codec_for_follower = true;
    if (steps->schedule != ROUTE_DIRECT)
        steps->schedule = ROUTE_MESH;
}
