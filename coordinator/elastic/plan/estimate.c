/* SPDX-License-Identifier: MIT */
#include <coordinator/elastic/plan/estimate.h>

#include <coordinator/elastic/plan/places.h>

#include <math.h>

/* These stand in until the first measurement.  Such a plan uses all members in any case. */
static const double assumed_sample_ns = 1e6, assumed_sample_ns_per_float = 0.2;
static const uint64_t assumed_rate_bytes_per_s = 125000000;

static void assume_mean_speed(const struct estimates *estimates, struct elastic_times *times)
{
    const uint32_t count = member_set_count(estimates->measured);

    times->sample_ns = times->leaf_ns = times->apply_ns = 0;
    if (count == 0) {
        const double model_ns = assumed_sample_ns_per_float * (double)estimates->job->count;

        times->sample_ns = (uint64_t)fmax(assumed_sample_ns, model_ns);
        return;
    }
    FOR_EACH_MEMBER (other, estimates->measured) {
        const struct elastic_times *measured = &estimates->input->members[other].times;

        times->sample_ns += measured->sample_ns;
        times->leaf_ns += measured->leaf_ns;
        times->apply_ns += measured->apply_ns;
    }
    times->sample_ns /= count;
    times->leaf_ns /= count;
    times->apply_ns /= count;
}

/* An old measurement still counts if it is the better one. */
static void assume_speed(const struct estimates *estimates, struct elastic_times *times)
{
    const struct elastic_times old = *times;
    const uint64_t cost = (uint64_t)estimates->job->micro_batch * ELASTIC_MEAN_COST;

    assume_mean_speed(estimates, times);
    if (old.sample_ns > 0 && elastic_cost_ns(&old, cost) < elastic_cost_ns(times, cost))
        *times = old;
}

/* A newcomer's slow link says nothing about the links of the members at work. */
static uint64_t assume_rate(const struct estimates *estimates, uint32_t member)
{
    const bool is_active = member_set_has(estimates->active, member);
    uint64_t slowest = UINT64_MAX;

    FOR_EACH_MEMBER (other, is_active ? estimates->active : estimates->present) {
        const struct plan_member *alike = &estimates->input->members[other];

        if (alike->obstacle == OBSTACLE_NONE && !alike->is_stale && alike->times.rate_bps > 0 &&
            alike->times.rate_bps < slowest)
            slowest = alike->times.rate_bps;
    }
    return slowest < UINT64_MAX ? slowest : assumed_rate_bytes_per_s;
}

/* A follower's time for a step is extrapolated from small tasks, so noise can halve it.  Its lead
 * over a working member therefore counts only as far as its last task has shown it. */
static void limit_extrapolation(const struct estimates *estimates, struct elastic_times *times)
{
    const uint64_t working = estimates->active & estimates->measured;
    const uint64_t step_cost = (uint64_t)estimates->job->batch * ELASTIC_MEAN_COST;

    if (working == 0 || times->task_cost == 0)
        return;
    const struct elastic_times *known = &estimates->input->members[member_set_first(working)].times;
    const double task_ratio =
        elastic_cost_ns(times, times->task_cost) / elastic_cost_ns(known, times->task_cost);
    const double proven_ratio = fmin(task_ratio, 1);

    if (elastic_cost_ns(times, step_cost) >= proven_ratio * elastic_cost_ns(known, step_cost))
        return;
    times->sample_ns = (uint64_t)(proven_ratio * (double)known->sample_ns) + 1;
    times->leaf_ns = (uint64_t)(proven_ratio * (double)known->leaf_ns);
}

/* With costs, a member's overlap is short if its recent shares were small.  So each is taken to
 * overlap for as large a part of its batch as any member does, within the limit of its share. */
static void share_longest_overlap(struct estimates *estimates)
{
    double longest_part = 0;

    FOR_EACH_MEMBER (member, estimates->measured & estimates->active)
        longest_part = fmax(longest_part, (double)estimates->times[member].overlap_ns /
                                              estimate_batch_ns(estimates, member));
    FOR_EACH_MEMBER (member, estimates->present) {
        const double overlap_ns = longest_part * estimate_batch_ns(estimates, member);

        estimates->times[member].overlap_ns = (uint64_t)fmin(overlap_ns, (double)INT64_MAX);
    }
}

/* Returns the lower median of what these members have measured, or 0 if none has.  Those at work
 * have the latest figures. */
static uint64_t measured_link_rate(const struct estimates *estimates, uint64_t members,
                                   enum layout_level level)
{
    const struct plan_member *all = estimates->input->members;
    uint64_t sources = 0, median = 0;

    FOR_EACH_MEMBER (member, members)
        if (all[member].times.link_bytes_per_s[level] > 0 && !all[member].is_stale)
            sources |= member_set_of(member);
    if ((sources & estimates->active) != 0)
        sources &= estimates->active;
    FOR_EACH_MEMBER (member, sources) {
        const uint64_t rate = all[member].times.link_bytes_per_s[level];
        uint32_t slower = 0;

        FOR_EACH_MEMBER (other, sources)
            slower += all[other].times.link_bytes_per_s[level] < rate;
        if (2 * slower < member_set_count(sources) && rate > median)
            median = rate;
    }
    return median;
}

static uint64_t highest_rate(const struct estimates *estimates, uint64_t members)
{
    uint64_t highest = 0;

    FOR_EACH_MEMBER (member, members)
        if (estimates->times[member].rate_bps > highest)
            highest = estimates->times[member].rate_bps;
    return highest;
}

/* A link that has not been measured is taken to be like those at its other end, and without any of
 * those to be no limit.  A zone of one host has the same link as that host. */
static void find_link_rates(struct estimates *estimates, uint32_t member)
{
    const struct plan_input *input = estimates->input;
    const uint64_t zone = places_neighbours(input, estimates->present, member, LAYOUT_ZONE);
    const uint64_t host = places_neighbours(input, zone, member, LAYOUT_HOST);
    const uint64_t own[LAYOUT_LEVELS] = {[LAYOUT_HOST] = host, [LAYOUT_ZONE] = zone};
    const uint64_t around[LAYOUT_LEVELS] = {
        [LAYOUT_HOST] = zone, [LAYOUT_ZONE] = estimates->present};
    uint64_t *rates = estimates->times[member].link_bytes_per_s;

    for (int i = 0; i < LAYOUT_LEVELS; i++) {
        const enum layout_level level = (enum layout_level)i;

        rates[level] = measured_link_rate(estimates, own[level], level);
        if (rates[level] == 0)
            rates[level] = measured_link_rate(estimates, around[level], level);
        if (rates[level] == 0)
            rates[level] = highest_rate(estimates, around[level]);
    }
    if (host != zone || zone == estimates->present)
        return;
    const bool has_only_host_rate = measured_link_rate(estimates, host, LAYOUT_HOST) > 0 &&
                                    measured_link_rate(estimates, zone, LAYOUT_ZONE) == 0;

    if (has_only_host_rate)
        rates[LAYOUT_ZONE] = rates[LAYOUT_HOST];
    else if (rates[LAYOUT_HOST] < rates[LAYOUT_ZONE])
        rates[LAYOUT_HOST] = rates[LAYOUT_ZONE];
}

/* Rank 0 probes rank 1 alone.  Across the link of a zone, that shows only that its neighbours'
 * probes have shared this link. */
static bool has_probed_shared_link(const struct estimates *estimates)
{
    const struct plan_input *input = estimates->input;
    const struct share *ranks = input->running.ranks;

    return estimates->has_shared_links && input->is_trial && input->running.size > 1 &&
           !plan_place_shares(input->members[ranks[0].member].place,
                              input->members[ranks[1].member].place, LAYOUT_ZONE);
}

/* A member that sends alone is N times as fast as among N on a shared medium, and no faster on a
 * switch.  The geometric mean divides the two cases. */
static void find_shared_medium(struct estimates *estimates)
{
    const struct plan *running = &estimates->input->running;
    double lone_rate = 0, own_rate = 0, total_rate = 0;

    FOR_EACH_MEMBER (member, estimates->present) {
        const struct elastic_times *times = &estimates->input->members[member].times;
        const double rate = plan_find(running, member) ? (double)times->rate_bps : 0;

        total_rate += rate;
        if ((double)times->lone_rate_bytes_per_s > lone_rate) {
            lone_rate = (double)times->lone_rate_bytes_per_s;
            own_rate = rate;
        }
    }
    const bool is_shared =
        running->size > 2
            ? lone_rate > sqrt(running->size) * fmax(own_rate, total_rate / running->size)
            : running->shares_medium;

    if (!is_shared || lone_rate == 0 || has_probed_shared_link(estimates))
        return;
    estimates->medium_bytes_per_s = fmax(lone_rate, total_rate);
    /* Each link would then be as fast as if only two members were sending. */
    FOR_EACH_MEMBER (member, plan_members(running))
        estimate_scale_rates(&estimates->times[member], fmax(running->size / 2.0, 1));
}

void estimates_init(struct estimates *estimates, const struct policy *policy,
                    const struct plan_input *input)
{
    *estimates =
        (struct estimates){.policy = policy, .input = input, .job = &input->job, .correction = 1};
    for (uint32_t idx = 0; idx < ELASTIC_MEMBERS_MAX; idx++) {
        const struct plan_member *member = &input->members[idx];

        if (!member->is_present)
            continue;
        estimates->present |= member_set_of(idx);
        if (member->role == ROLE_ACTIVE)
            estimates->active |= member_set_of(idx);
        if (member->times.sample_ns > 0 && !member->is_stale)
            estimates->measured |= member_set_of(idx);
    }
    FOR_EACH_MEMBER (member, estimates->present) {
        struct elastic_times *times = &estimates->times[member];

        *times = input->members[member].times;
        if (!member_set_has(estimates->measured, member))
            assume_speed(estimates, times);
        else if (input->members[member].role == ROLE_FOLLOWER)
            limit_extrapolation(estimates, times);
        if (times->rate_bps == 0 || input->members[member].is_stale)
            times->rate_bps = assume_rate(estimates, member);
    }
    estimates->has_shared_links = !places_are_flat(input, estimates->present);
    FOR_EACH_MEMBER (member, estimates->has_shared_links ? estimates->present : 0)
        find_link_rates(estimates, member);
    if (input->job.has_costs && input->job.batch > 0)
        share_longest_overlap(estimates);
    find_shared_medium(estimates);
}

struct estimates estimates_without_links(const struct estimates *estimates)
{
    struct estimates ideal = *estimates;

    ideal.correction = 1;
    ideal.overhead_ns = ideal.medium_bytes_per_s = 0;
    FOR_EACH_MEMBER (member, ideal.present) {
        ideal.times[member].rate_bps = UINT64_MAX;
        ideal.times[member].link_bytes_per_s[LAYOUT_HOST] = UINT64_MAX;
        ideal.times[member].link_bytes_per_s[LAYOUT_ZONE] = UINT64_MAX;
        ideal.times[member].rtt_ns = 0;
    }
    return ideal;
}

bool estimate_running_fits(const struct plan_input *input)
{
    const struct plan *running = &input->running;

    return running->size > 0 && running->batch == input->job.batch &&
           running->micro_batch == input->job.micro_batch &&
           running->has_costs == input->job.has_costs;
}

uint32_t estimate_running_exchanges(const struct plan_input *input)
{
    uint32_t fewest = input->running.size > 0 ? UINT32_MAX : 0;

    FOR_EACH_MEMBER (member, plan_members(&input->running))
        if (input->members[member].exchanges < fewest)
            fewest = input->members[member].exchanges;
    return fewest;
}

bool estimate_is_running_measured(const struct estimates *estimates)
{
    return estimates->job->batch > 0 && estimate_running_fits(estimates->input) &&
           estimate_running_exchanges(estimates->input) >= estimates->policy->measured_exchanges;
}

double estimate_update_len(const struct plan_job *job, enum codec_kind codec)
{
    const uint64_t encoded = codec_is_rotated(codec) ? job->parameters : job->count;

    return (double)(codec_len((struct codec){codec, 0}, encoded) +
                    (job->count - encoded) * sizeof(float));
}

double estimate_transfer_ns(const struct estimates *estimates, uint32_t member, double len)
{
    return 1e9 * len / (double)estimates->times[member].rate_bps;
}

double estimate_rate_among(const struct estimates *estimates, uint32_t member, uint64_t members)
{
    const struct plan_input *input = estimates->input;
    const struct elastic_times *times = &estimates->times[member];
    const double host_rate = (double)times->link_bytes_per_s[LAYOUT_HOST];

    if (!estimates->has_shared_links || (members & ~member_set_of(member)) == 0)
        return (double)times->rate_bps;
    if (places_neighbours(input, members, member, LAYOUT_ZONE) != members)
        return fmin(host_rate, (double)times->link_bytes_per_s[LAYOUT_ZONE]);
    if (places_neighbours(input, members, member, LAYOUT_HOST) != members)
        return host_rate;
    /* Its own rate may be that of a probe to a different host. */
    return fmax(host_rate, (double)highest_rate(estimates, members));
}

static uint64_t scale_rate(uint64_t bytes_per_s, double factor)
{
    return (uint64_t)fmax(fmin((double)bytes_per_s * factor, (double)INT64_MAX), 1);
}

void estimate_scale_rates(struct elastic_times *times, double factor)
{
    times->rate_bps = scale_rate(times->rate_bps, factor);
    for (int level = 0; level < LAYOUT_LEVELS; level++)
        times->link_bytes_per_s[level] = scale_rate(times->link_bytes_per_s[level], factor);
}

double estimate_exact_transfer_ns(const struct estimates *estimates, uint64_t members)
{
    return estimate_exact_transfer_among_ns(estimates, members, members);
}

double estimate_exact_transfer_among_ns(const struct estimates *estimates, uint64_t members,
                                        uint64_t peers)
{
    const double len = estimate_update_len(estimates->job, CODEC_F32);
    double longest_ns = 0;

    FOR_EACH_MEMBER (member, members)
        if (estimates->input->members[member].times.rate_bps > 0)
            longest_ns = fmax(longest_ns,
                              1e9 * len / estimate_rate_among(estimates, member, members | peers));
    if (estimates->medium_bytes_per_s > 0)
        longest_ns =
            fmax(longest_ns, 1e9 * member_set_count(members) * len / estimates->medium_bytes_per_s);
    return longest_ns;
}

double estimate_batch_ns(const struct estimates *estimates, uint32_t member)
{
    return elastic_compute_ns(&estimates->times[member], estimates->job->batch,
                              estimates->job->micro_batch);
}

/* A script that has begun a second pass probably has one for each epoch, and may not have stated
 * their number.  Such a run is expected to last as long again. */
double estimate_steps_left(const struct plan_job *job)
{
    if (job->steps_total == 0)
        return (double)INFINITY;
    const double known_steps = (double)job->steps_total - (double)job->steps;

    return fmax(known_steps, job->passes > 1 ? (double)job->steps : 0);
}
