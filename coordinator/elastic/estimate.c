/* SPDX-License-Identifier: MIT */
#include <coordinator/elastic/estimate.h>

#include <math.h>

static const double assumed_sample_ns = 1e6, assumed_rate_bps = 125e6; /* before any measurement */
static const double assumed_sample_ns_per_float = 0.2;

enum { MEASURED_EXCHANGES = 3 }; /* of a view, before its waits count */

bool estimate_is_measured(const struct group_member *who)
{
    const uint64_t sample_ns = who->report.times.sample_ns;

    return sample_ns > 0 && sample_ns != who->stale_sample_ns;
}

/* A follower measures its rate on its donor's link.  If the group must compress its gradients, that
 * link is busy, so a rate of a third of the donor's is no sign of a slower link. */
static uint64_t rate_of(const struct shares_problem *problem, const struct group_member *who)
{
    const struct shares *running = &problem->running;
    const uint64_t own_bps = who->report.times.rate_bps;

    if (who->role != ROLE_FOLLOWER || running->size < 2 || running->gradient_codec == CODEC_F32)
        return own_bps;
    for (uint32_t rank = 0; rank < running->size; rank++) {
        const struct group_member *donor = running->ranks[rank].who;
        const uint64_t donor_bps = donor->report.times.rate_bps;

        if (donor->member->id == who->donor_id && own_bps < donor_bps && 3 * own_bps > donor_bps)
            return donor_bps;
    }
    return own_bps;
}

/* A follower's time for a step is extrapolated from two small tasks, so noise can halve it.  Unless
 * its last task was faster than the home member's would be, its step is taken to be as long. */
static void temper_rehearsal(const struct shares_problem *problem, struct elastic_times *times)
{
    const double clear_gain = 1.2, noise_max = 3;
    const uint64_t step_cost = (uint64_t)problem->totals.batch * ELASTIC_MEAN_COST;
    const double task_ns = elastic_cost_ns(times, times->task_cost);
    const double step_ns = elastic_cost_ns(times, step_cost);

    for (uint32_t rank = 0; times->task_cost < step_cost && rank < problem->running.size; rank++) {
        const struct elastic_report *home = &problem->running.ranks[rank].who->report;
        const double home_step_ns = elastic_cost_ns(&home->times, step_cost);
        const bool is_proven =
            clear_gain * task_ns < elastic_cost_ns(&home->times, times->task_cost);

        if (!home->is_home || is_proven || step_ns >= home_step_ns ||
            noise_max * step_ns < home_step_ns)
            continue;
        const double unit_ns = (home_step_ns - task_ns) / (double)(step_cost - times->task_cost);

        times->sample_ns = (uint64_t)(unit_ns * ELASTIC_MEAN_COST) + 1;
        times->leaf_ns = (uint64_t)fmax(task_ns - unit_ns * (double)times->task_cost, 0);
    }
}

struct elastic_times estimate_times(const struct shares_problem *problem,
                                    const struct group_member *who)
{
    struct elastic_times times = who->report.times;
    uint64_t measured = 0, sample_ns = 0, leaf_ns = 0, apply_ns = 0, slowest_bps = 0;

    times.rate_bps = rate_of(problem, who);
    if (who->role == ROLE_FOLLOWER && times.task_cost > 0)
        temper_rehearsal(problem, &times);
    if (estimate_is_measured(who) && times.rate_bps > 0)
        return times;
    for (uint32_t i = 0; i < problem->count; i++) {
        const struct elastic_times *other = &problem->candidates[i]->report.times;
        /* A newcomer's slow link says nothing about those of the members at work. */
        const bool is_alike =
            who->role != ROLE_ACTIVE || problem->candidates[i]->role == ROLE_ACTIVE;

        if (is_alike && other->rate_bps > 0 && (slowest_bps == 0 || other->rate_bps < slowest_bps))
            slowest_bps = other->rate_bps;
        if (!estimate_is_measured(problem->candidates[i]))
            continue;
        measured++;
        sample_ns += other->sample_ns;
        leaf_ns += other->leaf_ns;
        apply_ns += other->apply_ns;
    }
    if (!estimate_is_measured(who)) {
        const double assumed_ns =
            fmax(assumed_sample_ns, assumed_sample_ns_per_float * (double)problem->model->count);

        times.sample_ns = measured > 0 ? sample_ns / measured : (uint64_t)assumed_ns;
        times.leaf_ns = measured > 0 ? leaf_ns / measured : 0;
        times.apply_ns = measured > 0 ? apply_ns / measured : 0;
    }
    if (times.rate_bps == 0)
        times.rate_bps = slowest_bps > 0 ? slowest_bps : (uint64_t)assumed_rate_bps;
    return times;
}

struct measured_waits estimate_waits(const struct shares_problem *problem)
{
    struct measured_waits waits = {.are_known = true, .least_ns = (double)INFINITY};

    if (problem->running.size < 2)
        return (struct measured_waits){.are_known = false};
    for (uint32_t rank = 0; rank < problem->running.size; rank++) {
        const struct elastic_report *report = &problem->running.ranks[rank].who->report;
        const double wait_ns = (double)report->times.wait_ns;

        if (report->exchanges < MEASURED_EXCHANGES)
            return (struct measured_waits){.are_known = false};
        waits.least_ns = wait_ns < waits.least_ns ? wait_ns : waits.least_ns;
        waits.longest_ns = wait_ns > waits.longest_ns ? wait_ns : waits.longest_ns;
    }
    return waits;
}

uint32_t estimate_log_codec(const struct elastic_model *model)
{
    return model->codec == STRATEGY_CODEC_AUTO || model->codec == CODEC_INT4 ? CODEC_INT8
                                                                             : model->codec;
}

double estimate_gradient_len(const struct elastic_model *model, enum codec_kind codec)
{
    return (double)(codec_len((struct codec){codec, 0}, model->parameters) +
                    (model->count - model->parameters) * sizeof(float));
}

double estimate_bytes(const struct shares_problem *problem, uint32_t codec, uint32_t size)
{
    const size_t len = codec_len((struct codec){(enum codec_kind)codec, 0}, problem->model->count);

    return 2.0 * (size - 1) / size * (double)len;
}

double estimate_transfer_ns(const struct shares_problem *problem, const struct group_member *who,
                            double bytes)
{
    const struct elastic_times times = estimate_times(problem, who);

    return 1e9 * bytes / (double)times.rate_bps + (double)times.rtt_ns;
}
