/* SPDX-License-Identifier: MIT */
#include <coordinator/elastic/views.h>

#include <cluster/util/text.h>
#include <coordinator/elastic/backoff.h>
#include <coordinator/elastic/plan/candidates.h>
#include <coordinator/elastic/plan/cost.h>
#include <coordinator/elastic/plan/remedy.h>
#include <coordinator/elastic/refresh.h>
#include <coordinator/elastic/waiting.h>

#include <inttypes.h>
#include <limits.h>

/* One report may be lost, and the next one late. */
static const uint64_t heard_within_ns = UINT64_C(3) * REPORT_INTERVAL_NS;

enum { LOGGED_RANKS = 8 };

static struct members *members_of(struct elastic *job)
{
    return &job->life.members;
}

void views_want(struct elastic *job, enum change change)
{
    job->wanted = change > job->wanted ? change : job->wanted;
}

void views_send_note(struct elastic *job, const struct group_member *who, const char *text)
{
    struct members *members = members_of(job);
    const struct message head = {.kind = MSG_GROUP_NOTE};
    uint8_t body[BODY_REFUSE_MAX];

    actions_copy_body(members->out, member_send(members, who->member, head), body,
                      body_refuse_encode(text, body));
}

static struct roles_config roles_config(struct elastic *job)
{
    const uint64_t now = members_of(job)->now;

    return (struct roles_config){.table = &job->table,
                                 .leader = table_leader(&job->table),
                                 .running = &job->running,
                                 .map = &job->map,
                                 .use_all = job->use_all,
                                 .forces_rounds = job->forces_rounds,
                                 .policy = &job->policy,
                                 .is_halted = job->phase == ELASTIC_HALTING,
                                 .is_trial = job->began_as_trial,
                                 .slowdown = job->slowdown,
                                 .idle_ns = job->idling.idle_ns,
                                 .returns = job->returns,
                                 .view = job->view,
                                 .now_ns = now};
}

static uint64_t main_wait_end_ns(struct elastic *job)
{
    return members_of(job)->now + MAIN_GRACES * job->ending.grace_ns;
}

static bool is_main_called(struct elastic *job)
{
    for (const struct group_member *at = NULL; (at = table_next(&job->table, at));)
        if (at->is_called)
            return true;
    return false;
}

/* ---------- news from members ---------- */

/* Otherwise the outage may be the coordinator's. */
static bool is_any_heard(struct elastic *job)
{
    for (const struct group_member *at = NULL; (at = table_next(&job->table, at));)
        if (members_of(job)->now < at->reported_ns + heard_within_ns)
            return true;
    return false;
}

void views_on_absence(struct elastic *job, struct group_member *who)
{
    const struct roles_config config = roles_config(job);

    if (who->role >= ROLE_FOLLOWER && !job->use_all && is_any_heard(job))
        backoff_on_miss(&config, who, MISS_ABSENCE);
}

/* HALT asks a node that is about to exit to wait for BYE. */
static void on_leaving(struct elastic *job, const struct group_member *who)
{
    member_send(members_of(job), who->member, (struct message){.kind = MSG_HALT});
    views_want(job, who->role == ROLE_ACTIVE ? CHANGE_NOW : CHANGE_NONE);
    job->has_news = true;
}

static void put_off(struct elastic *job, struct group_member *who)
{
    who->retry_ns = members_of(job)->now + backoff_retry_ns(&job->policy, who);
    who->retries++;
}

static void on_behind(struct elastic *job, struct group_member *who)
{
    who->is_behind = true;
    who->transfer = 0;
    put_off(job, who);
    views_want(job, CHANGE_PLANNED);
}

/* A follower's first stall may be its compiler.  Each further attempt would cost a snapshot. */
static void note_stall(struct elastic *job, struct group_member *who, bool was_stalled)
{
    if (who->role == ROLE_STANDBY && was_stalled && !who->report.is_stalled)
        who->needs_state = true;
    if (who->role == ROLE_FOLLOWER && !was_stalled && who->report.is_stalled && who->retries > 0 &&
        !who->is_behind && !job->use_all)
        on_behind(job, who);
}

static bool fits_view(const struct elastic *job, const struct elastic_totals *totals)
{
    return totals->batch == job->running.batch && totals->micro_batch == job->running.micro_batch &&
           totals->has_costs == job->running.has_costs;
}

/* A run that turns out longer may allow rounds, in which a member is worth a share after all. */
static bool has_length_doubled(const struct elastic_totals *before,
                               const struct elastic_totals *now)
{
    const bool is_power_of_two = (now->passes & (now->passes - 1)) == 0;

    return before->steps_total > 0 && now->steps_total > before->steps_total && now->passes > 1 &&
           is_power_of_two;
}

void views_take_report(struct elastic *job, struct group_member *who,
                       const struct elastic_report *report)
{
    const struct elastic_report before = who->report;

    job->has_news |=
        !who->has_report || report->is_caught_up > before.is_caught_up ||
        report->is_stalled != before.is_stalled ||
        report->times.is_leaf_measured > before.times.is_leaf_measured ||
        (who->role == ROLE_FOLLOWER && report->times.rate_bps > 0 && before.times.rate_bps == 0) ||
        report->is_finished != before.is_finished || report->wants_stop > before.wants_stop;
    /* A member that only confirms a view of rounds must not cause the next.  Members that have
     * finished take no last round, so those views would follow each other without a pause. */
    const bool confirms_rounds = job->running.is_local && report->installed != before.installed;

    job->has_news |= who->role == ROLE_FOLLOWER && !confirms_rounds && report->wants_work &&
                     report->pace.is_waiting && !roles_is_any_working(&job->table);
    job->has_news |= report->fitness.verdict == FITNESS_PASSED &&
                     report->totals.comparison.phase != before.totals.comparison.phase;
    who->report = *report;
    who->has_report = true;
    who->reported_ns = members_of(job)->now;
    group_map_on_report(&job->map, &job->table, who, job->view);
    note_stall(job, who, before.is_stalled);
    idling_on_report(who, &before, &job->policy);
    if (who->role == ROLE_ACTIVE && has_length_doubled(&before.totals, &report->totals))
        backoff_on_loss(&job->table);
    who->member->plan.rate_bps = report->times.rate_bps;
}

void views_judge_report(struct elastic *job, const struct group_member *who,
                        const struct elastic_report *before)
{
    const struct elastic_report *report = &who->report;

    if (report->is_leaving && !before->is_leaving)
        on_leaving(job, who);
    if (who->role != ROLE_ACTIVE || report->installed != job->view)
        return;
    const struct elastic_totals totals = roles_totals(&job->table);

    if (job->phase == ELASTIC_HALTING && report->halted == job->halt && !report->is_view_over)
        views_want(job, CHANGE_NOW); /* the others would wait for it in vain */
    if (job->phase != ELASTIC_HALTING && report->is_view_over)
        views_want(job, CHANGE_PLANNED);
    if (report->is_stalled &&
        (job->phase == ELASTIC_HALTING || (!before->is_stalled && job->running.size > 1)))
        views_want(job, CHANGE_NOW);
    if (!fits_view(job, &totals))
        views_want(job, CHANGE_NOW);
}

void views_on_fault(struct elastic *job, struct group_member *sender, const struct message *head)
{
    struct group_member *other = table_by_id(&job->table, (uint32_t)head->fault.peer_id);

    if (!other)
        return;
    if (head->fault.cause == ELASTIC_FAULT_BEHIND && other->role == ROLE_FOLLOWER) {
        on_behind(job, other);
    } else if (head->fault.cause != FAULT_LINK) {
        return;
    } else if (sender->role >= ROLE_DONOR && other->role >= ROLE_DONOR) {
        views_want(job, CHANGE_NOW);
    } else if (sender->donor_id == other->member->id || other->donor_id == sender->member->id) {
        const bool is_receiver = sender->role == ROLE_FOLLOWER || refresh_is_running(sender);

        (is_receiver ? sender : other)->transfer = 0;
        views_want(job, CHANGE_PLANNED);
    }
}

/* ---------- a new view ---------- */

/* Without an active member, a follower may hold the longest history, so that must stop growing. */
static void halt(struct elastic *job)
{
    struct members *members = members_of(job);

    job->halting = table_count(&job->table, ROLE_ACTIVE) == 0 ? CHANGE_ALL : job->wanted;
    job->halt = ++members->view;
    job->halted_ns = members->now;
    job->phase = ELASTIC_HALTING;
    job->is_trial &= job->halting == CHANGE_PLANNED;
    const enum elastic_halt how = job->halting == CHANGE_ALL   ? HALT_ALL
                                  : job->halting == CHANGE_NOW ? HALT_NOW
                                                               : HALT_AFTER_EXCHANGE;

    for (struct group_member *at = NULL; (at = table_next(&job->table, at));) {
        at->must_halt = at->role == ROLE_ACTIVE || job->halting == CHANGE_ALL;
        if (at->must_halt)
            member_send(members, at->member,
                        (struct message){.kind = MSG_GROUP_HALT, .group_halt.mode = how});
    }
}

/* After a restart, the members that did the work may be a little later than those that did none. */
static bool may_lack_members(struct elastic *job, const struct group_member *leader)
{
    bool has_worker = job->view != 0;

    for (const struct group_member *at = NULL; (at = table_next(&job->table, at));)
        has_worker |= !at->report.pace.has_no_share;
    return members_of(job)->now < job->reconnected_ns &&
           (!has_worker || furthest_is_ahead_of(&job->furthest, leader));
}

/* A late member may be silent, and the next view does not depend on it if another was on time. */
static bool has_halted(struct elastic *job)
{
    const struct group_member *leader = table_leader(&job->table);
    const bool needs_late =
        !leader || leader->role != ROLE_ACTIVE || !group_member_is_willing(leader);

    for (const struct group_member *at = job->table.all; at < job->table.all + ELASTIC_MEMBERS_MAX;
         at++) {
        if (!at->member || !member_is_able(at->member) || (group_member_is_late(at) && !needs_late))
            continue;
        if (at->must_halt ? at->report.halted != job->halt : job->view == 0 && !at->has_report)
            return false;
    }
    return leader && !may_lack_members(job, leader);
}

/* Returns the number of levels at which a link lies between them. */
static int distance_between(const struct group_member *a, const struct group_member *b)
{
    return !group_map_shares(a, b, LAYOUT_HOST) + !group_map_shares(a, b, LAYOUT_ZONE);
}

/* Transfers are spread over the nearest members that can serve them.  One that has the end of the
 * receiver's pass counts as nearer than all that do not. */
static uint32_t choose_donor(const struct elastic_view *view, struct group_member *const *ranked,
                             uint32_t rank)
{
    uint32_t nearest = 0; /* if there is no other, it will first catch up itself */
    int least_distance = INT_MAX;

    for (uint32_t i = 0; i < view->count; i++) {
        const uint32_t donor = (rank + i) % view->count;
        const int detour =
            waiting_is_served_by(ranked[rank], ranked[donor]) ? 0 : LAYOUT_LEVELS + 1;
        const int distance = distance_between(ranked[rank], ranked[donor]) + detour;

        if (ranked[donor]->role >= ROLE_DONOR && (rank < view->size || donor < view->size) &&
            history_equal(ranked[donor]->report.history, view->start) &&
            distance < least_distance) {
            nearest = donor;
            least_distance = distance;
        }
    }
    return nearest;
}

static void assign_transfer(struct elastic *job, struct elastic_view *view,
                            struct group_member *const *ranked, uint32_t rank)
{
    struct group_member *who = ranked[rank];
    struct view_member *listed = &view->members[rank];
    uint32_t donor = 0;

    while (donor < view->size && ranked[donor]->member->id != who->donor_id)
        donor++;
    const bool continues = who->transfer != 0 && donor < view->size && donor != rank &&
                           history_equal(ranked[donor]->report.history, view->start);

    if (!continues) {
        const bool is_current =
            who->role >= ROLE_DONOR && history_equal(who->report.history, view->start);

        donor = is_current ? rank : choose_donor(view, ranked, rank);
        who->transfer = is_current ? 0 : ++job->transfers;
        who->report.is_caught_up = false;
        refresh_note_state(who, view->start, members_of(job)->now);
    }
    who->donor_id = who->transfer != 0 ? ranked[donor]->member->id : 0;
    listed->transfer = who->transfer;
    listed->donor = donor;
    listed->is_refresh = who->role == ROLE_STANDBY;
}

static void send_view(struct elastic *job, const struct group_member *who,
                      struct elastic_view *view)
{
    struct members *members = members_of(job);
    uint8_t body[ELASTIC_BODY_MAX];
    struct wire_cursor w = wire_writer(body, sizeof body);

    view->is_main = who->is_first;
    memcpy(view->link_bytes_per_s, who->link_bytes_per_s, sizeof view->link_bytes_per_s);
    wire_elastic_view(&w, view);
    actions_copy_body(members->out,
                      member_send(members, who->member, (struct message){.kind = MSG_GROUP_VIEW}),
                      body, w.len);
}

static void log_view(struct elastic *job, const struct plan *plan)
{
    char text[ACTION_TEXT_MAX] = "";

    if (plan->is_local && plan->size > 1)
        text_append(text, sizeof text, " codec=%s round_ms=%.0f", codec_name(plan->codec),
                    plan->period_ns / 1e6);
    if (plan_compresses_gradients(plan))
        text_append(text, sizeof text, " codec=%s", codec_name(plan->codec));
    if (plan->overlaps)
        text_append(text, sizeof text, " overlap=yes");
    for (uint32_t rank = 0; rank < plan->size && rank < LOGGED_RANKS; rank++)
        text_append(text, sizeof text, "%s%s:%" PRIu32, rank > 0 ? "," : " shares=",
                    job->table.all[plan->ranks[rank].member].member->name, plan->ranks[rank].count);
    actions_event(members_of(job)->out, EVENT_PLAN,
                  "view=%" PRIu64 " step=%" PRIu64 " nodes=%" PRIu32 " mode=%s%s%s", job->view,
                  job->life.step, plan->size, plan->is_local ? "local" : "sync", text,
                  plan->size > LOGGED_RANKS ? ",..." : "");
    if (plan->is_local && !job->running.is_local && plan->batch > 0) {
        actions_event(
            members_of(job)->out, EVENT_DECISION,
            "mode=local reason=\"a step takes %.1f ms in rounds, and an exchange %.1f ms\"",
            plan->step_ns / 1e6, plan->exchange_ns / 1e6);
    }
    if (plan->is_local < job->running.is_local) {
        actions_event(
            members_of(job)->out, EVENT_DECISION, "mode=sync reason=\"%s\"",
            job->table.fitness.verdict == FITNESS_FAILED
                ? job->table.fitness.cause
                : plan_reason_text(plan->compares ? REASON_COMPARING : REASON_ROUNDS_END));
    }
}

static void log_comparison(struct elastic *job, const struct plan *plan)
{
    const struct elastic_comparison comparison = roles_totals(&job->table).comparison;
    char text[ELASTIC_CAUSE_MAX];

    if (!job->running.compares || job->running.is_local || plan->compares ||
        comparison.result.step <= comparison.attempt_step)
        return;
    comparison_result_text(&comparison.result, text);
    actions_event(members_of(job)->out, EVENT_DECISION, "rounds=%s reason=\"%s\"",
                  comparison.result.are_rounds_worse ? "unsuited"
                  : comparison.result.is_unclear     ? "unclear"
                                                     : "passed",
                  text);
}

static void note_decision(struct elastic *job, const struct plan_input *input,
                          const struct plan_decision *decision, bool is_installed)
{
    const struct logged_decision entry = {.run = job->identity.run,
                                          .view = job->view,
                                          .step = job->life.step,
                                          .is_installed = is_installed,
                                          .policy = job->policy,
                                          .finetune = job->table.finetune,
                                          .input = *input,
                                          .decision = *decision};

    decision_log_add(&job->decisions, &job->life, &entry);
}

static void change_role(struct elastic *job, struct group_member *who, enum role role,
                        const char *why)
{
    struct actions *out = members_of(job)->out;
    const char *name = who->member->name;

    if (role == ROLE_STANDBY && who->role != ROLE_STANDBY && !who->report.is_leaving) {
        actions_event(out, EVENT_STANDBY, "node=%s reason=\"%s\"", name, why);
        if (!who->is_behind)
            put_off(job, who);
    } else if (role == ROLE_ACTIVE && who->role != ROLE_ACTIVE && job->running.size > 0) {
        actions_event(out, EVENT_ACTIVE, "node=%s reason=\"%s\"", name,
                      job->furthest.is_announced ? "it continues from an earlier state"
                                                 : "it has the group's state");
    }
    if (who->role == ROLE_ACTIVE && role == ROLE_STANDBY && group_member_is_late(who))
        lost_work_on_miss(&job->lost_work, who, job->view - 1);
    who->probed_id = 0;
    if (role == ROLE_ACTIVE)
        backoff_on_return(who, members_of(job)->now);
    if (role != who->role)
        who->stalls = (struct stalls){.count = 0};
    if (role != ROLE_STANDBY)
        who->member->plan.standby = STANDBY_NO;
    /* A member that fell behind gets these roles when no other can do the work.  It must then count
     * as willing, or a barrier or a further step of its script would wait for ever. */
    if (role == ROLE_FOLLOWER || role == ROLE_ACTIVE)
        who->is_behind = false;
    const bool keeps_transfer = who->role == (role == ROLE_STANDBY ? ROLE_STANDBY : ROLE_FOLLOWER);

    /* A member that was halted has ended its transfer. */
    if (!keeps_transfer || who->must_halt)
        who->transfer = 0;
    if (who->role == ROLE_ACTIVE)
        refresh_note_state(who, who->report.history, members_of(job)->now);
    if (role == ROLE_STANDBY && who->role != ROLE_STANDBY)
        who->standby_view = job->view;
    who->was_follower = who->role == ROLE_FOLLOWER;
    who->has_followed |= who->was_follower;
    who->role = role;
    who->needs_state = false;
    who->must_halt = false;
}

static bool needs_trial(const struct roles_config *config, const struct plan *plan)
{
    bool has_speed = false, has_rate = false;

    for (uint32_t rank = 0; rank < plan->size; rank++) {
        has_speed |= config->table->all[plan->ranks[rank].member].report.times.sample_ns > 0;
        has_rate |= config->table->all[plan->ranks[rank].member].report.times.rate_bps > 0;
    }
    return elastic_is_probed(&config->leader->model) && !plan->is_local && plan->batch > 0 &&
           plan->size > 1 && !(has_speed && has_rate);
}

static struct elastic_view new_view(const struct roles_config *config, const struct plan *plan)
{
    return (struct elastic_view){.start = config->leader->report.history,
                                 .size = plan->size,
                                 .batch = plan->batch,
                                 .micro_batch = plan->micro_batch,
                                 .is_local = plan->is_local,
                                 .has_costs = plan->has_costs,
                                 .is_trial = needs_trial(config, plan),
                                 .ends_rounds = plan->ends_rounds,
                                 .overlaps = plan->overlaps,
                                 .codec = plan->is_local ? plan->codec : CODEC_F32,
                                 .gradient_codec = plan->is_local ? CODEC_F32 : plan->codec,
                                 .schedule = plan->schedule,
                                 .round_steps_max = plan->round_steps_max,
                                 .period_ns = (uint64_t)plan->period_ns};
}

static void begin_installing(struct elastic *job, const struct plan *plan, bool is_trial)
{
    assert(job->phase == ELASTIC_HALTING);
    job->returns += job->running.ends_rounds && job->running.size > 1 && !job->running.compares;
    /* New shares alone do not interrupt the observation of a slowdown. */
    if (!candidates_are_alike(plan, &job->running)) {
        job->slowdown = (struct slowdown){.gain_ns = 0};
        job->idling = (struct idling){.idle_ns = 0};
    }
    job->began_as_trial = is_trial;
    job->running = *plan;
    job->is_trial = is_trial;
    job->trial_end_ns = job->halted_ns = 0;
    job->installed_ns = members_of(job)->now;
    job->phase = ELASTIC_INSTALLING;
    job->wanted = job->halting = CHANGE_NONE;
}

/* Members that only hold the state do not take the run back. */
static void announce_going_back(struct elastic *job, const struct roles_config *config,
                                const struct plan *plan, char notice[BODY_TEXT_MAX])
{
    for (uint32_t rank = 0; rank < plan->size && !notice[0]; rank++)
        if (!group_member_is_done(&job->table.all[plan->ranks[rank].member]))
            furthest_announce(&job->furthest, config->leader, members_of(job)->out, notice);
    if (notice[0] || config->leader->report.totals.steps > job->life.step)
        job->life.step = config->leader->report.totals.steps;
}

/* The rates alone would recall a member whose measured steps did not pay.  On a link that needs
 * compression that is expensive, so its first miss counts as a repeated one. */
static void note_lack_of_gain(const struct roles_config *config, struct group_member *who)
{
    if (who->role == ROLE_ACTIVE && who->report.exchanges >= config->policy->measured_exchanges &&
        plan_compresses_gradients(config->running) && !who->is_first)
        who->backoff.forgotten_ns = UINT64_MAX;
    backoff_on_miss(config, who, MISS_GAIN);
}

/* A follower has been sent exact totals until its link turned out slow.  Once those outweigh two
 * snapshots, it catches up sooner from a new one. */
static void drop_long_backlogs(const struct roles_config *config, const struct plan *plan)
{
    const uint64_t totals_max = 2 * COST_STATE_FLOATS;
    const uint64_t position = config->leader->report.history.position;

    if (config->running->is_local || config->running->codec != CODEC_F32 || !plan->serves_follower)
        return;
    for (struct group_member *at = NULL; (at = table_next(config->table, at));)
        if (at->role == ROLE_FOLLOWER && position > at->refreshed.position + totals_max &&
            position > at->report.history.position + totals_max)
            at->transfer = 0;
}

void views_install(struct elastic *job)
{
    const struct roles_config config = roles_config(job);
    char reasons[ELASTIC_MEMBERS_MAX][BODY_TEXT_MAX] = {""}, notice[BODY_TEXT_MAX] = "";
    struct group_member *ranked[ELASTIC_MEMBERS_MAX];
    struct roles roles;

    roles_choose(&config, &roles);
    const struct plan *plan = &roles.decision.winner;
    struct elastic_view view = new_view(&config, plan);

    view.group = job->identity.group;
    view.has_deadlines = !job->use_all && !roles.main.is_called;
    view.run = job->identity.run;
    /* Members draw their samples from the first view's seed at once, so only work replaces it. */
    if (!job->has_seed || config.leader->report.history.samples > 0)
        job->seed = config.leader->report.seed;
    job->has_seed = true;
    view.seed = job->seed;
    view.awaits_main = roles.main.is_awaited;
    announce_going_back(job, &config, plan, notice);
    job->view = ++members_of(job)->view;
    drop_long_backlogs(&config, plan);
    log_comparison(job, plan);
    log_view(job, plan);
    note_decision(job, &roles.input, &roles.decision, true);
    for (; view.count < view.size; view.count++)
        ranked[view.count] = &job->table.all[plan->ranks[view.count].member];
    for (struct group_member *at = NULL; (at = table_next(&job->table, at));)
        if (roles.decision.roles[at - job->table.all] == ROLE_STANDBY)
            roles_explain(&config, &roles, at, reasons[at - job->table.all]);
    for (struct group_member *at = NULL; (at = table_next(&job->table, at));) {
        if ((at->role == ROLE_ACTIVE || at->role == ROLE_FOLLOWER) &&
            roles.decision.roles[at - job->table.all] == ROLE_STANDBY &&
            group_member_is_willing(at) && !job->use_all && !roles.main.is_called)
            note_lack_of_gain(&config, at);
        waiting_update(at, roles.decision.roles[at - job->table.all], config.leader);
        change_role(job, at, roles.decision.roles[at - job->table.all],
                    reasons[at - job->table.all]);
        if (at->role == ROLE_FOLLOWER || at->role == ROLE_DONOR || refresh_is_wanted(&config, at))
            ranked[view.count++] = at;
        else if (at->role == ROLE_STANDBY)
            at->transfer = 0;
    }
    view.wanted_ends = waiting_passes(&job->table, config.leader);
    main_role_install(roles.main, &job->table, main_wait_end_ns(job));
    for (uint32_t rank = 0; rank < view.count; rank++) {
        view.members[rank].peer = member_as_peer(ranked[rank]->member, rank);
        view.members[rank].share = rank < view.size ? plan->ranks[rank].count : 0;
        view.members[rank].speed = plan->ranks[rank].speed;
        assign_transfer(job, &view, ranked, rank);
    }
    group_map_install(&job->map, ranked, &view);
    for (; view.rank < view.count; view.rank++) {
        const struct group_member *who = ranked[view.rank];
        const char *reason = who->role == ROLE_STANDBY ? reasons[who - job->table.all] : notice;

        memcpy(view.reason, reason, sizeof view.reason);
        send_view(job, who, &view);
    }
    for (const struct group_member *at = NULL; (at = table_next(&job->table, at));) {
        memcpy(view.reason, reasons[at - job->table.all], sizeof view.reason);
        if (at->role == ROLE_STANDBY && !refresh_is_running(at))
            send_view(job, at, &view);
    }
    begin_installing(job, plan, view.is_trial);
}

static void send_start(struct elastic *job, enum elastic_start what)
{
    for (uint32_t rank = 0; rank < job->running.size; rank++)
        member_send(members_of(job), job->table.all[job->running.ranks[rank].member].member,
                    (struct message){.kind = MSG_GROUP_START, .group_start.phase = what});
}

static void start_when_installed(struct elastic *job)
{
    for (uint32_t rank = 0; rank < job->running.size; rank++)
        if (job->table.all[job->running.ranks[rank].member].report.installed != job->view)
            return;
    send_start(job, START_VIEW);
    job->phase = ELASTIC_RUNNING;
}

/* ---------- while a view runs ---------- */

static void judge_trial(struct elastic *job)
{
    const uint64_t now = members_of(job)->now;
    uint32_t tried = 0;
    struct roles roles;

    for (uint32_t rank = 0; rank < job->running.size; rank++)
        tried += job->table.all[job->running.ranks[rank].member].report.has_tried ||
                 job->table.all[job->running.ranks[rank].member].report.is_finished;
    if (tried > 0 && job->trial_end_ns == 0)
        job->trial_end_ns = now + (uint64_t)(1e9 * job->policy.long_pause_s);
    if (tried == 0 || (tried < job->running.size && now < job->trial_end_ns))
        return;
    const struct roles_config config = roles_config(job);

    job->is_trial = false;
    roles_choose(&config, &roles);
    note_decision(job, &roles.input, &roles.decision, false);
    if (roles.decision.drops_trial) {
        views_want(job, CHANGE_NOW);
        return;
    }
    if (roles.needs_view && job->phase == ELASTIC_RUNNING) {
        views_want(job, CHANGE_PLANNED);
        halt(job); /* before the start, so that the first exchange ends the view */
    }
    send_start(job, START_AFTER_TRIAL);
}

static bool is_measured(struct elastic *job, double exchanges)
{
    for (const struct group_member *at = NULL; (at = table_next(&job->table, at));)
        if (at->role == ROLE_ACTIVE && (at->report.exchanges < exchanges || at->report.is_finished))
            return false;
    return true;
}

/* A member that has finished stays until it holds up another, or until all active ones have. */
static bool is_finishing(struct elastic *job)
{
    uint32_t finished = 0;

    for (const struct group_member *at = NULL; (at = table_next(&job->table, at));)
        finished += at->role == ROLE_ACTIVE && at->report.is_finished;
    return finished > 0 && finished < job->running.size;
}

/* Whether the next view will drop what the active members compute.  Their reports may be old. */
static bool is_outdated(const struct elastic *job, const struct group_member *leader)
{
    for (uint32_t rank = 0; rank < job->running.size; rank++)
        if (!history_is_longer(leader->report.history,
                               job->table.all[job->running.ranks[rank].member].report.history))
            return false;
    return leader->role == ROLE_NEW;
}

static void offer_rounds(struct elastic *job, const struct plan_input *input)
{
    char text[BODY_TEXT_MAX];

    if (job->has_offered_rounds || !remedy_offer_rounds(&job->policy, input, text))
        return;
    job->has_offered_rounds = true;
    actions_event(members_of(job)->out, EVENT_HINT, "reason=\"%s\"", text);
    for (const struct group_member *at = NULL; (at = table_next(&job->table, at));)
        if (at->is_first)
            views_send_note(job, at, text);
}

static void review(struct elastic *job)
{
    const uint64_t now = members_of(job)->now;
    struct roles roles;

    if (is_finishing(job) ||
        (!job->has_news && (now < job->review_ns || job->is_trial || !is_measured(job, 0))))
        return;
    const struct roles_config config = roles_config(job);

    job->review_ns = job->has_news ? job->review_ns : now + (uint64_t)(1e9 * job->policy.review_s);
    job->has_news = false;
    roles_choose(&config, &roles);
    roles_advise(&config, &roles.input);
    note_decision(job, &roles.input, &roles.decision, false);
    slowdown_observe(&job->slowdown, &job->policy, &roles.input, &roles.decision, now);
    if (is_measured(job, job->policy.measured_exchanges))
        idling_observe(&job->idling, &config, roles.input.job.steps);
    if (roles.needs_view)
        views_want(job, is_outdated(job, config.leader) ? CHANGE_NOW : CHANGE_PLANNED);
    else
        offer_rounds(job, &roles.input);
}

void views_check(struct elastic *job)
{
    assert(job->phase == ELASTIC_HALTING || job->halting == CHANGE_NONE);
    assert(job->phase == ELASTIC_HALTING || job->view > job->halt);
    assert(table_count(&job->table, ROLE_ACTIVE) <= job->running.size);
    assert(!job->is_trial || !job->running.is_local);
    assert(!job->running.ends_rounds || job->running.is_local);
}

bool views_advance(struct elastic *job)
{
    group_map_advance(&job->map, &job->table, members_of(job)->now);
    if (job->phase == ELASTIC_INSTALLING && job->wanted < CHANGE_NOW)
        start_when_installed(job);
    const bool is_whole = table_count(&job->table, ROLE_ACTIVE) == job->running.size;

    if (job->is_trial && job->phase != ELASTIC_INSTALLING && job->wanted < CHANGE_NOW && is_whole)
        judge_trial(job);
    if (job->phase == ELASTIC_RUNNING && job->wanted == CHANGE_NONE && is_whole)
        review(job);
    if (job->phase == ELASTIC_HALTING && table_count(&job->table, ROLE_ACTIVE) == 0)
        views_want(job, CHANGE_ALL);
    if (job->wanted > job->halting &&
        (job->phase != ELASTIC_INSTALLING || job->wanted >= CHANGE_NOW))
        halt(job);
    return job->phase == ELASTIC_HALTING && has_halted(job);
}

static void keep_deadlines(struct elastic *job)
{
    const struct roles_config config = roles_config(job);
    const struct deadline_view view = {job->view, job->installed_ns, job->halted_ns};

    if (!config.leader)
        return;
    deadline_describe(&config, job->view);
    if (ending_has_begun(&job->ending))
        return;
    job->has_news |= backoff_advance(&config);
    if (job->view == 0 || job->wanted >= CHANGE_NOW || job->use_all || is_main_called(job) ||
        table_count(&job->table, ROLE_ACTIVE) < job->running.size)
        return;
    const enum deadline_verdict verdict = deadline_check(&job->deadlines, &config, view);

    if (verdict != DEADLINE_MET)
        views_want(job, verdict == DEADLINE_MISSED ? CHANGE_NOW : CHANGE_PLANNED);
}

static void attend_to_main(struct elastic *job)
{
    main_role_tick(&job->table, members_of(job)->now, main_wait_end_ns(job));
    for (struct group_member *at = NULL; (at = table_next(&job->table, at));) {
        if (!at->is_called || at->is_behind || !main_role_is_overdue(at, members_of(job)->now) ||
            ending_has_begun(&job->ending))
            continue;
        on_behind(job, at);
        views_want(job, CHANGE_NOW); /* a planned halt would wait for it too */
    }
    if (job->phase != ELASTIC_RUNNING || ending_has_begun(&job->ending) || is_finishing(job))
        return;
    const struct roles_config config = roles_config(job);
    const struct group_member *needed = main_role_find_needed(&job->table, config.now_ns);

    for (const struct group_member *at = NULL;
         config.leader && (at = table_next(&job->table, at));) {
        const bool changes_call = at == needed ? at->role != ROLE_ACTIVE : at->is_called;

        if (changes_call || main_role_is_overdue(at, config.now_ns) ||
            refresh_is_wanted(&config, at) != refresh_is_running(at))
            views_want(job, CHANGE_PLANNED);
    }
}

void views_tick(struct elastic *job)
{
    keep_deadlines(job);
    attend_to_main(job);
    for (struct group_member *at = NULL; (at = table_next(&job->table, at));) {
        if (at->role != ROLE_STANDBY || members_of(job)->now < at->retry_ns ||
            refresh_is_running(at))
            continue;
        at->is_behind = false;
        at->needs_state = job->running.size == 1;
        at->stale_sample_ns = at->report.times.sample_ns;
        put_off(job, at);
        job->has_news = true;
    }
}
