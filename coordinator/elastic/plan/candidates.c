/* SPDX-License-Identifier: MIT */
#include <coordinator/elastic/plan/candidates.h>

#include <coordinator/elastic/plan/cost.h>
#include <coordinator/elastic/plan/places.h>
#include <coordinator/elastic/plan/quality.h>
#include <coordinator/elastic/plan/round_shares.h>
#include <coordinator/elastic/plan/step_shares.h>

#include <math.h>

bool candidates_are_alike(const struct plan *a, const struct plan *b)
{
    return plan_members(a) == plan_members(b) && a->is_local == b->is_local && a->codec == b->codec;
}

/* A large group gains little from one member even if nothing limits it.  There, half of the
 * member's speed counts as enough. */
bool candidates_is_worth_adding(const struct estimates *estimates, const struct plan *plan,
                                uint32_t member)
{
    struct search search = {plan_members(plan), plan->is_local ? SEARCH_ROUNDS : SEARCH_STEPS,
                            true};
    const double without_ns = candidates_search(estimates, search).best.score_ns;

    search.pool |= member_set_of(member);
    const double speed_up = without_ns / candidates_search(estimates, search).best.score_ns;

    return speed_up - 1 >= fmin(estimates->policy->switch_gain, 0.5 / plan->size);
}

/* A fast link keeps exact gradients, however long its members wait for each other. */
static bool suits_link(const struct estimates *estimates, uint64_t members, enum codec_kind codec)
{
    const bool is_in_use = plan_compresses_gradients(&estimates->input->running);

    return codec == CODEC_F32 || codec == estimates->job->codec ||
           step_shares_is_link_limited(estimates, members, is_in_use);
}

bool candidates_is_allowed(const struct estimates *estimates, const struct plan *plan)
{
    const struct policy *policy = estimates->policy;

    if (plan->is_local)
        return quality_judge_rounds(policy, estimates->job, plan->size, plan->round_steps) ==
               ROUNDS_ALLOWED;
    return quality_allows_gradients(policy, estimates->job, plan->size, plan->codec) &&
           suits_link(estimates, plan_members(plan), plan->codec);
}

static void offer(struct ranking *ranking, const struct plan *plan)
{
    const bool is_alike = candidates_are_alike(plan, &ranking->best);

    if (ranking->best.size == 0 || plan->score_ns < ranking->best.score_ns) {
        if (!is_alike)
            ranking->runner_up = ranking->best;
        ranking->best = *plan;
    } else if (!is_alike &&
               (ranking->runner_up.size == 0 || plan->score_ns < ranking->runner_up.score_ns)) {
        ranking->runner_up = *plan;
    }
}

/* ---------- synchronous steps ---------- */

static void offer_steps(const struct estimates *estimates, struct step_request request,
                        struct ranking *ranking)
{
    while (request.size_max >= request.size_min &&
           !quality_allows_gradients(estimates->policy, estimates->job, request.size_max,
                                     request.codec))
        request.size_max--;
    if (request.size_max < request.size_min || !suits_link(estimates, request.pool, request.codec))
        return;
    const struct plan plan = step_shares_choose(estimates, request);

    if (candidates_is_allowed(estimates, &plan))
        offer(ranking, &plan);
}

static void search_steps(const struct estimates *estimates, struct search search,
                         struct ranking *ranking)
{
    const struct plan_job *job = estimates->job;
    const enum codec_kind plain =
        codec_is_rotated(job->codec) ? (enum codec_kind)job->codec : CODEC_F32;
    const uint32_t most = (uint32_t)fmin(member_set_count(search.pool), plan_job_parts(job));
    /* Local steps are exact for a single member, so it can go on alone at once. */
    const bool stays_local_alone =
        search.modes == SEARCH_ALLOWED && estimates->input->must_be_local;

    if ((!search.uses_all || most == 1) && !stays_local_alone)
        offer_steps(estimates, (struct step_request){search.pool, 1, 1, plain}, ranking);
    for (size_t i = 0; most > 1 && i < QUALITY_CODECS; i++) {
        const struct step_request request = {search.pool, search.uses_all ? most : 2, most,
                                             quality_codecs[i]};

        if (request.codec == plain || search.modes != SEARCH_EXACT_STEPS)
            offer_steps(estimates, request, ranking);
    }
}

/* ---------- rounds ---------- */

static void offer_rounds(const struct estimates *estimates, enum search_modes modes,
                         uint64_t members, struct ranking *ranking)
{
    const bool is_named = codec_is_dense(estimates->job->codec);
    const enum codec_kind codecs[] = {
        is_named ? (enum codec_kind)estimates->job->codec : CODEC_INT8, CODEC_INT4};
    const bool has_no_choice = modes == SEARCH_ROUNDS;

    if (member_set_count(members) == 1 && !has_no_choice && !estimates->input->must_be_local)
        return;
    for (size_t i = 0; i < (is_named ? 1 : 2); i++) {
        const struct plan plan = round_shares_choose(estimates, members, codecs[i]);

        if (has_no_choice || candidates_is_allowed(estimates, &plan))
            offer(ranking, &plan);
    }
}

static double link_ns(const struct estimates *estimates, uint32_t member)
{
    const double len = estimate_update_len(estimates->job, round_shares_log_codec(estimates->job));

    return 1e9 * len / estimate_rate_among(estimates, member, estimates->present) +
           (double)estimates->times[member].rtt_ns;
}

typedef double member_time(const struct estimates *estimates, uint32_t member);

static uint32_t find_least(const struct estimates *estimates, uint64_t members,
                           member_time *time_ns)
{
    uint32_t least = member_set_first(members);

    FOR_EACH_MEMBER (member, members)
        if (time_ns(estimates, member) < time_ns(estimates, least))
            least = member;
    return least;
}

static uint64_t without_negligible(const struct estimates *estimates, uint64_t pool)
{
    const uint32_t fastest = find_least(estimates, pool, estimate_batch_ns);
    const double limit_ns = estimate_batch_ns(estimates, fastest) / estimates->policy->switch_gain;
    uint64_t useful = member_set_of(fastest);

    FOR_EACH_MEMBER (member, pool)
        if (estimate_batch_ns(estimates, member) <= limit_ns)
            useful |= member_set_of(member);
    return useful;
}

/* A user who names mode local wants the members to work, unless a link holds up all the others. */
static uint64_t find_wanted_by_user(const struct estimates *estimates, uint64_t pool)
{
    uint64_t wanted = 0;

    FOR_EACH_MEMBER (member, estimates->job->mode == ELASTIC_LOCAL ? pool : 0) {
        const bool is_known = estimates->input->members[member].times.rate_bps > 0 &&
                              member_set_has(estimates->measured, member);

        if (!is_known || link_ns(estimates, member) <= 1e9 * estimates->policy->long_round_s)
            wanted |= member_set_of(member);
    }
    return wanted;
}

/* Adds one member after another, first in the order of their speeds, and then of their links. */
static void search_rounds(const struct estimates *estimates, struct search search,
                          struct ranking *ranking)
{
    member_time *const orders[] = {estimate_batch_ns, link_ns};
    const uint64_t pool =
        search.uses_all ? search.pool : without_negligible(estimates, search.pool);
    const uint64_t wanted = search.uses_all ? pool : find_wanted_by_user(estimates, pool);

    if (wanted != 0)
        offer_rounds(estimates, search.modes, wanted, ranking);
    for (size_t i = 0; i < sizeof orders / sizeof *orders; i++) {
        for (uint64_t members = wanted; members != pool;) {
            members |= member_set_of(find_least(estimates, pool & ~members, orders[i]));
            offer_rounds(estimates, search.modes, members, ranking);
        }
    }
}

/* ---------- both ---------- */

static struct ranking search_pool(const struct estimates *estimates, struct search search)
{
    const bool has_speeds = (search.pool & estimates->measured) != 0;
    struct ranking ranking = {.best.size = 0};

    search.uses_all |= !has_speeds;
    /* A step of one part cannot try further members, so a run that may use rounds begins with them.
     */
    if (!has_speeds && search.modes == SEARCH_ALLOWED && plan_job_parts(estimates->job) == 1) {
        search_rounds(estimates, search, &ranking);
        if (ranking.best.size > 1)
            return ranking;
    }
    if (search.modes != SEARCH_ROUNDS)
        search_steps(estimates, search, &ranking);
    if (search.modes == SEARCH_ALLOWED && has_speeds)
        search_rounds(estimates, search, &ranking);
    if (ranking.best.size == 0) {
        search.modes = SEARCH_ROUNDS;
        search_rounds(estimates, search, &ranking);
    }
    return ranking;
}

/* Puts `plan` first, unless the best is better by more than this part. */
static void prefer(struct ranking *ranking, const struct plan *plan, double gain)
{
    if (plan->score_ns > (1 + gain) * ranking->best.score_ns)
        return;
    ranking->runner_up = ranking->best;
    ranking->best = *plan;
}

/* A member takes the place of an active one only for a clear gain, not for a lucky measurement. Nor
 * does one stand by for a small gain, since its return costs a transfer of the state. */
static void prefer_active(const struct estimates *estimates, struct search search,
                          struct ranking *ranking)
{
    const uint64_t chosen = plan_members(&ranking->best);

    search.pool &= estimates->active;
    if ((search.pool & ~chosen) == 0)
        return;
    const bool is_replaced = (chosen & ~search.pool) != 0;

    search.uses_all |= !is_replaced;
    const struct ranking kept = search_pool(estimates, search);

    if (!candidates_are_alike(&kept.best, &ranking->best) &&
        candidates_is_allowed(estimates, &kept.best))
        prefer(ranking, &kept.best,
               is_replaced ? estimates->policy->member_gain : estimates->policy->switch_gain);
}

/* On standby, the main member's script would see only some of the steps.  So it replaces the member
 * with the smallest share, if that costs little. */
static void prefer_main(const struct estimates *estimates, struct search search,
                        struct ranking *ranking)
{
    const struct plan *best = &ranking->best;
    const struct share *smallest = best->ranks;
    uint64_t main = 0;

    FOR_EACH_MEMBER (member, search.pool & ~plan_members(best))
        if (estimates->input->members[member].stays_main &&
            estimates->input->members[member].role != ROLE_STANDBY)
            main = member_set_of(member);
    if (main == 0)
        return;
    for (const struct share *share = best->ranks; share < best->ranks + best->size; share++)
        if (share->count <= smallest->count)
            smallest = share;
    search.pool = main | (plan_members(best) & ~member_set_of(smallest->member));
    const struct ranking swapped = search_pool(estimates, search);
    /* A few small rehearsals may flatter a newcomer, so it has to promise twice the gain. */
    const double doubt = member_set_has(estimates->active, smallest->member) ? 1 : 2;

    if ((plan_members(&swapped.best) & main) != 0)
        prefer(ranking, &swapped.best, doubt * estimates->policy->main_gain);
}

/* Of two equal hosts or zones behind a slow link, that of the main member should work. */
static void prefer_place_of_main(const struct estimates *estimates, struct search search,
                                 enum layout_level level, struct ranking *ranking)
{
    const uint64_t pool = search.pool;

    FOR_EACH_MEMBER (member, pool) {
        if (!estimates->input->members[member].stays_main ||
            estimates->input->members[member].role == ROLE_STANDBY)
            continue;
        search.pool = places_neighbours(estimates->input, pool, member, level);
        if (search.pool == member_set_of(member) || (search.pool & plan_members(&ranking->best)))
            return;
        const struct ranking local = search_pool(estimates, search);

        if (member_set_has(plan_members(&local.best), member))
            prefer(ranking, &local.best, estimates->policy->main_gain);
    }
}

/* A probe is short, and a follower's competes with the group's exchanges, so it may show only a
 * part of a link's rate.  Trying a member for a few steps costs little, whereas its return from
 * standby would cost a transfer of the state. */
static void prefer_trying(const struct estimates *estimates, struct search search,
                          struct ranking *ranking)
{
    const uint64_t chosen = plan_members(&ranking->best);
    struct estimates hopeful = *estimates;
    const struct elastic_times *fastest =
        &estimates->times[find_least(estimates, search.pool, estimate_batch_ns)];
    uint64_t probed = 0;

    FOR_EACH_MEMBER (member, search.pool) {
        const struct plan_member *who = &estimates->input->members[member];
        const bool is_probed =
            who->role == ROLE_FOLLOWER || (who->role == ROLE_ACTIVE && !who->has_exchanged);

        if (!is_probed || who->times.rate_bps == 0)
            continue;
        probed |= member_set_of(member);
        estimate_scale_rates(&hopeful.times[member], 1 + estimates->policy->probe_error);
        if (who->role == ROLE_ACTIVE) { /* its only pass so far may have included compiling */
            hopeful.times[member].sample_ns = fastest->sample_ns;
            hopeful.times[member].leaf_ns = fastest->leaf_ns;
        }
    }
    if ((probed & ~chosen) == 0 || estimates->input->running.size < 2)
        return;
    hopeful.medium_bytes_per_s *= 1 + estimates->policy->probe_error;
    const struct plan hoped = search_pool(&hopeful, search).best;

    if ((plan_members(&hoped) & ~chosen) == 0 ||
        (1 + estimates->policy->switch_gain) * hoped.score_ns > ranking->best.score_ns)
        return;
    search =
        (struct search){plan_members(&hoped), hoped.is_local ? SEARCH_ROUNDS : SEARCH_STEPS, true};
    struct plan tried = search_pool(estimates, search).best;

    tried.score_ns = hoped.score_ns;
    if (tried.size > 1)
        prefer(ranking, &tried, 0);
}

/* A trial's figures are rough, so all its members stay if measuring them costs the run little. */
static void prefer_measuring(const struct estimates *estimates, struct search search,
                             struct ranking *ranking)
{
    const struct policy *policy = estimates->policy;

    search.pool &= estimates->active;
    search.uses_all = true;
    if (!estimates->input->is_trial || (search.pool & ~plan_members(&ranking->best)) == 0)
        return;
    const struct plan all = search_pool(estimates, search).best;
    const double run_ns = estimate_steps_left(estimates->job) * ranking->best.step_ns;

    if (policy->measured_exchanges * all.exchange_ns <= policy->trial_part * run_ns)
        prefer(ranking, &all, (double)INFINITY);
}

struct ranking candidates_search(const struct estimates *estimates, struct search search)
{
    const struct plan_job *job = estimates->job;
    struct ranking ranking = {.best.size = 0};

    assert(search.pool != 0);
    if (job->mode == ELASTIC_LOCAL || job->has_own_data || job->forces_rounds)
        search.modes = SEARCH_ROUNDS;
    if (job->batch == 0) {
        ranking.best = round_shares_list(estimates, search.pool);
        ranking.best.is_local = search.modes == SEARCH_ROUNDS || estimates->input->must_be_local;
        return ranking;
    }
    search.uses_all |=
        job->use_all || job->has_own_data; /* no other member has a slow one's data */
    ranking = search_pool(estimates, search);
    if (!search.uses_all)
        prefer_trying(estimates, search, &ranking);
    prefer_active(estimates, search, &ranking);
    prefer_main(estimates, search, &ranking);
    prefer_place_of_main(estimates, search, LAYOUT_ZONE, &ranking);
    prefer_place_of_main(estimates, search, LAYOUT_HOST, &ranking);
    prefer_measuring(estimates, search, &ranking);
    return ranking;
}
