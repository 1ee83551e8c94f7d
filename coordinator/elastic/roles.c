/* SPDX-License-Identifier: MIT */
#include <coordinator/elastic/roles.h>

#include <cluster/util/text.h>
#include <coordinator/elastic/estimate.h>
#include <coordinator/elastic/gradient_plan.h>
#include <coordinator/elastic/growth.h>
#include <coordinator/elastic/round_plan.h>
#include <coordinator/elastic/standby.h>
#include <coordinator/elastic/sync_shares.h>

#include <math.h>

static const double worthwhile = 1.1;         /* gain for which shares change */
static const double worthwhile_speeds = 1.02; /* for which only the speeds of a view change */
static const double main_tolerance = 1.2;     /* of a step, for keeping the main member at work */
/* The same against a member that has only rehearsed, whose few small tasks may flatter it. */
static const double rehearsed_tolerance = 1.5;
static const double harmful = 1.03; /* by which members on a slow link may lengthen a step */
static const double period_change = 1.3;
static const double snapshot_ns_per_float = 120; /* with Adam's state, at 100 MB/s */

struct elastic_totals roles_totals(struct group_table *table)
{
    struct elastic_totals totals = {.applied = 0};

    for (const struct group_member *at = NULL; (at = table_next(table, at));) {
        if (at->report.totals.samples > totals.samples ||
            (at->report.totals.samples == totals.samples &&
             at->report.totals.applied > totals.applied))
            totals = at->report.totals;
    }
    return totals;
}

bool roles_is_any_working(struct group_table *table)
{
    for (const struct group_member *at = NULL; (at = table_next(table, at));)
        if (at->role == ROLE_ACTIVE && group_member_is_willing(at))
            return true;
    return false;
}

/* A follower does not know of the totals that are still on their way, for which the group would
 * have to wait.  Reports differ in age, so a fraction of a second is allowed. */
static bool has_long_backlog(const struct roles_config *config, const struct group_member *who)
{
    const double allowed_s = 0.5, rate_bps = (double)who->report.times.rate_bps;
    const double missing =
        (double)config->leader->report.history.position - (double)who->report.history.position;
    const double total_len = estimate_gradient_len(&who->model, config->running->gradient_codec);

    return !config->running->is_local && rate_bps > 0 &&
           (missing - 1) * total_len > allowed_s * rate_bps;
}

static bool is_ready(const struct roles_config *config, const struct group_member *who)
{
    const struct history own = who->report.history, run = config->leader->report.history;
    const bool is_held_up = roles_is_any_working(config->table); /* by a member that is not ready */
    /* A follower may have the state before it has shown that it can keep the pace. */
    const bool must_prove = who->role == ROLE_FOLLOWER && is_held_up;

    if (config->use_all || who->role == ROLE_ACTIVE || (history_equal(own, run) && !must_prove))
        return true;
    if (table_count(config->table, ROLE_ACTIVE) == 0)
        return own.position + 1 >= run.position;
    if (!is_held_up && own.position + 1 >= run.position)
        return true;
    return who->role == ROLE_FOLLOWER && who->transfer != 0 && who->report.is_caught_up &&
           !(is_held_up && has_long_backlog(config, who));
}

/* The running shares count only while all their members are present. */
static struct shares_problem new_problem(const struct roles_config *config)
{
    struct shares_problem problem = {.model = &config->leader->model,
                                     .totals = roles_totals(config->table),
                                     .use_all = config->use_all,
                                     .may_end_rounds = config->may_end_rounds,
                                     .is_slowdown_lasting = config->is_slowdown_lasting,
                                     .running = *config->running};

    /* Only a last round ends local mode, since members may have steps that nobody else knows of. */
    problem.must_be_local = config->leader->report.totals.is_local ||
                            (config->running->is_local && !config->running->ends_rounds);
    problem.use_all |= problem.totals.has_own_data; /* no other member has a slow one's data */
    for (uint32_t rank = 0; rank < config->running->size; rank++) {
        const struct group_member *who = config->running->ranks[rank].who;

        if (!group_member_is_present(who) || who->role != ROLE_ACTIVE)
            problem.running.size = 0;
    }
    return problem;
}

/* Only an active member can stop the run, so a home member on standby takes it over for that. */
static struct group_member *find_stopper(const struct roles_config *config)
{
    for (struct group_member *at = NULL; (at = table_next(config->table, at));) {
        const bool has_taken_over = at->role == ROLE_ACTIVE && config->running->size == 1;

        if (at->report.is_home && at->report.wants_stop && !group_member_is_late(at) &&
            (at->role == ROLE_STANDBY || has_taken_over))
            return at;
    }
    return NULL;
}

static struct shares_problem candidates(const struct roles_config *config, bool must_be_ready)
{
    struct shares_problem problem = new_problem(config);
    struct group_member *stopper = find_stopper(config);

    if (stopper) {
        problem.candidates[problem.count++] = stopper;
        return problem;
    }
    for (struct group_member *at = NULL; (at = table_next(config->table, at));)
        if (group_member_is_willing(at) && (!must_be_ready || is_ready(config, at)))
            problem.candidates[problem.count++] = at;
    if (problem.count > 0)
        return problem;
    /* Somebody has to hold the state. */
    for (struct group_member *at = NULL; (at = table_next(config->table, at));)
        if (at == config->leader || at->role == ROLE_ACTIVE)
            problem.candidates[problem.count++] = at;
    problem.use_all = true;
    return problem;
}

/* When the work is done, or the members that did it are leaving, every other one gets the state. */
static bool must_follow(const struct roles *roles, const struct shares *wished,
                        const struct group_member *who)
{
    bool is_over = true;

    for (uint32_t rank = 0; rank < roles->shares.size; rank++)
        is_over &= group_member_is_done(roles->shares.ranks[rank].who);
    if (is_over)
        return !who->report.is_leaving;
    if (!group_member_is_willing(who))
        return false;
    if (who->role == ROLE_NEW || who->needs_state ||
        (who->role == ROLE_FOLLOWER && !who->report.is_caught_up))
        return true;
    /* The main member has just handed its work to a member that has turned out no faster. */
    if (main_role_is_bound_to(who) && who->role == ROLE_DONOR && shares_find(wished, who))
        return true;
    return shares_find(wished, who) &&
           (who->role == ROLE_FOLLOWER ? 1 : worthwhile) * wished->step_ns < roles->shares.step_ns;
}

static bool differ_in_shares(const struct shares *a, const struct shares *b)
{
    for (uint32_t rank = 0; rank < a->size; rank++) {
        const struct share *other = shares_find(b, a->ranks[rank].who);

        if (!other || other->count != a->ranks[rank].count)
            return true;
    }
    return a->size != b->size || a->schedule != b->schedule;
}

static bool have_same_members(const struct shares *a, const struct shares *b)
{
    for (uint32_t rank = 0; rank < a->size; rank++)
        if (!shares_find(b, a->ranks[rank].who))
            return false;
    return a->size == b->size;
}

/* A change of view takes a few round trips, which a small gain must repay within a step.  It also
 * discards the measured waits, so it comes only after those have been judged. */
static bool has_better_speeds(const struct shares_problem *problem, const struct shares *shares)
{
    const double change_round_trips = 3, change_cpu_ns = 2e6;
    const double running_ns = sync_shares_running_ns(problem);
    const double rtt_ns = (double)shares->ranks[0].who->report.times.rtt_ns;

    if (worthwhile * shares->step_ns < running_ns)
        return true;
    return have_same_members(shares, &problem->running) && estimate_waits(problem).are_known &&
           worthwhile_speeds * shares->step_ns < running_ns &&
           shares->step_ns + change_round_trips * rtt_ns + change_cpu_ns < running_ns;
}

static bool is_faster(const struct shares_problem *problem, const struct shares *shares)
{
    const struct shares *running = &problem->running;

    if (running->size == 0 || shares->batch != running->batch ||
        shares->micro_batch != running->micro_batch || shares->is_local != running->is_local ||
        shares->ends_rounds != running->ends_rounds || shares->has_costs != running->has_costs)
        return true;
    if (shares->batch == 0 || problem->use_all || shares->is_local) {
        if (shares->size != running->size)
            return true;
    }
    if (shares->batch == 0)
        return false;
    if (shares->is_local) /* its shares and its codec change only for a clear reason */
        return differ_in_shares(shares, running) || shares->codec != running->codec ||
               shares->period_ns > period_change * running->period_ns ||
               period_change * shares->period_ns < running->period_ns;
    if (have_same_members(shares, running) && shares_differ_in_exchange(shares, running))
        return true;
    if (running->gradient_codec != CODEC_F32 && shares->size < running->size &&
        estimate_waits(problem).are_known &&
        harmful * shares->step_ns < sync_shares_running_ns(problem))
        return true;
    if (shares->has_costs)
        return has_better_speeds(problem, shares);
    return differ_in_shares(shares, running) &&
           worthwhile * shares->step_ns < sync_shares_running_ns(problem);
}

/* A member takes the place of an active one only for a clear gain, not for a lucky measurement. */
static void choose_shares(const struct shares_problem *problem, struct shares *out)
{
    struct shares_problem active = *problem;
    bool displaces = false;
    struct shares kept;

    shares_choose(problem, out);
    active.count = 0;
    for (uint32_t i = 0; i < problem->count; i++) {
        if (problem->candidates[i]->role != ROLE_ACTIVE)
            continue;
        active.candidates[active.count++] = problem->candidates[i];
        displaces |= !shares_find(out, problem->candidates[i]);
    }
    if (!displaces || active.count == problem->count)
        return;
    shares_choose(&active, &kept);
    if (worthwhile * out->step_ns > kept.step_ns)
        *out = kept;
}

/* On standby the main member's script would see only some of the steps.  So it replaces the member
 * with the smallest share, if that costs little. */
static void keep_main_at_work(const struct shares_problem *problem, struct shares *shares)
{
    struct group_member *main = NULL;

    for (uint32_t i = 0; i < problem->count; i++)
        if (main_role_is_bound_to(problem->candidates[i]))
            main = problem->candidates[i];
    if (!main || main->role == ROLE_STANDBY || shares_find(shares, main))
        return;
    struct shares_problem swapped = *problem;
    struct shares with_main;
    uint32_t smallest = 0;

    swapped.count = shares->size;
    for (uint32_t rank = 0; rank < shares->size; rank++) {
        swapped.candidates[rank] = shares->ranks[rank].who;
        if (shares->ranks[rank].count <= shares->ranks[smallest].count)
            smallest = rank;
    }
    const bool has_worked = shares->ranks[smallest].who->role == ROLE_ACTIVE;
    const double tolerance = has_worked ? main_tolerance : rehearsed_tolerance;

    swapped.candidates[smallest] = main;
    shares_choose(&swapped, &with_main);
    if (shares_find(&with_main, main) && with_main.is_local == shares->is_local &&
        with_main.step_ns <= tolerance * shares->step_ns)
        *shares = with_main;
}

/* Adds the home member for the end of a pass, in the same mode.  If a step has too few parts for
 * that, it displaces others.  Returns whether the shares have changed. */
static bool call_main(const struct roles_config *config, struct shares *shares)
{
    struct group_member *main = main_role_find_needed(config->table, config->now_ns);

    if (!main || shares_find(shares, main))
        return false;
    struct shares_problem problem = new_problem(config);

    problem.must_be_sync = !shares->is_local;
    problem.must_be_local = shares->is_local;
    problem.may_end_rounds = false;
    problem.use_all = true;
    problem.candidates[problem.count++] = main;
    for (uint32_t rank = 0; rank < shares->size; rank++)
        problem.candidates[problem.count++] = shares->ranks[rank].who;
    for (; !shares_find(shares, main); problem.count--)
        shares_choose(&problem, shares);
    return true;
}

/* A role that only follows rank 0 is no reason for a new view. */
static bool needs_view_for_main(const struct roles_config *config, struct main_role main)
{
    const struct group_member *stopper = find_stopper(config);
    bool is_bound = main.who->report.is_home;

    for (const struct group_member *at = NULL; (at = table_next(config->table, at));)
        is_bound |= at->is_first && at->role != ROLE_ACTIVE;
    return (is_bound && !main_role_is_installed(main)) || (stopper && stopper->role != ROLE_ACTIVE);
}

/* Gradients lose bits only for a follower that is likely to get a share. */
static void serve_followers(const struct roles_config *config, const struct shares_problem *ready,
                            const struct shares *wished, struct roles *roles)
{
    for (const struct group_member *at = NULL; (at = table_next(config->table, at));) {
        if (roles->of[at - config->table->all] != ROLE_FOLLOWER)
            continue;
        if (roles->shares.is_local)
            round_plan_leave_time(ready, &roles->shares, at->report.times.rate_bps);
        else if (roles->shares.batch > 0 && shares_find(wished, at))
            gradient_plan_serve_follower(ready, &roles->shares, at->report.times.rate_bps);
    }
}

void roles_choose(const struct roles_config *config, struct roles *out)
{
    const struct shares_problem all = candidates(config, false);
    struct shares_problem ready = candidates(config, true);
    struct shares wished;
    bool has_state = false;

    choose_shares(&all, &wished);
    keep_main_at_work(&all, &wished);
    /* A member whose link is too slow for synchronous steps could not follow them either. */
    ready.must_be_local |= wished.is_local && wished.is_exchange_long;
    ready.may_end_rounds &= ready.count == all.count;
    *out = (struct roles){.is_exchange_long = shares_is_exchange_long(&ready)};
    choose_shares(&ready, &out->shares);
    keep_main_at_work(&ready, &out->shares);
    const bool is_main_called = call_main(config, &out->shares);

    for (uint32_t rank = 0; rank < out->shares.size; rank++)
        has_state |= history_equal(out->shares.ranks[rank].who->report.history,
                                   config->leader->report.history);
    for (const struct group_member *at = NULL; (at = table_next(config->table, at));) {
        enum role *role = &out->of[at - config->table->all];
        const bool is_displaced =
            is_main_called && at->role == ROLE_ACTIVE && group_member_is_willing(at);

        *role = shares_find(&out->shares, at)                   ? ROLE_ACTIVE
                : at == config->leader && !has_state            ? ROLE_DONOR
                : is_displaced || must_follow(out, &wished, at) ? ROLE_FOLLOWER
                                                                : ROLE_STANDBY;
        /* Whether an active member stays is a matter of speed, which is_faster decides. */
        out->is_better |= *role != at->role &&
                          (at->role != ROLE_ACTIVE || !group_member_is_willing(at)) &&
                          (*role != ROLE_ACTIVE || at->role != ROLE_STANDBY);
    }
    serve_followers(config, &ready, &wished, out);
    out->running_ns = ready.totals.batch == 0 ? 0 : sync_shares_running_ns(&ready);
    out->main = main_role_choose(config->table, out->of, out->shares.ranks[0].who, config->now_ns);
    out->main.is_called = is_main_called;
    out->is_better |= is_faster(&ready, &out->shares) || needs_view_for_main(config, out->main);
}

bool roles_could_take_over(const struct roles_config *config, const struct group_member *who)
{
    if (!group_member_is_willing(who))
        return false;
    if (who->role == ROLE_FOLLOWER)
        return who->report.is_caught_up;
    return who->role != ROLE_STANDBY && who->report.times.sample_ns > 0 &&
           who->report.history.position + 1 >= config->leader->report.history.position;
}

double roles_step_ns_without(const struct roles_config *config, uint64_t ranks)
{
    struct shares_problem problem = new_problem(config);
    struct shares shares;

    assert(config->running->size > 0);
    for (uint32_t rank = 0; rank < config->running->size; rank++)
        if (!(ranks >> rank & 1))
            problem.candidates[problem.count++] = config->running->ranks[rank].who;
    const bool needs_others = problem.count == 0;

    for (struct group_member *at = NULL; needs_others && (at = table_next(config->table, at));)
        if (at->role != ROLE_ACTIVE && roles_could_take_over(config, at))
            problem.candidates[problem.count++] = at;
    if (problem.count == 0)
        return (double)INFINITY;
    shares_choose(&problem, &shares);
    return shares.step_ns;
}

double roles_snapshot_ns(const struct roles_config *config)
{
    return snapshot_ns_per_float * (double)config->leader->model.count;
}

static void explain_miss(const struct roles_config *config, const struct group_member *who,
                         char why[BODY_TEXT_MAX])
{
    const struct backoff *backoff = &who->backoff;

    text_format(why, BODY_TEXT_MAX, "%s",
                backoff->miss == MISS_LINK      ? "its link held up the group"
                : backoff->miss == MISS_ABSENCE ? "it dropped out of the group"
                                                : "its script held up the group");
    if (backoff->until_ns > config->now_ns)
        text_append(why, BODY_TEXT_MAX, " again; it is tried again in %.0f s",
                    (double)(backoff->until_ns - config->now_ns) / 1e9);
    else
        text_append(why, BODY_TEXT_MAX, "; it joins again when it asks for more work");
    who->member->plan.standby = STANDBY_LATE;
}

void roles_explain(const struct roles_config *config, const struct roles *roles,
                   const struct group_member *who, char why[BODY_TEXT_MAX])
{
    const struct shares_problem problem = candidates(config, false);
    struct member_plan *plan = &who->member->plan;

    plan->standby = group_member_is_done(who) ? STANDBY_DONE : STANDBY_NETWORK;
    if (who->report.is_leaving)
        text_format(why, BODY_TEXT_MAX, "it is leaving");
    else if (who->report.is_finished)
        text_format(why, BODY_TEXT_MAX, "it has finished, and waits for the others");
    else if (find_stopper(config))
        text_format(why, BODY_TEXT_MAX, "the main member is stopping the run");
    else if ((who->report.is_stalled && !who->is_behind) ||
             (who->backoff.miss != MISS_NONE && who->backoff.miss != MISS_GAIN))
        explain_miss(config, who, why);
    else
        standby_explain(config->table, &problem, &roles->shares, who, why);
    if (who == roles->main.who && roles->main.is_awaited)
        text_append(why, BODY_TEXT_MAX,
                    "; it stays the main member, so the others wait for it before their loop ends");
}

void roles_advise(const struct roles_config *config)
{
    const struct shares_problem problem = new_problem(config);
    const enum growth_limit limit = growth_limit(&problem);

    for (struct group_member *at = NULL; (at = table_next(config->table, at));)
        at->member->plan.growth = at->role == ROLE_ACTIVE ? limit : GROWTH_OPEN;
}
