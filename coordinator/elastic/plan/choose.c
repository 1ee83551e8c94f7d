/* SPDX-License-Identifier: MIT */
/*
 * DESIGN: the best candidate is proposed, and replaces the running plan if it has to, or if it
 * passes the one rule for switching in judge_gain.  A change that is expensive to undo, or that
 * gives up exact results, is proposed only on firm evidence.  Until then, the proposal keeps the
 * running members and mode, so that they are measured further.
 */
#include <coordinator/elastic/plan/choose.h>

#include <coordinator/elastic/plan/candidates.h>
#include <coordinator/elastic/plan/cost.h>
#include <coordinator/elastic/plan/followers.h>
#include <coordinator/elastic/plan/places.h>
#include <coordinator/elastic/plan/quality.h>

#include <math.h>

#define DESCRIBE(constant, name, needs_view, text) [constant] = {name, text, needs_view},
static const struct {
    const char *name, *text;
    bool needs_view;
} reasons[REASONS] = {PLAN_REASONS(DESCRIBE)};

const char *plan_reason_name(enum plan_reason reason)
{
    return reasons[reason].name;
}

const char *plan_reason_text(enum plan_reason reason)
{
    return reasons[reason].text;
}

bool plan_reason_needs_view(enum plan_reason reason)
{
    return reasons[reason].needs_view;
}

struct choice {
    struct estimates estimates;
    struct search willing, ready;
    struct plan running;    /* with its present estimates; size 0 if it does not fit the pass */
    struct plan wished;     /* the best plan if all willing members were ready */
    enum plan_reason delay; /* why the proposal is not the best plan, or REASON_BEST */
    struct plan_decision *decision; /* its winner is the proposal */
};

/* ---------- the rule for switching ---------- */

/* New shares for the same members chase the noise in their speeds, so their margin starts high and
 * falls as the view ages.  Exact steps and more bits need no margin, since giving them up needed
 * one. */
static double margin_for(const struct estimates *estimates, const struct plan *from,
                         const struct plan *to)
{
    const struct policy *policy = estimates->policy;
    const double reviews_per_step = fmin(from->step_ns / (1e9 * policy->review_s), 1);
    const double reviews = fmax(reviews_per_step * estimate_running_exchanges(estimates->input), 1);

    if (from->is_local && !to->is_local && cost_inexactness(to) == 0)
        return 0;
    if (to->is_local != from->is_local || plan_members(to) != plan_members(from))
        return policy->switch_gain;
    if (to->codec == from->codec && to->overlaps == from->overlaps)
        return policy->switch_gain + policy->share_gain / sqrt(reviews);
    return cost_inexactness(to) < cost_inexactness(from) ? 0 : policy->switch_gain;
}

static enum plan_reason judge_gain(const struct estimates *estimates, const struct plan *from,
                                   const struct plan *to)
{
    const double margin = margin_for(estimates, from, to);
    const double gain_ns = from->score_ns - to->score_ns;

    if (gain_ns <= margin * to->score_ns)
        return gain_ns <= 0 || candidates_are_alike(from, to) ? REASON_BEST : REASON_SMALL_GAIN;
    if (gain_ns * estimate_steps_left(estimates->job) <= cost_change_ns(estimates, to))
        return REASON_NOT_REPAID;
    return REASON_FASTER;
}

/* Each return from rounds doubles the time, so that a wrong estimate costs ever less. */
static bool has_lasted(const struct estimates *estimates)
{
    const struct plan_input *input = estimates->input;
    const double factor = exp2(input->returns);

    return (double)input->lasted_ns >= factor * 1e9 * estimates->policy->lasting_s &&
           (double)input->lasted_steps >= factor * estimates->policy->lasting_steps;
}

static bool is_transfer_long(const struct estimates *estimates, uint64_t members)
{
    return estimate_exact_transfer_ns(estimates, members) >
           1e6 * estimates->policy->long_transfer_ms;
}

/* ---------- the proposal ---------- */

static struct search find_pool(const struct estimates *estimates, bool must_be_ready)
{
    uint64_t pool = 0, holders = estimates->active;

    FOR_EACH_MEMBER (member, estimates->present) {
        const struct plan_member *who = &estimates->input->members[member];

        if (who->is_stopping)
            return (struct search){.pool = member_set_of(member)};
        if (who->obstacle == OBSTACLE_NONE &&
            (!must_be_ready || followers_is_ready(estimates, member)))
            pool |= member_set_of(member);
        if (who->is_leader)
            holders |= member_set_of(member);
    }
    /* If no member can work, some still have to hold the state. */
    return (struct search){.pool = pool != 0 ? pool : holders, .uses_all = pool == 0};
}

/* The former proposal becomes the runner-up. */
static void propose_instead(struct choice *choice, struct search search)
{
    struct plan_decision *decision = choice->decision;
    const struct plan next = candidates_search(&choice->estimates, search).best;

    if (!candidates_are_alike(&next, &decision->winner))
        decision->runner_up = decision->winner;
    decision->winner = next;
}

/* Returns REASON_FASTER if the evidence for a gain is firm, and otherwise what it lacks. */
static enum plan_reason await_lasting(struct choice *choice, double gain_ns)
{
    if (!estimate_is_running_measured(&choice->estimates))
        return REASON_UNMEASURED;
    choice->decision->waiting_gain_ns = fmax(gain_ns, 1);
    return has_lasted(&choice->estimates) ? REASON_FASTER : REASON_MAY_BE_STALL;
}

/* Returns the followers that would get a share once they have caught up. */
static uint64_t find_awaited(const struct choice *choice)
{
    uint64_t awaited = 0;

    FOR_EACH_MEMBER (member, plan_members(&choice->wished) & ~choice->ready.pool)
        if (choice->estimates.input->members[member].role == ROLE_FOLLOWER)
            awaited |= member_set_of(member);
    return awaited;
}

/* The proposal has synchronous steps, but only a last round can lead to those. */
static void propose_last_round(struct choice *choice)
{
    const struct estimates *estimates = &choice->estimates;
    const struct plan steps = choice->decision->winner;
    struct plan *rounds = &choice->decision->winner;
    const uint64_t active = estimates->active & choice->ready.pool;
    const uint64_t members = member_set_count(active) > 1 ? active : plan_members(&steps);

    propose_instead(choice, (struct search){members, SEARCH_ROUNDS, true});
    const bool omits_members = estimates->job->use_all && steps.size > rounds->size;
    const bool is_allowed = candidates_is_allowed(estimates, rounds) && !omits_members;
    enum plan_reason reason = is_allowed ? judge_gain(estimates, rounds, &steps) : REASON_FASTER;

    if (reason == REASON_FASTER && is_allowed)
        reason = await_lasting(choice, rounds->score_ns - steps.score_ns);
    if (reason != REASON_FASTER) {
        choice->delay = reason;
        return;
    }
    const bool awaits_follower = is_allowed && find_awaited(choice) != 0;

    rounds->ends_rounds = !awaits_follower && !estimates->input->running.ends_rounds;
}

/* Further steps would say nothing about a member that has no share, and a stall hardly changes the
 * links' rates.  So a proposal that rests on either does not wait. */
static void hold_back_without_evidence(struct choice *choice)
{
    const struct estimates *estimates = &choice->estimates;
    const struct plan *running = &choice->running, *next = &choice->decision->winner;
    const uint64_t members = plan_members(running);

    if (running->ends_rounds || estimates->input->has_called_main ||
        (plan_members(next) & ~members) != 0 || (members & ~choice->ready.pool) != 0)
        return;
    if (running->compares && next->is_local) /* the rounds that it interrupted were the evidence */
        return;
    if (running->is_local && !running->serves_follower &&
        !candidates_is_allowed(estimates, running))
        return;
    const bool is_link_slow = is_transfer_long(estimates, members);
    const bool drops_members = next->size < running->size;
    const bool begins_rounds = next->is_local && !running->is_local && next->size > 1;
    const bool stays_exact = cost_inexactness(running) == 0 && !is_link_slow;
    const bool must_last = (running->is_local && drops_members) ||
                           (stays_exact && cost_inexactness(next) > 0) ||
                           (begins_rounds && (!is_link_slow || estimates->input->returns > 0));
    /* The first step may include compiling, but a plan that is half as fast shows in the second. */
    const bool is_obvious =
        estimate_running_exchanges(estimates->input) > 1 && running->score_ns > 2 * next->score_ns;
    const bool is_known = estimate_is_running_measured(estimates) || is_obvious ||
                          (estimates->input->is_trial && is_link_slow);
    enum plan_reason reason = REASON_FASTER;

    if (must_last && !(running->is_local && is_obvious && is_link_slow))
        reason = await_lasting(choice, running->score_ns - next->score_ns);
    else if ((drops_members || begins_rounds) && !is_known)
        reason = REASON_UNMEASURED;
    if (reason == REASON_FASTER)
        return;
    const enum search_modes step_modes = stays_exact ? SEARCH_EXACT_STEPS : SEARCH_STEPS;

    choice->delay = reason;
    propose_instead(choice,
                    (struct search){members, running->is_local ? SEARCH_ROUNDS : step_modes, true});
}

/* The members that rounds would use share gradients until they have measured the job, even if fewer
 * would be faster meanwhile.  That takes a few steps, and a return from standby far longer. */
static void hold_back_unproven_rounds(struct choice *choice)
{
    const struct plan_input *input = choice->estimates.input;
    const struct plan *next = &choice->decision->winner;

    if (!next->is_local || input->must_be_local || !quality_awaits_fitness(&input->job, next->size))
        return;
    choice->delay = REASON_UNMEASURED;
    propose_instead(choice, (struct search){plan_members(next), SEARCH_STEPS, true});
}

/* A follower would need a further snapshot after the last round, so it first catches up. */
static void begin_comparison(struct choice *choice)
{
    const struct estimates *estimates = &choice->estimates;
    struct plan *rounds = &choice->decision->winner;

    if (rounds->ends_rounds || choice->running.ends_rounds || find_awaited(choice) != 0 ||
        plan_members(rounds) != plan_members(&choice->running))
        return;
    const struct search search = {plan_members(rounds), SEARCH_STEPS, true};
    const struct plan steps = candidates_search(estimates, search).best;
    const double cost_ns = cost_change_ns(estimates, &steps) + rounds->exchange_ns +
                           COMPARISON_STEPS_MIN * (steps.step_ns - rounds->step_ns);

    rounds->compares = rounds->ends_rounds = quality_is_comparison_due(
        estimates->job, rounds, estimate_steps_left(estimates->job), cost_ns);
}

/* The members of the rounds all stay at work, since rounds usually resume. */
static void compare_rounds(struct choice *choice)
{
    const struct plan_input *input = choice->estimates.input;
    const struct plan *next = &choice->decision->winner;
    const bool has_begun = choice->running.compares;
    const uint64_t members = plan_members(has_begun ? &choice->running : next) & choice->ready.pool;

    if (input->job.comparison.phase == COMPARISON_IDLE ||
        !quality_compares_rounds(&input->job, member_set_count(members)))
        return;
    if (input->must_be_local) {
        begin_comparison(choice);
    } else if (has_begun || next->is_local) {
        propose_instead(choice, (struct search){members, SEARCH_STEPS, true});
        choice->decision->winner.compares = true;
    }
}

/* Adds the main member for the end of a pass, in the same mode.  If a step has too few parts for
 * that, it displaces others. */
static void call_main(struct choice *choice, uint32_t main)
{
    struct plan_decision *decision = choice->decision;
    const struct plan others = decision->winner;
    struct search search = {member_set_of(main), others.is_local ? SEARCH_ROUNDS : SEARCH_STEPS,
                            true};

    for (uint32_t rank = 0; rank < others.size; rank++)
        if (others.is_local || others.batch == 0 ||
            rank + 1 < plan_job_parts(choice->estimates.job))
            search.pool |= member_set_of(others.ranks[rank].member);
    propose_instead(choice, search);
    decision->calls_main = true;
}

/* A member whose link is too slow for synchronous steps could not follow them either.  That holds
 * too if it is to take over from a single member, whose rounds cost no loss. */
static bool needs_rounds_for_follower(const struct choice *choice)
{
    const struct estimates *estimates = &choice->estimates;
    const struct plan *wished = &choice->wished;
    const uint64_t awaited = find_awaited(choice);

    if (estimate_exact_transfer_among_ns(estimates, awaited, plan_members(wished)) <=
        1e6 * estimates->policy->long_transfer_ms)
        return false;
    if (wished->is_local)
        return true;
    const double total_ns = estimate_transfer_ns(estimates, member_set_first(awaited),
                                                 estimate_update_len(estimates->job, CODEC_ROT8));

    return wished->size == 1 && choice->running.size == 1 &&
           member_set_count(choice->ready.pool) == 1 && total_ns > choice->running.step_ns &&
           quality_judge_rounds(estimates->policy, estimates->job, 1, 1) == ROUNDS_ALLOWED;
}

/* Rounds cost a single member no loss, but its script sees the run advance only at their ends. */
static void end_rounds_alone(struct choice *choice)
{
    const struct estimates *estimates = &choice->estimates;
    const struct plan_job *job = estimates->job;
    struct plan *plan = &choice->decision->winner;
    const bool may_choose = job->mode == ELASTIC_AUTO && job->merge != MERGE_EQUALIZE &&
                            !job->has_own_data && !job->forces_rounds;

    if (may_choose && plan->is_local && plan->size == 1 && !plan->serves_follower &&
        candidates_are_alike(plan, &choice->running))
        plan->ends_rounds = estimate_is_running_measured(estimates) && !choice->running.ends_rounds;
}

static void propose(struct choice *choice)
{
    const struct estimates *estimates = &choice->estimates;
    const struct plan_input *input = estimates->input;
    struct plan_decision *decision = choice->decision;
    struct ranking ranking = candidates_search(estimates, choice->willing);
    struct search search = choice->ready;

    choice->wished = ranking.best;
    if (needs_rounds_for_follower(choice))
        search.modes = SEARCH_ROUNDS;
    else if (input->running.ends_rounds && !input->must_be_local)
        search.modes = SEARCH_STEPS;
    if (search.pool != choice->willing.pool || search.modes != SEARCH_ALLOWED)
        ranking = candidates_search(estimates, search);
    decision->winner = ranking.best;
    decision->runner_up = ranking.runner_up;
    if (input->must_be_local && !decision->winner.is_local)
        propose_last_round(choice);
    else if (input->job.batch > 0 && (search.modes == SEARCH_ALLOWED || input->must_be_local))
        hold_back_without_evidence(choice);
    hold_back_unproven_rounds(choice);
    compare_rounds(choice);
    FOR_EACH_MEMBER (member, estimates->present)
        if (input->members[member].is_needed && !plan_find(&decision->winner, member))
            call_main(choice, member);
    followers_assign_roles(estimates, &choice->wished, decision);
    followers_serve(estimates, &choice->wished, decision);
    end_rounds_alone(choice);
}

/* ---------- the decision ---------- */

static bool have_same_rounds(const struct plan *a, const struct plan *b)
{
    for (uint32_t rank = 0; rank < a->size; rank++) {
        const struct share *other = plan_find(b, a->ranks[rank].member);

        if (!other || other->count != a->ranks[rank].count)
            return false;
    }
    /* A limit that grows with the run matters only once the rounds reach it. */
    const bool is_limit_idle = a->round_steps < a->round_steps_max &&
                               a->round_steps_max < b->round_steps_max && !b->serves_follower;

    return a->period_ns == b->period_ns &&
           (a->round_steps_max == b->round_steps_max || is_limit_idle);
}

static bool must_change_members(const struct choice *choice)
{
    const struct plan_job *job = choice->estimates.job;
    const uint64_t before = plan_members(&choice->running),
                   after = plan_members(&choice->decision->winner);
    const bool wants_all = job->batch == 0 || job->use_all || job->mode == ELASTIC_LOCAL;

    if ((before & ~after & ~choice->ready.pool) != 0 ||
        (wants_all && member_set_count(after) != choice->running.size))
        return true;
    FOR_EACH_MEMBER (member, after & ~before)
        if (choice->estimates.input->members[member].stays_main)
            return true;
    return false;
}

/* The first round trips can be far too long, so on a fast link the map waits for an exchange. */
static bool must_follow_map(const struct choice *choice)
{
    const struct estimates *estimates = &choice->estimates;
    const struct plan_input *input = estimates->input;

    if (!input->has_moved && places_are_in_order(input, &choice->running))
        return false;
    return estimate_running_exchanges(input) > 0 ||
           is_transfer_long(estimates, plan_members(&choice->running));
}

/* Returns why the running plan cannot go on, whatever the gain, or REASON_BEST if it can. */
static enum plan_reason judge_necessity(const struct choice *choice)
{
    const struct estimates *estimates = &choice->estimates;
    const struct plan *running = &choice->running, *next = &choice->decision->winner;
    const bool is_for_follower = running->serves_follower || next->serves_follower;

    if (running->size == 0)
        return estimates->input->running.size == 0 ? REASON_NO_PLAN : REASON_NEW_PASS;
    if (must_change_members(choice))
        return REASON_MEMBERS;
    if (running->ends_rounds || next->ends_rounds)
        return running->compares || next->compares ? REASON_COMPARING : REASON_ROUNDS_END;
    if (running->compares && !next->compares)
        return REASON_COMPARED;
    if (estimates->input->must_be_local && !running->is_local)
        return REASON_NO_PLAN;
    if (running->batch == 0)
        return REASON_BEST;
    if (is_for_follower &&
        (running->is_local != next->is_local ||
         (running->codec != next->codec && (!next->is_local || next->size == 1))))
        return REASON_FOLLOWER;
    if (!is_for_follower && !candidates_is_allowed(estimates, running) &&
        candidates_is_allowed(estimates, next))
        return REASON_QUALITY;
    const bool may_rebalance = estimate_is_running_measured(estimates) ||
                               running->serves_follower != next->serves_follower;

    if (may_rebalance && running->is_local && next->is_local &&
        plan_members(running) == plan_members(next) && !have_same_rounds(running, next))
        return is_for_follower ? REASON_FOLLOWER : REASON_REBALANCE;
    return must_follow_map(choice) ? REASON_LAYOUT : REASON_BEST;
}

/* Whether the proposal differs only in what the running plan's first steps have yet to show.  With
 * costs, one step shows the speeds. */
static bool is_premature(const struct choice *choice)
{
    const struct plan *running = &choice->running, *next = &choice->decision->winner;

    const struct plan_input *input = choice->estimates.input;

    if (estimate_is_running_measured(&choice->estimates) ||
        plan_members(running) != plan_members(next))
        return false;
    if (cost_inexactness(next) != cost_inexactness(running))
        return cost_inexactness(next) < cost_inexactness(running);
    const bool has_speeds =
        running->has_costs ? !input->is_trial : estimate_running_exchanges(input) > 1;

    return next->overlaps == running->overlaps && !has_speeds;
}

static enum plan_reason judge(const struct choice *choice)
{
    const struct estimates *estimates = &choice->estimates;
    const struct plan *next = &choice->decision->winner;
    enum plan_reason reason = judge_necessity(choice);

    if (reason != REASON_BEST || next->batch == 0)
        return reason;
    /* A member that has just caught up needs a new view in any case, if only for standby. */
    FOR_EACH_MEMBER (member, plan_members(next) & ~estimates->active)
        if (estimates->input->members[member].role != ROLE_STANDBY)
            return REASON_FASTER;
    reason =
        is_premature(choice) ? REASON_UNMEASURED : judge_gain(estimates, &choice->running, next);
    return reason == REASON_FASTER || choice->delay == REASON_BEST ? reason : choice->delay;
}

static void keep_running(struct choice *choice)
{
    const struct estimates *estimates = &choice->estimates;
    struct plan_decision *decision = choice->decision;

    if (!candidates_are_alike(&decision->winner, &choice->running))
        decision->runner_up = decision->winner;
    decision->winner = choice->running;
    followers_assign_roles(estimates, &choice->wished, decision);
    FOR_EACH_MEMBER (member, estimates->present)
        if (decision->roles[member] != estimates->input->members[member].role)
            decision->reason = REASON_FOLLOWER;
}

void plan_choose(const struct policy *policy, const struct plan_input *input,
                 struct plan_decision *out)
{
    struct choice choice = {.delay = REASON_BEST, .decision = out};
    struct estimates *estimates = &choice.estimates;

    *out = (struct plan_decision){.reason = REASON_BEST};
    estimates_init(estimates, policy, input);
    cost_calibrate(estimates);
    choice.willing = find_pool(estimates, false);
    choice.ready = find_pool(estimates, true);
    if (estimate_running_fits(input))
        choice.running = input->running;
    if (choice.running.batch > 0)
        cost_evaluate(estimates, &choice.running);
    propose(&choice);
    out->reason = judge(&choice);
    if (!plan_reason_needs_view(out->reason)) {
        keep_running(&choice);
        return;
    }
    /* The trial's step has been computed, so finishing it takes just its exchange. */
    const bool leaves_steps = out->winner.is_local || out->winner.size < choice.running.size;

    out->drops_trial = input->is_trial && is_transfer_long(estimates, estimates->active) &&
                       (leaves_steps || choice.running.exchange_ns > out->winner.step_ns);
}
