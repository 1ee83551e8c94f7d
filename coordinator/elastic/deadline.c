/* SPDX-License-Identifier: MIT */
#include <coordinator/elastic/deadline.h>

#include <coordinator/elastic/backoff.h>
#include <coordinator/elastic/plan/cost.h>

#include <math.h>

enum { CHECK_INTERVAL_NS = 100000000 /* the coordinator's tick */ };
static const double report_every_ns = REPORT_INTERVAL_NS;

/* An event takes this long to end a view: the next report, the next check, and as long again for
 * the messages.  No shorter delay can be acted on. */
static const double reaction_ns = REPORT_INTERVAL_NS + 2 * CHECK_INTERVAL_NS;

/* The resolution of a difference of two round trips, since each acknowledgement may wait 5 ms. */
static const double uplink_noise_ns = 2 * 5e6;

/* One round travels while the next is computed. */
enum { ROUNDS_IN_FLIGHT = 2 };

/* `status` shows only longer delays than these. */
static const double shown_ns = 5e9, shown_steps = 3;

static uint64_t bit_of(uint32_t rank)
{
    return UINT64_C(1) << rank;
}

/* NULL: it has no fresh figures for this view. */
static struct group_member *ranked(const struct roles_config *config, uint64_t view, uint32_t rank)
{
    struct group_member *who = roles_ranked(config, rank);

    return group_member_is_present(who) && who->role == ROLE_ACTIVE && who->report.installed == view
               ? who
               : NULL;
}

static double samples_ns(const struct elastic_times *times, uint32_t samples, uint32_t micro_batch)
{
    return (samples > 0 ? elastic_compute_ns(times, samples, micro_batch) : 0) +
           (double)(times->apply_ns + times->overhead_ns);
}

static double step_ns_of(const struct roles_config *config, uint32_t rank, uint32_t samples)
{
    return samples_ns(&roles_ranked(config, rank)->report.times, samples,
                      config->running->micro_batch);
}

/* What the cost of its present micro-batch should take; 0 without costs.  A member that has not
 * been measured is taken to be like the slowest that has. */
static double expected_task_ns(const struct roles_config *config, uint32_t rank)
{
    const struct elastic_times *own = &roles_ranked(config, rank)->report.times, *like = own;

    if (!config->running->has_costs)
        return 0;
    for (uint32_t other = 0; own->sample_ns == 0 && other < config->running->size; other++)
        if (roles_ranked(config, other)->report.times.sample_ns > like->sample_ns)
            like = &roles_ranked(config, other)->report.times;
    return elastic_cost_ns(like, own->task_cost);
}

static double own_step_ns(const struct roles_config *config, uint32_t rank)
{
    if (config->running->has_costs && !config->running->is_local)
        return expected_task_ns(config, rank) + step_ns_of(config, rank, 0);
    return step_ns_of(config, rank,
                      config->running->ranks[rank].count *
                          (config->running->is_local ? 1 : config->running->micro_batch));
}

/* By how much its next report is overdue. */
static double silence_ns(const struct roles_config *config, const struct group_member *who)
{
    return fmax((double)(config->now_ns - who->reported_ns) - report_every_ns, 0);
}

/* ---------- the deadline ---------- */

/* What the members that are on time show. */
struct punctual {
    double idle_ns, busy_ns; /* the longest of those that wait */
    uint64_t position;       /* of the one that has waited longest */
    bool is_starting, has_own_data;
};

/* For how long it has waited for the active members. */
static double idle_ns_of(const struct roles_config *config, const struct group_member *who,
                         struct deadline_view view)
{
    const struct elastic_report *report = &who->report;
    const bool is_active = who->role == ROLE_ACTIVE;
    /* If several active members are all busy, they do what their script asks of any member. */
    const bool could_work = is_active
                                ? report->installed == view.number && !report->pace.lacks_state &&
                                      group_member_is_willing(who)
                                : config->running->size == 1 && roles_could_take_over(config, who);
    const uint64_t since_ns = who->role >= ROLE_DONOR ? view.installed_ns : view.halted_ns;

    if (since_ns == 0 || silence_ns(config, who) > reaction_ns || !could_work ||
        !report->pace.is_waiting || !report->wants_work)
        return 0;
    return fmin((double)report->pace.idle_ns, (double)(config->now_ns - since_ns));
}

static struct punctual find_punctual(const struct roles_config *config, struct deadline_view view)
{
    struct punctual out = {.has_own_data = roles_totals(config->table).has_own_data};

    for (const struct group_member *at = NULL; (at = table_next(config->table, at));) {
        const struct elastic_pace *pace = &at->report.pace;
        const double idle_ns = idle_ns_of(config, at, view);

        if (idle_ns == 0)
            continue;
        if (idle_ns > out.idle_ns) {
            out.idle_ns = idle_ns;
            out.position = at->report.history.position;
        }
        if (at->role == ROLE_ACTIVE && (double)pace->busy_ns > out.busy_ns)
            out.busy_ns = (double)pace->busy_ns;
        out.is_starting |= at->role == ROLE_ACTIVE && pace->is_starting;
    }
    return out;
}

/* A long sample would delay any member.  If no active one is left to compare with, all count. */
static uint64_t usual_excess_ns(const struct roles_config *config, uint64_t ranks)
{
    const struct plan *running = config->running;
    const bool has_others = (uint32_t)__builtin_popcountll(ranks) < running->size;
    uint64_t longest_ns = 0;

    for (const struct group_member *at = NULL; (at = table_next(config->table, at));) {
        const struct share *share = plan_find(running, table_index(config->table, at));
        const bool is_other = share && !(ranks & bit_of((uint32_t)(share - running->ranks)));

        if ((is_other || !has_others) && at->report.times.excess_ns > longest_ns)
            longest_ns = at->report.times.excess_ns;
    }
    return longest_ns;
}

/* For how long the others wait for the members with these ranks. */
static double deadline_ns(const struct roles_config *config, const struct punctual *punctual,
                          uint64_t ranks)
{
    const struct policy *policy = config->policy;
    const double again_ns = roles_step_ns_without(config, ranks);
    const double pause_ns = fmax(1e9 * policy->pause_s, policy->pause_steps * again_ns);

    if (isinf(again_ns)) /* no other member could take the step */
        return again_ns;
    const double left_ns = pause_ns - again_ns - punctual->busy_ns;
    double limit_ns = fmax(left_ns, punctual->busy_ns) - reaction_ns;

    limit_ns = fmax(limit_ns, policy->late_factor * (double)usual_excess_ns(config, ranks));
    /* A late member needs a snapshot, so a shorter delay is cheaper than its remedy. */
    limit_ns = fmax(limit_ns, roles_snapshot_ns(config));
    return fmax(limit_ns, punctual->is_starting ? 1e9 * policy->long_pause_s : reaction_ns);
}

/* ---------- members ---------- */

/* Members step at about the same rate.  But one may still be in a step with an earlier view's
 * share, and a part of the batch that is set by the member's own data does not follow its speed. */
static double usual_local_step_ns(const struct roles_config *config, const struct group_member *who)
{
    double shortest_ns = (double)INFINITY;

    if (who->report.totals.has_own_data)
        return samples_ns(&who->report.times, config->running->batch, config->running->micro_batch);
    for (uint32_t rank = 0; rank < config->running->size; rank++) {
        const double step_ns = who->report.exchanges < ROUNDS_IN_FLIGHT
                                   ? step_ns_of(config, rank, config->running->batch)
                                   : own_step_ns(config, rank);

        if (roles_ranked(config, rank)->report.times.sample_ns > 0 && step_ns < shortest_ns)
            shortest_ns = step_ns;
    }
    return isinf(shortest_ns) ? 0 : shortest_ns;
}

/* It has fallen silent, or had seemed to have caught up while updates were still on their way. */
static bool is_cut_off(const struct roles_config *config, const struct group_member *who)
{
    return silence_ns(config, who) > reaction_ns ||
           (who->was_follower && who->report.pace.lacks_state && who->report.pace.is_waiting);
}

/* Returns the measured time of an exchange in this view, or 0 before the first. */
static double measured_wait_ns(const struct roles_config *config)
{
    double wait_ns = 0;

    for (uint32_t rank = 0; rank < config->running->size; rank++)
        wait_ns = fmax(wait_ns, (double)roles_ranked(config, rank)->report.times.wait_ns);
    return wait_ns;
}

/* How much of the others' idle time is due to a member that has been away for so long.  In local
 * mode they may also wait through several such times, for the samples that it has leased. */
static double caused_ns(const struct roles_config *config, const struct punctual *punctual,
                        double away_ns)
{
    const struct plan *running = config->running;
    const double exchange_ns = fmax(running->exchange_ns, measured_wait_ns(config));
    const double usual_ns = ROUNDS_IN_FLIGHT * fmax(running->period_ns, exchange_ns);
    const bool has_leases = running->is_local && !punctual->has_own_data;

    return fmax(fmin(away_ns, punctual->idle_ns), has_leases ? punctual->idle_ns - usual_ns : 0);
}

/* For how long the others have waited for it, beyond what its task may take. */
static double delay_ns(const struct roles_config *config, const struct punctual *punctual,
                       uint32_t rank)
{
    const struct group_member *who = roles_ranked(config, rank);
    const struct elastic_pace *pace = &who->report.pace;
    const struct policy *policy = config->policy;
    const double long_pause_ns = 1e9 * policy->long_pause_s;
    double busy_ns = (double)pace->busy_ns;

    /* The rounds that were in flight when a follower got its share still have to reach it. */
    if (is_cut_off(config, who) && config->running->is_local &&
        silence_ns(config, who) <= reaction_ns)
        return punctual->idle_ns - ROUNDS_IN_FLIGHT * config->running->exchange_ns;
    /* On a link that is slow for all, any member's report may be a little overdue. */
    if (is_cut_off(config, who) && !config->running->is_local && !pace->lacks_state)
        return fmin(punctual->idle_ns, silence_ns(config, who) + reaction_ns);
    if (is_cut_off(config, who))
        return silence_ns(config, who) > reaction_ns && config->running->is_local
                   ? caused_ns(config, punctual, silence_ns(config, who) + report_every_ns)
                   : punctual->idle_ns;
    if (pace->is_waiting || who->report.history.position > punctual->position)
        return 0;
    /* The others may end the loop without a late member's own data, so its script gets longer.  One
     * that the run began with may just be slow, until it has been measured. */
    if (punctual->has_own_data &&
        (busy_ns <= long_pause_ns || (who->report.times.sample_ns == 0 && !who->has_followed)))
        return 0;
    if (pace->is_moving_state)
        busy_ns -= long_pause_ns + policy->doubt_factor * roles_snapshot_ns(config);
    if (config->running->has_costs &&
        busy_ns <= policy->late_factor * expected_task_ns(config, rank))
        return 0;
    if (config->running->is_local &&
        busy_ns <= fmax(policy->round_late_factor * usual_local_step_ns(config, who), reaction_ns))
        return 0;
    return caused_ns(config, punctual, busy_ns);
}

static bool check_members(struct deadlines *deadlines, const struct roles_config *config,
                          const struct punctual *punctual)
{
    const uint32_t misses = punctual->position == deadlines->position ? deadlines->misses : 0;
    uint64_t suspects = 0;
    bool is_missed = false;

    for (uint32_t rank = 0; rank < config->running->size; rank++)
        if (delay_ns(config, punctual, rank) > reaction_ns)
            suspects |= bit_of(rank);
    const double limit_ns = suspects != 0 ? deadline_ns(config, punctual, suspects) : 0;

    for (uint32_t rank = 0; rank < config->running->size; rank++) {
        struct group_member *who = roles_ranked(config, rank);
        const enum miss miss = is_cut_off(config, who) ? MISS_LINK : MISS_SCRIPT;
        /* A member that has never been measured may just be slow. */
        const bool may_blame_samples = miss == MISS_SCRIPT && who->report.times.sample_ns > 0;
        const double factor = may_blame_samples ? pow(config->policy->doubt_factor, misses) : 1;

        if (!(suspects & bit_of(rank)) || delay_ns(config, punctual, rank) <= factor * limit_ns)
            continue;
        backoff_on_miss(config, who, miss);
        is_missed = true;
        if (miss == MISS_SCRIPT && !config->running->is_local) {
            deadlines->position = punctual->position;
            deadlines->misses = misses + 1;
        }
    }
    return is_missed;
}

/* ---------- links ---------- */

struct slow_link {
    double sending_ns; /* 0: no single member is the cause */
    uint32_t rank;
};

/* Between the two ends of a single slow connection, their paths to the coordinator decide.  A delay
 * there is remembered for about as long as a deadline lasts. */
static void note_uplink_delays(const struct roles_config *config)
{
    const double kept_part = exp(-CHECK_INTERVAL_NS / (1e9 * config->policy->pause_s));

    for (struct group_member *at = NULL; (at = table_next(config->table, at));)
        at->uplink_delay_ns = fmax(kept_part * at->uplink_delay_ns,
                                   (double)at->report.pace.queue_ns + silence_ns(config, at));
}

/* A slow link from a member delays its reports.  A slow link towards it may not show there, because
 * it gets no acknowledgement to measure.  It is then the one that has received less. */
static bool is_likelier_cause(const struct group_member *who, const struct group_member *other)
{
    const uint64_t position = who->report.history.position;
    const uint64_t other_position = other->report.history.position;
    const double further_delay_ns = who->uplink_delay_ns - other->uplink_delay_ns;

    if (fabs(further_delay_ns) < uplink_noise_ns && position != other_position)
        return position < other_position;
    return further_delay_ns >= 0;
}

static struct slow_link find_slow_link(const struct roles_config *config, uint64_t view)
{
    const uint32_t size = config->running->size;
    uint64_t longest_ns = 0, common = UINT64_MAX;
    struct slow_link found = {.sending_ns = 0};

    for (uint32_t rank = 0; rank < size; rank++) {
        const struct group_member *who = ranked(config, view, rank);

        if (who && who->report.pace.sending_ns > longest_ns)
            longest_ns = who->report.pace.sending_ns;
    }
    for (uint32_t rank = 0; longest_ns > 0 && rank < size; rank++) {
        const struct group_member *who = ranked(config, view, rank);

        for (uint32_t peer = 0; who && 2 * who->report.pace.sending_ns >= longest_ns && peer < size;
             peer++)
            if (who->report.pace.slow_peers & bit_of(peer))
                common &= bit_of(rank) | bit_of(peer);
    }
    for (uint32_t rank = 0; common != UINT64_MAX && rank < size; rank++) {
        if ((common & bit_of(rank)) &&
            (found.sending_ns == 0 ||
             is_likelier_cause(roles_ranked(config, rank), roles_ranked(config, found.rank))))
            found = (struct slow_link){(double)longest_ns, rank};
    }
    return found;
}

/* An exchange that is no longer than this is a matter for the plan. */
static double usual_exchange_ns(const struct roles_config *config)
{
    const struct plan *running = config->running;
    const struct policy *policy = config->policy;
    const double wait_ns = measured_wait_ns(config);
    double overlap_ns = 0; /* for which members may send before they wait */
    bool has_rates = true;

    for (uint32_t rank = 0; rank < running->size; rank++) {
        const struct elastic_times *times = &roles_ranked(config, rank)->report.times;

        has_rates &= times->rate_bps > 0;
        if (running->overlaps && own_step_ns(config, rank) > overlap_ns)
            overlap_ns = own_step_ns(config, rank);
    }
    if (!running->is_local)
        return policy->late_factor *
               (wait_ns > 0 ? overlap_ns + wait_ns : roles_step_ns_without(config, 0));
    if (wait_ns == 0 && !has_rates)
        return policy->doubt_factor * policy->round_max_steps * roles_step_ns_without(config, 0);
    return fmax(policy->round_late_factor * fmax(wait_ns, running->exchange_ns),
                running->period_ns);
}

static bool is_unusual(const struct roles_config *config, struct slow_link link)
{
    return link.sending_ns > reaction_ns && link.sending_ns > usual_exchange_ns(config);
}

/* Either of two members can go on alone, so the home member stays unless it is clearly slower. */
static uint32_t rank_to_drop(const struct roles_config *config, uint32_t suspect)
{
    const double home_tolerance = 1 + config->policy->main_gain;
    const struct group_member *who = roles_ranked(config, suspect);

    if (config->running->size != 2 || !who->report.is_home || silence_ns(config, who) > reaction_ns)
        return suspect;
    const uint32_t other = 1 - suspect;
    const double home_ns = roles_step_ns_without(config, bit_of(other));

    return home_ns <= home_tolerance * roles_step_ns_without(config, bit_of(suspect)) ? other
                                                                                      : suspect;
}

/* A member that is dropped needs a snapshot.  On a link that needs compression that takes many
 * steps, in which the group has about half its speed. */
static double return_cost_ns(const struct roles_config *config, uint32_t rank)
{
    const struct group_member *who = roles_ranked(config, rank);
    const uint64_t rate_bps = who->report.times.rate_bps;

    if (!plan_compresses_gradients(config->running) || rate_bps == 0)
        return 0;
    return cost_state_transfer_ns(who->model.count, rate_bps) / 2;
}

static bool check_link(const struct roles_config *config, const struct punctual *punctual,
                       struct slow_link link)
{
    /* A wait that is far longer than the sending has a different cause, such as a long sample. */
    const double idle_ns = fmin(punctual->idle_ns, link.sending_ns + 1e9 * config->policy->pause_s);

    if (!is_unusual(config, link) || link.sending_ns <= return_cost_ns(config, link.rank) ||
        fmax(link.sending_ns, idle_ns) <= deadline_ns(config, punctual, bit_of(link.rank)))
        return false;
    backoff_on_miss(config, roles_ranked(config, rank_to_drop(config, link.rank)), MISS_LINK);
    return true;
}

/* ---------- stalls ---------- */

static bool are_all_waiting(const struct roles_config *config)
{
    for (uint32_t rank = 0; rank < config->running->size; rank++)
        if (!roles_ranked(config, rank)->report.pace.is_waiting)
            return false;
    return true;
}

static enum miss present_stall(const struct roles_config *config, uint32_t rank, double step_ns,
                               struct slow_link link)
{
    const struct elastic_report *report = &roles_ranked(config, rank)->report;

    if (!report->pace.is_waiting && !report->pace.is_moving_state && report->times.sample_ns > 0 &&
        (double)report->pace.busy_ns > config->policy->stall_factor * step_ns)
        return MISS_SCRIPT;
    /* The sending time is reported until the next exchange ends, also while members compute. */
    if (!are_all_waiting(config))
        return MISS_NONE;
    return link.rank == rank && is_unusual(config, link) ? MISS_LINK : MISS_NONE;
}

/* Reports are samples of what the members do, so each stands for the time until the next.  Returns
 * whether any is stalling. */
static bool count_stalls(const struct roles_config *config, struct slow_link link,
                         uint64_t elapsed_ns)
{
    bool is_any_stalling = false;
    double step_ns = 0;

    for (uint32_t rank = 0; rank < config->running->size; rank++)
        if (own_step_ns(config, rank) > step_ns)
            step_ns = own_step_ns(config, rank);
    for (uint32_t rank = 0; rank < config->running->size; rank++) {
        struct stalls *stalls = &roles_ranked(config, rank)->stalls;
        const enum miss cause = present_stall(config, rank, step_ns, link);

        if (cause != MISS_NONE) {
            stalls->total_ns += elapsed_ns;
            stalls->count += !stalls->is_ongoing;
            stalls->cause = cause;
        }
        stalls->is_ongoing = cause != MISS_NONE;
        is_any_stalling |= stalls->is_ongoing;
    }
    return is_any_stalling;
}

/* Only what it stalls more than any other member counts, since the rest would stay without it. */
static bool check_stalls(struct deadlines *deadlines, const struct roles_config *config)
{
    const struct plan *running = config->running;
    uint64_t second_ns = 0;
    uint32_t worst = 0;

    for (uint32_t rank = 1; rank < running->size; rank++)
        if (roles_ranked(config, rank)->stalls.total_ns >
            roles_ranked(config, worst)->stalls.total_ns)
            worst = rank;
    struct group_member *who = roles_ranked(config, worst);
    const double stalled_ns = (double)who->stalls.total_ns;
    const enum miss cause = who->stalls.cause;

    if (who->stalls.count < config->policy->stalls_min ||
        stalled_ns < 1e9 * config->policy->pause_s ||
        stalled_ns < deadline_ns(config, &(struct punctual){0}, bit_of(worst)))
        return false;
    for (uint32_t rank = 0; rank < running->size; rank++)
        if (rank != worst && roles_ranked(config, rank)->stalls.total_ns > second_ns)
            second_ns = roles_ranked(config, rank)->stalls.total_ns;
    const double cost =
        (stalled_ns - (double)second_ns) / (double)(config->now_ns - deadlines->counted_ns);
    const double gain =
        1 - roles_step_ns_without(config, 0) / roles_step_ns_without(config, bit_of(worst));

    for (uint32_t i = 0; i < ELASTIC_MEMBERS_MAX; i++)
        config->table->all[i].stalls = (struct stalls){.count = 0};
    if (cost <= fmax(gain, config->policy->lost_time_part))
        return false;
    /* These were several misses.  But the next main member would stall in the same way. */
    if (!who->is_first)
        who->backoff.forgotten_ns = UINT64_MAX;
    backoff_on_miss(config, who, cause);
    return true;
}

static bool has_stalls(const struct roles_config *config)
{
    for (uint32_t rank = 0; rank < config->running->size; rank++)
        if (roles_ranked(config, rank)->stalls.total_ns > 0)
            return true;
    return false;
}

enum deadline_verdict deadline_check(struct deadlines *deadlines, const struct roles_config *config,
                                     struct deadline_view view)
{
    const uint64_t since_ns =
        deadlines->checked_ns > view.installed_ns ? deadlines->checked_ns : view.installed_ns;
    const struct punctual punctual = find_punctual(config, view);

    note_uplink_delays(config);
    const struct slow_link link = find_slow_link(config, view.number);

    deadlines->checked_ns = config->now_ns;
    if (check_members(deadlines, config, &punctual) || check_link(config, &punctual, link))
        return DEADLINE_MISSED;
    if (config->running->is_local || config->running->size == 1)
        return DEADLINE_MET;
    if (!has_stalls(config))
        deadlines->counted_ns = since_ns;
    if (count_stalls(config, link, config->now_ns - since_ns))
        return DEADLINE_MET;
    return check_stalls(deadlines, config) ? DEADLINE_OFTEN_CLOSE : DEADLINE_MET;
}

/* ---------- for the status ---------- */

static void describe(struct group_member *who, enum member_lag lag, double lag_ns)
{
    who->member->plan.lag = lag;
    who->member->plan.lag_s = lag_ns / 1e9;
}

static void describe_lag(const struct roles_config *config, struct group_member *who)
{
    const struct elastic_pace *pace = &who->report.pace;
    const bool is_busy = !pace->is_waiting && (double)pace->busy_ns > shown_ns;

    if (is_busy && who->role != ROLE_ACTIVE)
        describe(who, LAG_BUSY, (double)pace->busy_ns);
    else if (who->role == ROLE_FOLLOWER || (who->role == ROLE_ACTIVE && pace->lacks_state))
        describe(who, who->role == ROLE_ACTIVE ? LAG_AWAITED_STATE : LAG_CATCHING_UP, 0);
    else if (who->role == ROLE_STANDBY && who->backoff.miss != MISS_GAIN &&
             who->backoff.until_ns > config->now_ns)
        describe(who, LAG_BACKING_OFF, (double)(who->backoff.until_ns - config->now_ns));
    else
        describe(who, LAG_NONE, 0);
    who->member->plan.has_own_data = who->report.totals.has_own_data;
}

void deadline_describe(const struct roles_config *config, uint64_t view)
{
    const struct slow_link link = find_slow_link(config, view);
    bool is_any_stepping = false;

    for (struct group_member *at = NULL; (at = table_next(config->table, at));) {
        describe_lag(config, at);
        is_any_stepping |= config->running->is_local && at->role == ROLE_ACTIVE &&
                           !at->report.pace.is_waiting &&
                           (double)at->report.pace.busy_ns < shown_ns;
    }
    for (uint32_t rank = 0; rank < config->running->size; rank++) {
        struct group_member *who = ranked(config, view, rank);
        const double busy_ns =
            who && !who->report.pace.is_waiting ? (double)who->report.pace.busy_ns : 0;

        if (who && busy_ns > fmax(shown_ns, shown_steps * own_step_ns(config, rank)))
            describe(who, is_any_stepping ? LAG_BUSY : LAG_AWAITED_SCRIPT, busy_ns);
        else if (who && link.rank == rank && link.sending_ns > shown_ns && is_unusual(config, link))
            describe(who, LAG_AWAITED_LINK, link.sending_ns);
    }
}
