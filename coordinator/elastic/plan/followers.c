/* SPDX-License-Identifier: MIT */
#include <coordinator/elastic/plan/followers.h>

#include <coordinator/elastic/plan/cost.h>
#include <coordinator/elastic/plan/quality.h>
#include <coordinator/elastic/plan/round_shares.h>
#include <coordinator/elastic/plan/step_shares.h>

#include <math.h>

/* A follower does not know of the totals that are still on their way.  Reports differ in age, so a
 * backlog within that difference does not count. */
bool followers_is_ready(const struct estimates *estimates, uint32_t member)
{
    const struct plan_member *who = &estimates->input->members[member];
    const struct plan *running = &estimates->input->running;
    const double backlog_len =
        ((double)who->backlog - 1) * estimate_update_len(estimates->job, running->codec);

    if (running->is_local) /* one round may be in flight, and one may have just ended */
        return who->is_ready &&
               ((double)who->backlog - 2) * running->period_ns <= 2.0 * REPORT_INTERVAL_NS;
    if (who->times.rate_bps == 0)
        return who->is_ready;
    return who->is_ready &&
           estimate_transfer_ns(estimates, member, backlog_len) <= 2.0 * REPORT_INTERVAL_NS;
}

static bool have_all_ended(const struct plan_input *input, uint64_t members)
{
    FOR_EACH_MEMBER (member, members)
        if (!plan_member_is_done(&input->members[member]))
            return false;
    return true;
}

/* Whether the steps that are left once the member has the state repay the snapshot for it. */
static bool is_worth_recalling(const struct estimates *estimates, const struct plan *wished,
                               const struct plan *plan, uint32_t member)
{
    const uint64_t count = estimates->job->count;
    const double transfer_ns = cost_state_transfer_ns(count, estimates->times[member].rate_bps);

    if ((1 + estimates->policy->member_gain) * wished->score_ns >= plan->score_ns)
        return false;
    const double steps_left = estimate_steps_left(estimates->job) - transfer_ns / plan->step_ns;

    return steps_left * (plan->score_ns - wished->score_ns) > cost_snapshot_ns(count);
}

/* A follower receives each total, so even those of a single member are compressed.  One slow
 * follower must not make the others' rounds arbitrarily long. */
static void lengthen_rounds(const struct estimates *estimates, uint64_t followers,
                            struct plan *plan)
{
    const double speed = estimates->policy->catch_up_speed;
    const enum codec_kind codec = round_shares_log_codec(estimates->job);
    const double total_len = estimate_update_len(estimates->job, codec);
    double period_ns = fmax(plan->period_ns, speed * plan->exchange_ns), transfer_ns = 0;

    FOR_EACH_MEMBER (follower, followers)
        transfer_ns = fmax(transfer_ns, estimate_transfer_ns(estimates, follower, total_len));
    if (plan->size == 1) {
        plan->codec = codec;
        period_ns = fmax(period_ns, 1e9 * estimates->policy->long_round_s);
    }
    period_ns = fmax(period_ns, speed * fmin(transfer_ns, 2 * period_ns));
    plan->round_steps_max = (uint32_t)fmin(2.0 * plan->round_steps_max, UINT32_MAX);
    plan->period_ns = round_shares_settle_period(estimates, period_ns);
    plan->serves_follower = true;
}

/* Whether one total takes its link longer than the longest round that the others would make for it.
 */
static bool would_fall_behind(const struct estimates *estimates, const struct plan *plan,
                              uint32_t member)
{
    const struct plan_member *who = &estimates->input->members[member];
    const double total_len =
        estimate_update_len(estimates->job, round_shares_log_codec(estimates->job));
    const bool is_rate_current = who->times.rate_bps > 0 && !who->is_stale &&
                                 !(who->role == ROLE_STANDBY && who->wants_state);
    struct plan served = *plan;

    if (!plan->is_local || plan->size == 1 || plan->batch == 0 || !is_rate_current || who->is_ready)
        return false;
    /* A first probe can be far too low, so a follower must also lack more bytes than a snapshot
     * has. */
    if (who->role == ROLE_FOLLOWER &&
        (double)who->backlog * total_len <=
            COST_STATE_FLOATS * estimate_update_len(estimates->job, CODEC_F32))
        return false;
    if (!served.serves_follower)
        lengthen_rounds(estimates, member_set_of(member), &served);
    cost_evaluate(estimates, &served);
    return estimate_transfer_ns(estimates, member, total_len) > served.round_steps * served.step_ns;
}

static bool must_follow(const struct estimates *estimates, const struct plan *wished,
                        const struct plan_decision *decision, uint32_t member)
{
    const struct plan_member *who = &estimates->input->members[member];

    /* When the work is done, or the members that did it are leaving, all others get the state. */
    if (have_all_ended(estimates->input, plan_members(&decision->winner)))
        return who->obstacle != OBSTACLE_LEAVING;
    if (who->obstacle != OBSTACLE_NONE || would_fall_behind(estimates, &decision->winner, member))
        return false;
    if (who->wants_state || (decision->calls_main && who->role == ROLE_ACTIVE))
        return true;
    /* A step has too few parts for it, but it may turn out to be faster than those that have one.
     */
    if (who->role == ROLE_ACTIVE && who->times.sample_ns == 0 &&
        !plan_input_is_stopping(estimates->input))
        return true;
    if (!plan_find(wished, member))
        return false;
    /* The main member has just handed its work to a member that has turned out no faster. */
    if (who->stays_main && who->role == ROLE_DONOR)
        return true;
    if (who->role == ROLE_FOLLOWER)
        return wished->score_ns < decision->winner.score_ns;
    return is_worth_recalling(estimates, wished, &decision->winner, member);
}

void followers_assign_roles(const struct estimates *estimates, const struct plan *wished,
                            struct plan_decision *decision)
{
    const struct plan_member *members = estimates->input->members;
    const uint64_t working = plan_members(&decision->winner);
    bool has_state = false;

    FOR_EACH_MEMBER (member, working)
        has_state |= members[member].has_state;
    FOR_EACH_MEMBER (member, estimates->present) {
        if (member_set_has(working, member))
            decision->roles[member] = ROLE_ACTIVE;
        else if (members[member].is_leader && !has_state)
            decision->roles[member] = ROLE_DONOR;
        else if (must_follow(estimates, wished, decision, member))
            decision->roles[member] = ROLE_FOLLOWER;
        else
            decision->roles[member] = ROLE_STANDBY;
    }
}

/* Until its probe has ended, only a pass with costs is compressed, since that promises no bits. */
static void lower_bits(const struct estimates *estimates, uint32_t follower, struct plan *plan)
{
    const struct policy *policy = estimates->policy;
    const struct plan_job *job = estimates->job;
    const bool is_probed = estimates->input->members[follower].times.rate_bps > 0;
    const double exact_ns =
        estimate_transfer_ns(estimates, follower, estimate_update_len(job, CODEC_F32));
    const bool may_compress =
        is_probed ? step_shares_is_link_limited(estimates, member_set_of(follower), false)
                  : job->has_costs;

    if (!may_compress || exact_ns <= 1e6 * policy->long_transfer_ms)
        return;
    for (size_t i = 0; i < QUALITY_CODECS; i++) {
        const enum codec_kind codec = quality_codecs[i];
        const double total_ns =
            estimate_transfer_ns(estimates, follower, estimate_update_len(job, plan->codec));
        const bool is_short = is_probed ? policy->catch_up_speed * total_ns <= plan->step_ns
                                        : plan_compresses_gradients(plan);

        if (is_short || codec_bits(codec) >= codec_bits(plan->codec) ||
            !quality_allows_gradients(policy, job, plan->size, codec))
            continue;
        plan->codec = codec;
        plan->serves_follower = true;
        if (plan->schedule != ROUTE_DIRECT)
            plan->schedule = ROUTE_MESH;
    }
}

void followers_serve(const struct estimates *estimates, const struct plan *wished,
                     struct plan_decision *decision)
{
    struct plan *plan = &decision->winner;
    uint64_t followers = 0;

    FOR_EACH_MEMBER (member, estimates->present)
        if (decision->roles[member] == ROLE_FOLLOWER)
            followers |= member_set_of(member);
    if (followers == 0 || plan->batch == 0)
        return;
    if (plan->is_local) {
        lengthen_rounds(estimates, followers, plan);
    } else {
        /* Gradients lose bits only for a follower that is likely to get a share. */
        FOR_EACH_MEMBER (follower, followers & plan_members(wished))
            lower_bits(estimates, follower, plan);
    }
    cost_evaluate(estimates, plan);
}
