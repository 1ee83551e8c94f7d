/* SPDX-License-Identifier: MIT */
#include <coordinator/elastic/backoff.h>

#include <coordinator/elastic/plan/cost.h>

#include <math.h>

/* About 30 years.  Sums of a few such waits still fit the clock, whatever the policy. */
static const double never_ns = 1e18;

/* A wait doubles with each repeat.  For a small model with short steps it begins at `shortest_s`,
 * and ends at `wait_max_s`.  One that must begin at a longer `needed_ns` grows in proportion. */
static uint64_t wait_ns(const struct policy *policy, double shortest_s, double needed_ns,
                        uint32_t repeats)
{
    const double growth_max = fmax(policy->wait_max_s / shortest_s, 1);
    const double first_ns = fmax(1e9 * shortest_s, needed_ns);

    return (uint64_t)fmin(first_ns * fmin(exp2(repeats), growth_max), never_ns);
}

static uint64_t wait_after_miss_ns(const struct roles_config *config, uint32_t repeats)
{
    const struct policy *policy = config->policy;
    /* With a large model the group waits for as long as a snapshot takes, and later writes one. */
    const double miss_ns =
        fmax(policy->pause_steps * roles_step_ns_without(config, 0), 2 * roles_snapshot_ns(config));

    return wait_ns(policy, policy->pause_s / policy->lost_time_part,
                   miss_ns / policy->lost_time_part, repeats);
}

uint64_t backoff_retry_ns(const struct policy *policy, const struct group_member *who)
{
    const double snapshots_ns = policy->retry_snapshots * cost_snapshot_ns(who->model.count);

    /* A member that was slow in its first few steps may just have been compiling. */
    if (who->retries == 0 && who->role == ROLE_ACTIVE &&
        who->member->plan.standby == STANDBY_SLOW &&
        (double)who->report.work.exchanges <= policy->lasting_steps)
        return wait_ns(policy, policy->long_pause_s,
                       cost_snapshot_ns(who->model.count) / policy->lost_time_part, 0);
    return wait_ns(policy, policy->retry_s, snapshots_ns, who->retries);
}

/* A follower that was merely too slow has held up no step, so long steps do not delay its retry. */
static uint64_t wait_after_repeat_ns(const struct roles_config *config,
                                     const struct group_member *who, enum miss miss)
{
    const uint64_t full_ns = wait_after_miss_ns(config, who->backoff.repeats);
    const uint64_t retry_ns = backoff_retry_ns(config->policy, who);
    const bool has_only_rehearsed = miss == MISS_GAIN && who->role == ROLE_FOLLOWER;

    return has_only_rehearsed && retry_ns < full_ns ? retry_ns : full_ns;
}

void backoff_on_miss(const struct roles_config *config, struct group_member *who, enum miss miss)
{
    const uint64_t first_ns = wait_after_miss_ns(config, 0);
    const bool is_main = miss == MISS_SCRIPT && who->is_first;
    struct backoff *backoff = &who->backoff;

    assert(miss != MISS_NONE);
    if (backoff->miss != MISS_NONE)
        return;
    /* If one main member after another is late, as for an evaluation, the script is the cause. */
    for (struct group_member *at = NULL; (at = table_next(config->table, at));)
        if (is_main && at != who && at->backoff.was_main)
            at->backoff.forgotten_ns = at->backoff.probation_ns = 0;
    const bool is_excused = miss == MISS_SCRIPT && (roles_totals(config->table).has_own_data ||
                                                    main_role_is_bound_to(who));
    const bool is_repeat = config->now_ns < backoff->forgotten_ns && !is_excused;

    backoff->until_ns = config->now_ns + (is_repeat ? wait_after_repeat_ns(config, who, miss) : 0);
    backoff->repeats = is_repeat ? backoff->repeats + 1 : 0;
    backoff->forgotten_ns = backoff->until_ns + first_ns;
    backoff->probation_ns = first_ns;
    backoff->was_main = is_main;
    backoff->miss = miss;
    if (!is_repeat && !group_member_is_late(who))
        backoff->miss = MISS_NONE;
}

void backoff_on_return(struct group_member *who, uint64_t now_ns)
{
    struct backoff *backoff = &who->backoff;

    if (backoff->probation_ns > 0)
        backoff->forgotten_ns = now_ns + backoff->probation_ns;
    backoff->probation_ns = 0;
    backoff->miss = MISS_NONE;
}

void backoff_on_loss(struct group_table *table)
{
    for (struct group_member *at = NULL; (at = table_next(table, at));)
        if (at->backoff.miss == MISS_GAIN)
            at->backoff.until_ns = 0;
}

/* A late member may have finished the exchange that the others abandoned.  They must not wait for
 * that history, so it stays late until they have passed it. */
static bool has_waited(const struct roles_config *config, const struct group_member *who)
{
    return config->now_ns >= who->backoff.until_ns &&
           !history_is_longer(who->report.history, config->leader->report.history);
}

bool backoff_advance(const struct roles_config *config)
{
    bool is_any_willing = false, has_ended = false;

    for (const struct group_member *at = NULL; (at = table_next(config->table, at));)
        is_any_willing |= group_member_is_willing(at);
    for (struct group_member *at = NULL; (at = table_next(config->table, at));) {
        const bool is_ready = at->role != ROLE_ACTIVE && at->report.installed >= at->standby_view &&
                              at->report.pace.is_waiting;

        if (at->backoff.miss == MISS_NONE || !is_ready ||
            (is_any_willing && !has_waited(config, at)))
            continue;
        at->needs_state = at->backoff.miss != MISS_GAIN;
        at->backoff.miss = MISS_NONE;
        has_ended = true;
    }
    return has_ended;
}
