/* SPDX-License-Identifier: MIT */
#include <coordinator/elastic/round_plan.h>

#include <cluster/util/text.h>
#include <coordinator/elastic/estimate.h>
#include <coordinator/elastic/local_shares.h>

#include <math.h>

static const double alone_period_ns = 2e9;
static const double codec_ns_per_float = 2;

/* A round lasts at least so many times each of these. */
static const double per_step = 4;
static const double per_followed_exchange = 4, per_follower_transfer = 2;

/* A round of H steps, whose merge takes the time of M steps, loses M / H of its time.  It also
 * loses about H / this of its samples' worth, so the best H is sqrt(M * this). */
static const double worthless_steps = 100;

static const double follower_stretch_max = 8; /* of the period, for one follower's slow link */

/* Long rounds cost more loss than four bits do (docs/design/merge-rule.md). */
static const double int4_from_steps = 6;
static const double int4_hysteresis = 1.5;

/* Floats.  The deltas of an only member are f32 while that costs little. */
enum { EXACT_ALONE_MAX = 1 << 22 };

static double merge_ns(const struct shares_problem *problem, const struct shares *rounds)
{
    double slowest_ns = 0;

    for (uint32_t rank = 0; rank < rounds->size; rank++)
        slowest_ns = fmax(slowest_ns, (double)rounds->ranks[rank].who->report.times.merge_ns);
    return slowest_ns + codec_ns_per_float * (double)problem->model->count;
}

static double round_trip_ns(const struct shares *rounds)
{
    double longest_ns = 0;

    for (uint32_t rank = 0; rank < rounds->size; rank++)
        longest_ns = fmax(longest_ns, (double)rounds->ranks[rank].who->report.times.rtt_ns);
    return longest_ns;
}

static bool is_measured(const struct shares_problem *problem, const struct shares *rounds)
{
    return problem->running.is_local && problem->running.size == rounds->size &&
           estimate_waits(problem).are_known;
}

/* A measured wait is scaled from the codec that it was measured with, except for its round trip. */
static double exchange_ns(const struct shares_problem *problem, const struct shares *rounds,
                          uint32_t codec)
{
    const double bytes = estimate_bytes(problem, codec, rounds->size);
    double slowest_ns = 0;

    if (is_measured(problem, rounds)) {
        const double wait_ns = estimate_waits(problem).longest_ns;
        const double latency_ns = fmin(round_trip_ns(rounds), wait_ns);
        const double measured_bytes = estimate_bytes(problem, problem->running.codec, rounds->size);

        return latency_ns + (wait_ns - latency_ns) * bytes / measured_bytes;
    }
    for (uint32_t rank = 0; rank < rounds->size; rank++)
        slowest_ns =
            fmax(slowest_ns, estimate_transfer_ns(problem, rounds->ranks[rank].who, bytes));
    return slowest_ns;
}

/* The time in which the members compute the longest round that the run's length allows. */
static double full_round_ns(const struct shares_problem *problem, const struct shares *rounds)
{
    const uint64_t steps_total = problem->totals.has_own_data ? 0 : problem->totals.steps_total;

    return (double)elastic_round_steps_max(steps_total) * local_shares_batch_ns(problem, rounds);
}

/* Fewer bits shorten neither a round trip nor a round that its period bounds.  The links' rates are
 * optimistic on a shared medium, so only a measured exchange leads back to int8. */
static bool needs_int4(const struct shares_problem *problem, const struct shares *rounds,
                       double step_ns)
{
    const double transfer_ns = exchange_ns(problem, rounds, CODEC_INT8) - round_trip_ns(rounds);
    const double limit_ns =
        fmin(fmax(int4_from_steps * step_ns, rounds->period_ns), full_round_ns(problem, rounds));

    if (problem->running.is_local && problem->running.codec == CODEC_INT4)
        return !is_measured(problem, rounds) || int4_hysteresis * transfer_ns > limit_ns;
    return transfer_ns > limit_ns;
}

static uint32_t choose_codec(const struct shares_problem *problem, const struct shares *rounds,
                             double step_ns)
{
    const struct elastic_model *model = problem->model;

    if (rounds->size == 1)
        return model->count <= EXACT_ALONE_MAX ? CODEC_F32 : estimate_log_codec(model);
    if (model->codec != STRATEGY_CODEC_AUTO)
        return model->codec;
    return needs_int4(problem, rounds, step_ns) ? CODEC_INT4 : CODEC_INT8;
}

/* Raises the period, but not beyond the most steps that a round may have. */
static void lengthen(struct shares *rounds, double period_ns, double step_ns)
{
    rounds->period_ns = fmax(rounds->period_ns, fmin(period_ns, STRATEGY_PERIOD_MAX * step_ns));
}

void round_plan_choose(const struct shares_problem *problem, struct shares *rounds)
{
    const double step_ns = local_shares_mean_step_ns(problem, rounds);
    const double cpu_ns = merge_ns(problem, rounds);

    rounds->is_local = true;
    rounds->period_ns = ROUND_PERIOD_MIN_NS;
    lengthen(rounds, fmax(per_step * step_ns, sqrt(worthless_steps * cpu_ns * step_ns)), step_ns);
    /* Equalizing works on the delta of a round, so its rounds stay short without a peer too. */
    if (rounds->size == 1 && problem->model->merge != MERGE_EQUALIZE)
        rounds->period_ns = fmax(rounds->period_ns, alone_period_ns);
    rounds->codec = choose_codec(problem, rounds, step_ns);
    rounds->exchange_ns = exchange_ns(problem, rounds, rounds->codec);
    rounds->round_steps =
        fmax(rounds->period_ns, rounds->exchange_ns) / local_shares_batch_ns(problem, rounds);
    if (rounds->size > 1)
        rounds->period_ns =
            fmin(rounds->period_ns, fmax(full_round_ns(problem, rounds), ROUND_PERIOD_MIN_NS));
    text_format(rounds->reason, sizeof rounds->reason,
                "a step computes for %.1f ms and an exchange %s %.1f ms (%.1f ms of CPU)",
                step_ns / 1e6, is_measured(problem, rounds) ? "takes" : "may take",
                rounds->exchange_ns / 1e6, cpu_ns / 1e6);
}

/* A follower receives each total.  So even those of a single member are compressed. */
void round_plan_leave_time(const struct shares_problem *problem, struct shares *rounds,
                           uint64_t follower_bps)
{
    const struct codec codec = {(enum codec_kind)estimate_log_codec(problem->model), 0};
    const double bytes = (double)codec_len(codec, problem->model->count);
    const double transfer_ns = follower_bps > 0 ? 1e9 * bytes / (double)follower_bps : 0;

    if (rounds->size == 1)
        rounds->codec = codec.kind;
    if (rounds->batch > 0 && rounds->size == 1)
        rounds->period_ns = fmax(rounds->period_ns, alone_period_ns);
    else if (rounds->batch > 0)
        lengthen(rounds, per_followed_exchange * rounds->exchange_ns,
                 local_shares_mean_step_ns(problem, rounds));
    rounds->period_ns = fmax(rounds->period_ns, fmin(per_follower_transfer * transfer_ns,
                                                     follower_stretch_max * rounds->period_ns));
}
