/* SPDX-License-Identifier: MIT */
#include <coordinator/elastic/shares.h>

#include <cluster/util/text.h>

#include <math.h>

static const double assumed_sample_ns = 1e6, assumed_rate_bps = 125e6; /* before any measurement */
static const double assumed_sample_ns_per_float = 0.2;
static const double period_min_ns = 1e8, alone_period_ns = 2e9;
static const double codec_ns_per_float = 2;
static const double long_exchange_ns = 1e8;

/* What synchronous steps may cost for a return to them.  Leaving them needs a gain of a quarter. */
static const double affordable = 0.1;

enum {
    MEASURED_EXCHANGES = 3,
    EXACT_ALONE_MAX =
        1 << 22, /* floats; the deltas of an only member are f32 while that costs little */
    RETURN_STEPS_MIN = 32, /* left in the pass, since a return costs a snapshot for each member */
    ROUND_STEPS_MAX = 64   /* a member whose link needs longer rounds costs more than it adds */
};

static bool is_measured(const struct group_member *who)
{
    const uint64_t sample_ns = who->report.times.sample_ns;

    return sample_ns > 0 && sample_ns != who->stale_sample_ns;
}

/* A member that has not been measured is tried as if it were like the others. */
static struct elastic_times times_of(const struct shares_problem *problem,
                                     const struct group_member *who)
{
    struct elastic_times times = who->report.times;
    uint64_t measured = 0, sample_ns = 0, apply_ns = 0, slowest_bps = 0;

    for (uint32_t i = 0; i < problem->count; i++) {
        const struct elastic_times *other = &problem->candidates[i]->report.times;

        if (other->rate_bps > 0 && (slowest_bps == 0 || other->rate_bps < slowest_bps))
            slowest_bps = other->rate_bps;
        if (!is_measured(problem->candidates[i]))
            continue;
        measured++;
        sample_ns += other->sample_ns;
        apply_ns += other->apply_ns;
    }
    if (!is_measured(who)) {
        const double assumed_ns =
            fmax(assumed_sample_ns, assumed_sample_ns_per_float * (double)problem->model->count);

        times.sample_ns = measured > 0 ? sample_ns / measured : (uint64_t)assumed_ns;
        times.apply_ns = measured > 0 ? apply_ns / measured : 0;
    }
    if (times.rate_bps == 0)
        times.rate_bps = slowest_bps > 0 ? slowest_bps : (uint64_t)assumed_rate_bps;
    return times;
}

/* The mean wait of the member that waits least, which is for the network alone.  0: not known. */
static double running_wait_ns(const struct shares_problem *problem)
{
    double wait_ns = (double)INFINITY;

    for (uint32_t rank = 0; rank < problem->running.size; rank++) {
        const struct elastic_report *report = &problem->running.ranks[rank].who->report;

        if (report->exchanges < MEASURED_EXCHANGES)
            return 0;
        if ((double)report->times.wait_ns < wait_ns)
            wait_ns = (double)report->times.wait_ns;
    }
    return problem->running.size > 1 ? wait_ns : 0;
}

/* ---------- synchronous steps ---------- */

static struct planner_node planner_node(const struct shares_problem *problem,
                                        const struct group_member *who, uint32_t id)
{
    const struct elastic_times times = times_of(problem, who);

    return (struct planner_node){.id = id,
                                 .threads = 1,
                                 .leaf_ns = (double)times.sample_ns * problem->totals.micro_batch,
                                 .apply_ns = (double)(times.apply_ns + times.overhead_ns),
                                 .rtt_ns = (double)times.rtt_ns,
                                 .rate_bps = (double)times.rate_bps};
}

static bool runs_steps(const struct shares_problem *problem)
{
    const struct shares *running = &problem->running;

    return running->size > 0 && !running->is_local && running->batch == problem->totals.batch &&
           running->micro_batch == problem->totals.micro_batch;
}

/* Also estimates the running plan, if there is one. */
static struct planner_problem planner_problem(const struct shares_problem *problem,
                                              struct step_plan *running)
{
    const double wait_ns = running_wait_ns(problem);
    struct planner_problem out = {
        .leaves = elastic_leaves(problem->totals.batch, problem->totals.micro_batch),
        .vector_bytes = (double)problem->model->count * sizeof(float),
        .use_all_nodes = true,
        .schedule = ROUTE_SCHEDULES,
        .correction = 1};

    for (uint32_t i = 0; i < problem->count; i++)
        out.use_all_nodes &= !is_measured(problem->candidates[i]);
    out.use_all_nodes |= problem->use_all;
    if (!runs_steps(problem))
        return out;
    running->size = problem->running.size;
    running->schedule = problem->running.schedule;
    for (uint32_t rank = 0; rank < running->size; rank++) {
        running->ranks[rank] = planner_node(problem, problem->running.ranks[rank].who, rank);
        running->ranks[rank].leaves = problem->running.ranks[rank].count;
    }
    planner_estimate(&out, running);
    if (wait_ns > 0)
        out.correction = fmax(wait_ns / running->exchange_ns, 0.25);
    planner_estimate(&out, running);
    return out;
}

static void share_leaves(const struct shares_problem *problem, struct shares *out)
{
    struct planner_node nodes[ELASTIC_MEMBERS_MAX];
    struct step_plan plan;
    const struct planner_problem steps = planner_problem(problem, &plan);

    for (uint32_t i = 0; i < problem->count; i++)
        nodes[i] = planner_node(problem, problem->candidates[i], i);
    planner_choose(&steps, nodes, problem->count, &plan);
    out->size = plan.size;
    out->schedule = plan.schedule;
    out->step_ns = plan.step_ns;
    for (uint32_t rank = 0; rank < plan.size; rank++)
        out->ranks[rank] =
            (struct share){problem->candidates[plan.ranks[rank].id], plan.ranks[rank].leaves};
}

/* ---------- local steps ---------- */

static double step_of(const struct shares_problem *problem, const struct share *share)
{
    const struct elastic_times times = times_of(problem, share->who);

    return (double)times.sample_ns * share->count + (double)times.apply_ns;
}

/* The time in which the members together use one batch. */
static double batch_ns(const struct shares_problem *problem, const struct shares *shares)
{
    double samples_per_ns = 0;

    for (uint32_t rank = 0; rank < shares->size; rank++)
        samples_per_ns += shares->ranks[rank].count / step_of(problem, &shares->ranks[rank]);
    return shares->batch / samples_per_ns;
}

static double round_bytes(const struct shares_problem *problem, uint32_t codec, uint32_t size)
{
    const size_t len = codec_len((struct codec){(enum codec_kind)codec, 0}, problem->model->count);

    return 2.0 * (size - 1) / size * (double)len;
}

uint32_t shares_codec(const struct elastic_model *model)
{
    return model->codec == STRATEGY_CODEC_AUTO ? CODEC_INT8 : model->codec;
}

static double transfer_ns(const struct shares_problem *problem, const struct group_member *who,
                          double bytes)
{
    const struct elastic_times times = times_of(problem, who);

    return 1e9 * bytes / (double)times.rate_bps + (double)times.rtt_ns;
}

static double total_speed(const struct shares_problem *problem)
{
    double speed = 0;

    for (uint32_t i = 0; i < problem->count; i++)
        speed += 1 / (double)times_of(problem, problem->candidates[i]).sample_ns;
    return speed;
}

static bool is_too_far(const struct shares_problem *problem, const struct group_member *who)
{
    const double bytes = round_bytes(problem, shares_codec(problem->model), problem->count);

    return is_measured(who) && who->report.times.rate_bps > 0 &&
           transfer_ns(problem, who, bytes) >
               fmax(ROUND_STEPS_MAX * problem->totals.batch / total_speed(problem),
                    alone_period_ns);
}

/* Every member takes steps at the same rate, on a part of the batch that suits its speed.  Batch
 * norm needs two samples. */
static void share_samples(const struct shares_problem *problem, struct shares *out)
{
    const double batch = problem->totals.batch;
    double speed = 0;
    const struct group_member *fastest = problem->candidates[0];

    for (uint32_t i = 1; i < problem->count; i++)
        if (times_of(problem, problem->candidates[i]).sample_ns <
            times_of(problem, fastest).sample_ns)
            fastest = problem->candidates[i];
    out->size = 0;
    for (uint32_t i = 0; i < problem->count; i++) {
        struct group_member *who = problem->candidates[i];
        const bool is_negligible =
            times_of(problem, who).sample_ns > 32 * times_of(problem, fastest).sample_ns;

        if (problem->use_all || who == fastest || (!is_negligible && !is_too_far(problem, who))) {
            out->ranks[out->size++].who = who;
            speed += 1 / (double)times_of(problem, who).sample_ns;
        }
    }
    for (struct share *at = out->ranks; at < out->ranks + out->size; at++) {
        const double count = round(batch / (double)times_of(problem, at->who).sample_ns / speed);

        at->count = (uint32_t)fmin(fmax(count, 2), batch);
    }
    out->schedule = out->size > 2 ? ROUTE_MESH : ROUTE_DIRECT;
    out->step_ns = batch_ns(problem, out);
}

/* ---------- the mode ---------- */

/* Without a measurement of these rounds, their exchange is estimated from the links. */
static struct observation observe_rounds(const struct shares_problem *problem,
                                         const struct shares *rounds)
{
    const struct shares *running = &problem->running;
    const bool is_same = running->is_local && running->size == rounds->size;
    const double bytes = round_bytes(problem, shares_codec(problem->model), rounds->size);
    struct observation seen = {.mode = {.exchange = EXCHANGE_DELTAS,
                                        .codec = (uint8_t)shares_codec(problem->model),
                                        .period = is_same ? running->mode.period : 0},
                               .steps = 1,
                               .nodes = rounds->size,
                               .wait_ns = is_same ? running_wait_ns(problem) : 0};
    const bool has_wait = seen.wait_ns > 0;

    for (uint32_t rank = 0; rank < rounds->size; rank++) {
        const struct group_member *who = rounds->ranks[rank].who;
        const double cpu_ns =
            (double)who->report.times.merge_ns + codec_ns_per_float * (double)problem->model->count;
        const double link_ns = has_wait ? 0 : transfer_ns(problem, who, bytes);

        seen.codec_ns = cpu_ns > seen.codec_ns ? cpu_ns : seen.codec_ns;
        seen.wait_ns = link_ns > seen.wait_ns ? link_ns : seen.wait_ns;
    }
    return seen;
}

static struct strategy_context strategy_context(const struct shares_problem *problem,
                                                const struct shares *rounds)
{
    const struct elastic_totals *totals = &problem->totals;
    struct strategy_context context = {
        .settings = {.kind = STRATEGY_AUTO,
                     .codec = shares_codec(problem->model),
                     .keeps_inner = true,
                     .overlap = true},
        /* Rounds go on across epochs. */
        .schedule = {.samples = (uint64_t)STRATEGY_PERIOD_MAX * totals->batch,
                     .batch = totals->batch,
                     .leaf = totals->micro_batch,
                     .epochs = 1},
        .parameters = problem->model->count,
        .now = {.nodes = rounds->size,
                .workers = rounds->size,
                .alone_ns = (double)INFINITY,
                .shared_ns = rounds->step_ns}};

    for (uint32_t rank = 0; rank < rounds->size; rank++) {
        const struct share alone = {rounds->ranks[rank].who, totals->batch};
        const double rtt_ns = (double)alone.who->report.times.rtt_ns;

        if (step_of(problem, &alone) < context.now.alone_ns)
            context.now.alone_ns = step_of(problem, &alone);
        context.now.rtt_ns = rtt_ns > context.now.rtt_ns ? rtt_ns : context.now.rtt_ns;
    }
    return context;
}

static void choose_period(const struct shares_problem *problem, struct shares *rounds)
{
    struct strategy_context context = strategy_context(problem, rounds);
    struct decision decision = {.steps_max = 0};

    context.last = observe_rounds(problem, rounds);
    strategy_local.choose(&context, &decision);
    rounds->is_local = true;
    rounds->mode = decision.mode;
    rounds->period_ns = fmax(decision.mode.period * rounds->step_ns, period_min_ns);
    if (rounds->size == 1) {
        const bool is_small = problem->model->count <= EXACT_ALONE_MAX;

        rounds->mode =
            (struct mode){.exchange = EXCHANGE_DELTAS,
                          .codec = (uint8_t)(is_small ? CODEC_F32 : shares_codec(problem->model))};
        rounds->period_ns = fmax(rounds->period_ns, alone_period_ns);
    }
    text_format(rounds->reason, sizeof rounds->reason, "%s", decision.reason);
}

/* The best synchronous plan may leave members out, so its loss against `rounds` counts as waiting.
 */
static bool rounds_pay(const struct shares_problem *problem, const struct shares *steps,
                       const struct shares *rounds)
{
    struct strategy_context context = strategy_context(problem, rounds);
    struct decision decision = {.steps_max = 0};
    bool is_known =
        problem->running.size == 1 || running_wait_ns(problem) > 0 || steps->is_exchange_long;

    context.last = (struct observation){.steps = 1,
                                        .nodes = rounds->size,
                                        .step_ns = steps->step_ns,
                                        .wait_ns = fmax(steps->step_ns - rounds->step_ns, 0)};
    strategy_auto.choose(&context, &decision);
    is_known &= problem->running.size > 0 && is_measured(problem->running.ranks[0].who);
    return is_known && rounds->size > 1 && decision.mode.exchange == EXCHANGE_DELTAS;
}

/* A gradient's floats take at most four times as long as the deltas that have been measured.  The
 * longest wait counts, since the member that starts last may find all data there already. */
static bool has_recovered(const struct shares_problem *problem, const struct shares *steps,
                          const struct shares *rounds)
{
    const struct elastic_totals *totals = &problem->totals;
    double wait_ns = 0;

    for (uint32_t rank = 0; rank < problem->running.size; rank++) {
        const struct elastic_report *report = &problem->running.ranks[rank].who->report;

        if (report->exchanges < MEASURED_EXCHANGES)
            return false;
        wait_ns = fmax(wait_ns, (double)report->times.wait_ns);
    }
    return problem->running.is_local && problem->running.size == rounds->size && rounds->size > 1 &&
           totals->steps + RETURN_STEPS_MIN <= totals->steps_total &&
           sizeof(float) * wait_ns < affordable * rounds->step_ns &&
           steps->step_ns < (1 + affordable) * rounds->step_ns;
}

static bool is_exchange_long(const struct shares_problem *problem)
{
    const double bytes = round_bytes(problem, CODEC_F32, problem->count);

    for (uint32_t i = 0; i < problem->count; i++)
        if (problem->candidates[i]->report.times.rate_bps > 0 &&
            transfer_ns(problem, problem->candidates[i], bytes) > long_exchange_ns)
            return true;
    return false;
}

void shares_choose(const struct shares_problem *problem, struct shares *out)
{
    const enum elastic_mode mode = problem->model->mode;
    const bool is_local = mode == ELASTIC_LOCAL || problem->must_be_local;

    assert(problem->count > 0);
    *out = (struct shares){.batch = problem->totals.batch,
                           .micro_batch = problem->totals.micro_batch,
                           .is_local = is_local,
                           .is_exchange_long = is_exchange_long(problem),
                           .period_ns = period_min_ns};
    if (out->batch == 0) {
        for (; out->size < problem->count; out->size++)
            out->ranks[out->size].who = problem->candidates[out->size];
        return;
    }
    struct shares rounds = *out;

    share_samples(problem, &rounds);
    choose_period(problem, &rounds);
    if (mode != ELASTIC_LOCAL)
        share_leaves(problem, out);
    rounds.ends_rounds = mode == ELASTIC_AUTO && is_local && problem->may_end_rounds &&
                         has_recovered(problem, out, &rounds);
    if (is_local || (mode == ELASTIC_AUTO && rounds_pay(problem, out, &rounds)))
        *out = rounds;
    assert(out->size >= 1 && out->size <= problem->count);
}

double shares_running_ns(const struct shares_problem *problem)
{
    struct step_plan plan = {.step_ns = (double)INFINITY};
    double slowest_ns = 0;

    if (!problem->running.is_local) {
        planner_problem(problem, &plan);
        return plan.step_ns;
    }
    /* Nobody waits, but a member with too large a share takes fewer steps than the others. */
    for (uint32_t rank = 0; rank < problem->running.size; rank++)
        if (step_of(problem, &problem->running.ranks[rank]) > slowest_ns)
            slowest_ns = step_of(problem, &problem->running.ranks[rank]);
    return slowest_ns;
}

const struct share *shares_find(const struct shares *shares, const struct group_member *who)
{
    for (uint32_t rank = 0; rank < shares->size; rank++)
        if (shares->ranks[rank].who == who)
            return &shares->ranks[rank];
    return NULL;
}

void shares_explain(const struct shares_problem *problem, const struct shares *shares,
                    const struct group_member *who, struct member_plan *plan,
                    char why[BODY_TEXT_MAX])
{
    const struct elastic_times times = times_of(problem, who);
    const double leaf_ms = (double)times.sample_ns * shares->micro_batch / 1e6;
    const double step_ms = shares->step_ns / 1e6;

    if (!shares->is_local && shares->batch > 0 &&
        shares->size == elastic_leaves(shares->batch, shares->micro_batch)) {
        plan->standby = STANDBY_SURPLUS;
        text_format(
            why, BODY_TEXT_MAX,
            "every micro-batch of a step already has a member; to use it, lower micro_batch "
            "or raise batch");
    } else if (shares->is_local ? !is_too_far(problem, who) : leaf_ms >= step_ms) {
        plan->standby = STANDBY_SLOW;
        text_format(
            why, BODY_TEXT_MAX,
            "it needs %.3g ms for one micro-batch and the others finish a step in %.3g ms%s",
            leaf_ms, step_ms,
            problem->model->mode == ELASTIC_SYNC ? "; to use it, lower micro_batch or use mode auto"
                                                 : "");
    } else {
        plan->standby = STANDBY_NETWORK;
        text_format(
            why, BODY_TEXT_MAX,
            "exchanging %.0f kB with it at %.3g Mbit/s costs more than it saves of a step of "
            "%.3g ms; raise batch%s or use a faster link",
            ceil((double)problem->model->count * sizeof(float) / 1e3),
            8e-6 * (double)times.rate_bps, step_ms,
            problem->model->mode == ELASTIC_SYNC ? ", use mode auto" : "");
    }
}
