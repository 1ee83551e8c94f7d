/* SPDX-License-Identifier: MIT */
#include <coordinator/elastic/elastic.h>

#include <cluster/util/text.h>
#include <coordinator/elastic/backoff.h>
#include <coordinator/elastic/tally_text.h>
#include <coordinator/elastic/views.h>
#include <nn/nn.h>

#include <inttypes.h>

static const uint64_t reconnect_ns = 10000000000; /* for all members to find a new coordinator */

enum {
    STOP_GRACES = 10, /* for the ranks of a split model to write a checkpoint */
    RECORDS_MAX = 1024
};

static struct members *members_of(struct elastic *job)
{
    return &job->life.members;
}

static struct stages_config stages_config(struct elastic *job)
{
    return (struct stages_config){.life = &job->life,
                                  .table = &job->table,
                                  .grace_ns = job->use_all ? 0 : job->ending.grace_ns,
                                  .reconnected_ns = job->reconnected_ns,
                                  .step_ns = job->step_ns};
}

/* ---------- the summary ---------- */

static bool close_tally(struct elastic *job)
{
    const struct elastic_totals totals = roles_totals(&job->table);

    return tally_close(&job->tally, &totals, job->table.finetune.prefix_samples,
                       members_of(job)->now);
}

static void send_part(struct elastic *job, const struct group_member *who)
{
    const struct tally_entry *entry = tally_find(&job->tally, who);
    char part[BODY_TEXT_MAX], text[BODY_TEXT_MAX];

    if (!entry)
        return;
    tally_text_part(&job->tally, entry, part);
    text_format(text, sizeof text, "this member %s", part);
    views_send_note(job, who, text);
}

static void log_summary(void *out, const char *line)
{
    actions_event(out, EVENT_SUMMARY, "%s", line);
}

/* The home member is sent nothing, since its user has the coordinator's log. */
static void summarize(struct elastic *job)
{
    const struct tally *tally = &job->tally;
    struct actions *out = members_of(job)->out;
    char text[BODY_TEXT_MAX];

    job->is_summarized = close_tally(job);
    if (!job->is_summarized)
        return;
    tally_text_lines(tally, log_summary, out);
    tally_text_saving(tally, text);
    for (const struct group_member *at = NULL; (at = table_next(&job->table, at));) {
        if (at->report.is_home || at->report.is_leaving)
            continue;
        send_part(job, at);
        views_send_note(job, at, text);
    }
}

static void count_work(struct elastic *job, struct group_member *who, bool was_leaving)
{
    if (ending_has_begun(&job->ending))
        return;
    if (who->role == ROLE_ACTIVE)
        who->standby_reason[0] = '\0';
    tally_on_report(&job->tally, who, &job->running,
                    plan_find(&job->running, table_index(&job->table, who)), job->life.step);
    if (who->report.is_leaving && !was_leaving && !who->report.is_home && close_tally(job))
        send_part(job, who);
}

/* ---------- members ---------- */

static void welcome(void *state, struct member *member, struct action *action)
{
    (void)state;
    (void)member;
    action->head.welcome.purpose = PURPOSE_GROUP;
    actions_copy_body(members_of(state)->out, action, &(uint8_t){ELASTIC_MEMBERS_MAX}, 1);
}

/* Whoever depends on it needs a new view. */
static void forget(struct elastic *job, struct group_member *who)
{
    tally_on_departure(&job->tally, who, TALLY_LOST, job->life.step);
    lost_work_on_loss(&job->lost_work, who, job->view, members_of(job)->out);
    if (who->role >= ROLE_FOLLOWER || who->is_first || who->transfer != 0)
        views_want(job, who->role <= ROLE_FOLLOWER ? CHANGE_PLANNED : CHANGE_NOW);
    if (who->role == ROLE_ACTIVE)
        backoff_on_loss(&job->table);
    *who = (struct group_member){.member = NULL};
}

static void refuse_surplus(struct elastic *job, struct member *member, int count_max,
                           char why[ACTION_TEXT_MAX])
{
    text_format(why, ACTION_TEXT_MAX, "the group already has the maximum of %d members", count_max);
    member_refuse(members_of(job), member, why, false);
}

static bool member_up(void *state, struct member *member, const struct body_ready *ready,
                      char *details)
{
    struct elastic *job = state;

    if (ready->fingerprint != 0 && ready->fingerprint != job->identity.group) {
        member_refuse(members_of(job), member,
                      "it is left over from a different group; a coordinator continues a group "
                      "only with the same --out, and only if it had not ended",
                      true);
        return false;
    }
    if (table_add(&job->table, member))
        return true;
    refuse_surplus(job, member, SPLIT_RANKS_MAX, details);
    return false;
}

static void member_down(void *state, struct member *member, enum member_end end, char *details)
{
    struct elastic *job = state;
    struct group_member *who = table_find(&job->table, member);

    text_append(details, ACTION_TEXT_MAX, " step=%" PRIu64, job->life.step);
    if (!who)
        return;
    if (end == MEMBER_LEFT)
        tally_on_departure(&job->tally, who, TALLY_LEFT, job->life.step);
    forget(job, who);
}

/* It keeps its connection, and comes back as a new member with the history that it has. */
static void member_absent(void *state, struct member *member, char *details)
{
    struct elastic *job = state;
    struct group_member *who = table_find(&job->table, member);

    text_append(details, ACTION_TEXT_MAX, " step=%" PRIu64, job->life.step);
    if (!who)
        return;
    if (!job->is_split)
        views_on_absence(job, who);
    const bool was_at_work = who->role == ROLE_ACTIVE && !group_member_is_done(who);
    const struct group_member kept = {
        .member = member,
        .backoff = who->backoff,
        .rank = who->rank,
        .role =
            who->role == ROLE_STANDBY && who->backoff.miss != MISS_NONE ? ROLE_STANDBY : ROLE_NEW,
        .report = {.is_home = who->report.is_home, .ends_passes = who->report.ends_passes},
        .waits_in = who->waits_in,
        .has_model = who->has_model,
        .model = who->model,
        .model_hash = who->model_hash,
        .cut_off_ns = was_at_work ? members_of(job)->now : who->cut_off_ns,
        .is_missed = who->is_missed || was_at_work};

    forget(job, who);
    *who = kept;
}

/* It may still be in a view that the others have left. */
static void member_returned(void *state, struct member *member, char *details)
{
    struct elastic *job = state;
    struct group_member *who = table_find(&job->table, member);

    text_append(details, ACTION_TEXT_MAX, " step=%" PRIu64, job->life.step);
    if (!who)
        return;
    who->return_halt = ++members_of(job)->view;
    member_send(members_of(job), member,
                (struct message){.kind = MSG_GROUP_HALT, .group_halt.mode = HALT_ALL});
}

/* false: it has been refused. */
static bool screen(struct elastic *job, struct group_member *who)
{
    char why[BODY_TEXT_MAX];

    if (job->identity.run != 0
            ? identity_admits(&job->identity, &job->table, who, why)
            : job->wanted_run == 0 || identity_admits_to(job->wanted_run, who, why)) {
        job->table.is_fine_tuning |= job->identity.run != 0 && who->model.is_fine_tuning;
        if (job->identity.run != 0) {
            job->identity.model = who->model_hash;
            job->has_news |= table_note_fitness(&job->table, who);
        }
        return true;
    }
    member_refuse(members_of(job), who->member, why, true);
    forget(job, who);
    return false;
}

static void choose_run(struct elastic *job)
{
    struct actions *out = members_of(job)->out;

    identity_choose(&job->identity, &job->table, job->wanted_run);
    job->has_seed = false;
    if (job->default_run != 0 && job->identity.run == job->identity.group) /* it starts anew */
        job->identity.run = job->default_run;
    actions_event(out, EVENT_RUN, "id=%016" PRIx64, job->identity.run);
    for (struct group_member *at = NULL; (at = table_next(&job->table, at));)
        if (screen(job, at))
            furthest_note(&job->furthest, &job->table, at, 0, out);
    if (job->furthest.history.samples > 0 && !job->is_restart)
        actions_event(out, EVENT_DECISION,
                      "run=%016" PRIx64 " step=%" PRIu64 " reason=\"%s has its newest checkpoint\"",
                      job->identity.run, job->furthest.steps, job->furthest.holder);
}

/* A script that failed before its first step may come back with other settings. */
static void forget_unused_run(struct elastic *job)
{
    if (job->phase != ELASTIC_HALTING || job->furthest.history.samples > 0 ||
        job->identity.passes > 0 || ending_has_begun(&job->ending))
        return;
    for (uint32_t i = 0; i < table_size(&job->table); i++)
        if (job->table.all[i].member)
            return;
    job->identity = (struct run_identity){.group = job->identity.group};
    job->furthest = (struct furthest){.steps = 0};
    job->table.is_fine_tuning = false;
    job->table.fitness = (struct elastic_fitness){.verdict = FITNESS_UNSTATED};
    job->tally.count = 0;
    job->tally.begun_ns = 0;
}

/* ---------- messages ---------- */

/* Steps are reported a few times a second, so those between two reports share their mean loss. */
static void record_steps(struct elastic *job, const struct elastic_totals *totals)
{
    const struct elastic_totals before = job->totals;
    const uint64_t now = members_of(job)->now, elapsed_ns = now - job->recorded_ns;
    const bool is_first = job->recorded_ns == 0;

    if (!is_first && totals->steps == before.steps)
        return;
    job->totals = *totals;
    job->recorded_ns = now;
    job->life.step = totals->steps;
    if (is_first || totals->steps < before.steps || totals->samples <= before.samples)
        return;
    const uint64_t steps = totals->steps - before.steps, samples = totals->samples - before.samples;
    const uint64_t count = steps < RECORDS_MAX ? steps : RECORDS_MAX;

    job->step_ns = elapsed_ns / steps;
    for (uint64_t i = 0; i < count; i++) {
        lifecycle_record(&job->life,
                         (struct record){.kind = RECORD_STEP,
                                         .step = totals->steps - count + i,
                                         .epoch = totals->epoch,
                                         .samples = (samples + i) / count,
                                         .loss = loss_mean_since(totals->loss, before.loss),
                                         .more_follow = i + 1 < count,
                                         .taken_ns = elapsed_ns / count});
    }
}

static void note_history(struct elastic *job, const struct group_member *who,
                         const struct elastic_report *before)
{
    const struct elastic_report *report = &who->report;
    const uint32_t known = before->installed == job->view ? before->exchanges : 0;
    const bool has_exchanged = report->installed == job->view && report->exchanges > known;

    identity_learn(&job->identity, &report->totals);
    furthest_note(&job->furthest, &job->table, who, has_exchanged ? job->view : 0,
                  members_of(job)->out);
    if (has_exchanged && !job->running.is_local)
        lost_work_on_step(&job->lost_work, job->view);
    /* The view may still be that of a member which has just become absent. */
    for (uint32_t i = 0; has_exchanged && job->phase == ELASTIC_RUNNING &&
                         job->wanted < CHANGE_NOW && i < table_size(&job->table);
         i++)
        job->table.all[i].is_missed = false;
}

/* Ranks find their checkpoint together, so they learn their run only in their first view. */
static void on_rank_report(struct elastic *job, struct group_member *who,
                           const struct elastic_report *report)
{
    const struct elastic_report before = who->report;

    who->report = *report;
    who->has_report = true;
    who->reported_ns = members_of(job)->now;
    if (who->role == ROLE_ACTIVE && report->history.samples > 0 && job->wanted_run == 0 &&
        job->furthest.history.samples == 0 && report->run != job->identity.run) {
        job->identity.run = report->run;
        actions_event(members_of(job)->out, EVENT_RUN, "id=%016" PRIx64, job->identity.run);
    }
    if (!screen(job, who) || job->identity.run == 0)
        return;
    note_history(job, who, &before);
    if (who->is_first && who->split.is_planned)
        record_steps(job, &report->totals);
}

static void on_report(struct elastic *job, struct group_member *who,
                      const struct elastic_report *report)
{
    const struct elastic_report before = who->report;

    views_take_report(job, who, report);
    if (!screen(job, who))
        return;
    if (job->identity.run != 0)
        note_history(job, who, &before);
    count_work(job, who, before.is_leaving);
    views_judge_report(job, who, &before);
    if (who->role != ROLE_ACTIVE || report->installed != job->view)
        return;
    const struct elastic_totals totals = roles_totals(&job->table);

    record_steps(job, &totals);
}

static void relay(struct elastic *job, const struct input *input)
{
    const struct member *to = members_by_id(members_of(job), input->head.chunk.receiver_id);
    struct actions *out = members_of(job)->out;

    if (to)
        actions_copy_body(out, actions_send(out, to->conn, input->head), input->body,
                          input->body_len);
}

/* false: the message is malformed. */
static bool on_bulletin(struct elastic *job, const struct group_member *who,
                        const struct input *input)
{
    struct members *members = members_of(job);
    const struct message head = {.kind = MSG_GROUP_BULLETIN};

    if (input->body_len == 0 || input->body_len > ELASTIC_BULLETIN_MAX)
        return false;
    if (!group_member_is_present(who)) /* it is not known to belong to the run */
        return true;
    for (const struct group_member *at = NULL; (at = table_next(&job->table, at));)
        if (at != who)
            actions_copy_body(members->out, member_send(members, at->member, head), input->body,
                              input->body_len);
    return true;
}

/* false: the message is malformed.  `who` may be free afterwards. */
static bool on_describe(struct elastic *job, struct group_member *who, const struct input *input)
{
    struct wire_cursor r = wire_reader(input->body, input->body_len);
    char why[ACTION_TEXT_MAX];

    wire_elastic_model(&r, &who->model);
    if (!read_done(&r))
        return false;
    who->has_model = true;
    who->model_hash = nn_hash64(input->body, input->body_len - ELASTIC_MODEL_HINTS_LEN);
    if (who->model.mode != ELASTIC_SPLIT && !table_move_forward(&job->table, who)) {
        refuse_surplus(job, who->member, ELASTIC_MEMBERS_MAX, why);
        forget(job, who);
    }
    return true;
}

static void on_message(void *state, struct member *member, const struct input *input)
{
    struct elastic *job = state;
    struct group_member *who = table_find(&job->table, member);
    struct wire_cursor r = wire_reader(input->body, input->body_len);
    struct elastic_report report = {.installed = 0};
    bool is_valid = true;

    if (!who)
        return;
    if (input->head.kind == MSG_CHUNK) {
        relay(job, input);
    } else if (input->head.kind == MSG_FAULT) {
        views_on_fault(job, who, &input->head);
    } else if (input->head.kind == MSG_GROUP_DESCRIBE && !who->has_model) {
        is_valid = on_describe(job, who, input);
    } else if (input->head.kind == MSG_GROUP_REPORT) {
        wire_elastic_report(&r, &report);
        is_valid = who->has_model && read_done(&r);
        if (is_valid && report.halted >= who->return_halt)
            (who->model.mode == ELASTIC_SPLIT ? on_rank_report : on_report)(job, who, &report);
    } else if (input->head.kind == MSG_GROUP_BULLETIN) {
        is_valid = on_bulletin(job, who, input);
    } else if (input->head.kind == MSG_SPLIT_REPORT) {
        is_valid =
            who->model.mode == ELASTIC_SPLIT && stages_on_report(who, input, members_of(job)->out);
    }
    if (!is_valid)
        member_drop(members_of(job), member, MEMBER_PROTOCOL);
}

/* ---------- the job ---------- */

/* `drain` counts the members that are not joining, so this follows every change of a role. */
static void mark_joining(struct elastic *job)
{
    if (job->is_split || !table_leader(&job->table))
        return;
    /* table_next would skip the members that have not reported yet. */
    for (uint32_t i = 0; i < table_size(&job->table); i++) {
        const struct group_member *who = &job->table.all[i];

        if (who->member)
            who->member->plan.is_joining = who->role == ROLE_FOLLOWER || who->role == ROLE_NEW;
    }
}

static void advance_views(struct elastic *job)
{
    if (!views_advance(job))
        return;
    if (job->identity.run == 0)
        choose_run(job);
    const struct group_member *leader = table_leader(&job->table);

    if (job->tally.begun_ns == 0 && leader)
        tally_begin(&job->tally, &leader->report, members_of(job)->now);
    views_install(job);
}

/* Before the run is chosen, one rank of a split model is enough to delay the choice. */
static void note_kind(struct elastic *job)
{
    if (table_next(&job->table, NULL))
        job->is_split = false;
    for (const struct group_member *at = NULL; (at = table_next(&job->table, at));)
        job->is_split |= at->model.mode == ELASTIC_SPLIT;
}

static void advance_stages(struct elastic *job)
{
    const struct stages_config config = stages_config(job);

    job->stages.is_broken |= job->wanted >= CHANGE_NOW;
    if (!stages_advance(&job->stages, &config))
        return;
    if (job->identity.run == 0)
        choose_run(job);
    note_kind(job);
    if (!job->is_split)
        return;
    stages_install(&job->stages, &config, job->identity.group, job->identity.run);
    job->view = job->stages.view;
    job->wanted = job->halting = CHANGE_NONE;
}

static void advance(void *state)
{
    struct elastic *job = state;
    struct members *members = members_of(job);
    const bool was_ending = ending_has_begun(&job->ending);

    note_kind(job);
    if (!job->is_split)
        views_check(job);
    if (job->reconnected_ns == 0)
        job->reconnected_ns = members->now + (job->is_restart ? reconnect_ns : 0);
    if (!job->is_split)
        ending_dismiss_leavers(&job->ending, members, &job->table);
    if (job->identity.run != 0 && (was_ending || members->now >= job->reconnected_ns))
        ending_advance(&job->ending, &job->life, &job->table, &job->furthest);
    if (ending_has_begun(&job->ending)) {
        const struct elastic_totals totals = roles_totals(&job->table);

        if (!was_ending) {
            record_steps(job, &totals);
            summarize(job);
        }
        mark_joining(job);
        return;
    }
    job->is_summarized = false;
    if (was_ending) /* the members that were asked to save have left their view */
        views_want(job, CHANGE_ALL);
    (job->is_split ? advance_stages : advance_views)(job);
    mark_joining(job);
    forget_unused_run(job);
}

static void tick(void *state)
{
    struct elastic *job = state;
    const struct stages_config config = stages_config(job);

    if (job->is_split)
        stages_describe(&config);
    else
        views_tick(job);
}

static void ignore_job(void *state)
{
    (void)state;
}

static void ignore_member(void *state, struct member *member)
{
    (void)state;
    (void)member;
}

static void interrupt(void *state, enum exit_code code, const char *text)
{
    struct elastic *job = state;
    const struct stages_config config = stages_config(job);
    const uint64_t until_ns = members_of(job)->now + STOP_GRACES * job->ending.grace_ns;

    if (job->is_split && code == EXIT_STOPPED && !ending_has_begun(&job->ending))
        stages_stop(&job->stages, &config, until_ns);
    else
        lifecycle_finish(&job->life, code, text);
}

static uint32_t usable(void *state)
{
    struct elastic *job = state;

    return job->ending.is_stranded ? 0 : members_of(job)->able;
}

void elastic_init(struct elastic *job, const struct lifecycle_config *lifecycle,
                  const struct elastic_config *config)
{
    static const struct job_type type = {.welcome = welcome,
                                         .member_up = member_up,
                                         .member_down = member_down,
                                         .member_absent = member_absent,
                                         .member_returned = member_returned,
                                         .start = ignore_job,
                                         .usable = usable,
                                         .message = on_message,
                                         .released = ignore_member,
                                         .computed = ignore_job,
                                         .tick = tick,
                                         .advance = advance,
                                         .interrupt = interrupt};

    job->policy = config->policy ? *config->policy : policy_default;
    job->forces_rounds = config->forces_rounds;
    job->use_all = config->use_all;
    job->table.finetune = config->finetune;
    job->is_restart = config->is_restart;
    job->identity = config->memory.identity;
    if (job->identity.group == 0)
        job->identity.group = lifecycle->members.run_id;
    job->wanted_run = config->is_new_run ? job->identity.group : config->run;
    job->default_run = config->default_run;
    job->furthest = config->memory.furthest;
    job->ending = (struct ending){.grace_ns = config->grace_ns, .main = config->memory.main};
    lifecycle_init(&job->life, lifecycle, &type, job);
    job->life.step = job->furthest.steps;
}

struct elastic_memory elastic_remember(const struct elastic *job)
{
    return (struct elastic_memory){job->identity, job->furthest, job->ending.main};
}
