/* SPDX-License-Identifier: MIT */
#include <coordinator/elastic/ending.h>

#include <cluster/util/text.h>
#include <coordinator/elastic/main_role.h>

#include <inttypes.h>
#include <math.h>

/* Sending the result to an idle member may take this part of the grace or of the run. */
static const double idle_grace_part = 0.1, idle_run_part = 0.02;
static const double idle_overrun = 3; /* times that, after which the run ends without it */
static const double state_bytes_per_float = 12; /* with Adam's */

enum { SAVE_DOUBLINGS = 10 };

bool ending_has_begun(const struct ending *ending)
{
    return ending->is_saving || ending->main.instance != 0;
}

static void send_end(struct members *members, const struct group_member *who, enum elastic_end what,
                     struct elastic_result result)
{
    uint8_t body[ELASTIC_RESULT_LEN_MAX];
    struct wire_cursor w = wire_writer(body, sizeof body);

    wire_elastic_result(&w, &result);
    actions_copy_body(
        members->out,
        member_send(members, who->member,
                    (struct message){.kind = MSG_GROUP_END, .group_end.action = what}),
        body, w.len);
}

static bool is_hung(const struct ending *ending, const struct group_member *who)
{
    return who->report.overdue_ns > ending->grace_ns;
}

static bool has_result(const struct group_member *who, struct history result)
{
    return who->report.is_finished && !who->report.is_leaving &&
           history_equal(who->report.history, result);
}

/* By what its caller has applied: the log of a hung one grows too. */
static bool lags(const struct group_member *who, struct history result)
{
    const struct elastic_totals *totals = &who->report.totals;

    return history_is_longer(
        result, (struct history){.position = totals->applied, .samples = totals->samples});
}

/* ---------- idle members ---------- */

static bool is_idle(const struct group_member *who, struct history result)
{
    return who->role != ROLE_ACTIVE && !who->is_first && !who->report.is_home && lags(who, result);
}

/* The run waits for it, since it could not learn the outcome after the coordinator has exited. */
static bool was_just_cut_off(const struct ending *ending, const struct group_member *who,
                             uint64_t now_ns)
{
    return who->cut_off_ns > 0 && now_ns < who->cut_off_ns + ending->grace_ns;
}

/* A member whose link has not been measured yet probes it when it begins to follow. */
static bool is_worth_waiting(const struct ending *ending, const struct group_member *idle,
                             uint64_t now_ns)
{
    if (ending->needs_idle)
        return true;
    if (ending->releases_idle)
        return false;
    const uint64_t since_ns = ending->until_ns != 0 ? ending->until_ns - ending->grace_ns : now_ns;
    const double grace_ns = (double)ending->grace_ns;
    const double run_ns = (double)(since_ns - ending->began_ns);
    const double affordable_ns =
        fmin(grace_ns, fmax(idle_grace_part * grace_ns, idle_run_part * run_ns));
    const double state_bytes = state_bytes_per_float * (double)idle->model.count;
    const double rate_bps = (double)idle->report.times.rate_bps;
    const bool needs_snapshot = idle->role != ROLE_FOLLOWER || !idle->report.is_caught_up;

    if (needs_snapshot && rate_bps > 0 && 1e9 * state_bytes / rate_bps > affordable_ns)
        return false;
    return (double)(now_ns - since_ns) < idle_overrun * affordable_ns ||
           was_just_cut_off(ending, idle, now_ns);
}

static bool could_idle_member_save(const struct ending *ending, struct group_table *table)
{
    for (const struct group_member *at = NULL; (at = table_next(table, at));)
        if (is_idle(at, ending->history))
            return !ending->needs_idle;
    return false;
}

/* ---------- whether the run is over ---------- */

/* The finished member with the longest history.  NULL: there is none, or the run goes further. */
static const struct group_member *find_result(struct group_table *table,
                                              const struct furthest *furthest)
{
    const struct group_member *best = NULL;

    for (const struct group_member *at = NULL; (at = table_next(table, at));)
        if (has_result(at, at->report.history) &&
            (!best || history_is_longer(at->report.history, best->report.history)))
            best = at;
    return best && furthest->is_final && best->report.history.samples == furthest->history.samples
               ? best
               : NULL;
}

enum wait { WAIT_NOT, WAIT_FOR_GRACE, WAIT_FOR_MAIN, WAIT_WITHOUT_LIMIT };

/* A member that wants more work keeps the run open.  One that is busy with the newest state, as in
 * an evaluation, may still turn out to want some, and so may one that was cut off while at work.
 * Scripts give such work to the main member, which cannot be told from one that hangs there. */
static enum wait wait_for(const struct ending *ending, const struct group_member *who,
                          const struct elastic_report *result, uint64_t now_ns)
{
    const struct elastic_report *report = &who->report;

    if (!group_member_is_present(who)) {
        const bool is_awaited =
            who->is_missed || report->is_home || was_just_cut_off(ending, who, now_ns);

        return who->member && is_awaited ? WAIT_FOR_GRACE : WAIT_NOT;
    }
    if (has_result(who, result->history) || report->is_leaving)
        return WAIT_NOT;
    const bool is_behind = lags(who, result->history);
    const bool wants_work = result->totals.is_in_pass ? is_behind || report->wants_work
                                                      : !is_behind && report->wants_work;

    if (wants_work && !report->is_finished && !is_hung(ending, who))
        return WAIT_WITHOUT_LIMIT;
    const bool is_busy_with_result =
        !report->is_finished && report->totals.samples == result->history.samples;

    if (report->is_home || (who->is_first && is_busy_with_result))
        return WAIT_FOR_MAIN;
    if (is_idle(who, result->history) && !is_worth_waiting(ending, who, now_ns))
        return WAIT_NOT;
    return is_behind && is_hung(ending, who) ? WAIT_NOT : WAIT_FOR_GRACE;
}

/* The grace of the others begins afterwards, since they may need the result from this member. */
static bool waits_for_main(struct ending *ending, struct members *members,
                           const struct group_member *main)
{
    const bool is_receiving = main->transfer != 0 && main->report.pace.is_waiting &&
                              history_is_longer(ending->history, main->report.history);
    const uint64_t waited_ns = members->now - ending->finished_ns;
    const uint64_t limit_ns = MAIN_GRACES * ending->grace_ns;

    if (waited_ns >= ending->grace_ns && is_receiving) {
        ending->finished_ns = members->now; /* a slow link does not count towards the limit */
        actions_event(members->out, EVENT_WARNING,
                      "node=%s reason=\"the main member is still receiving the final state; the "
                      "run waits for it, unless it is drained\"",
                      main->member->name);
    } else if (waited_ns >= ending->grace_ns && !ending->has_explained_wait) {
        ending->has_explained_wait = true;
        actions_event(members->out, EVENT_WARNING,
                      "node=%s reason=\"the main member is still busy after the last step; the run "
                      "waits up to %.0f s for it, or until it is drained\"",
                      main->member->name, (double)limit_ns / 1e9);
    }
    if (waited_ns < limit_ns)
        ending->until_ns = members->now + ending->grace_ns;
    return waited_ns < limit_ns;
}

static bool is_over(struct ending *ending, struct members *members, struct group_table *table,
                    const struct furthest *furthest)
{
    const uint64_t now = members->now;
    const struct group_member *awaited = NULL;
    const struct group_member *result = find_result(table, furthest);
    enum wait wait = result ? WAIT_NOT : WAIT_WITHOUT_LIMIT;

    for (uint32_t i = 0; result && i < table_size(table); i++) {
        const enum wait own = wait_for(ending, &table->all[i], &result->report, now);

        awaited = own > wait ? &table->all[i] : awaited;
        wait = own > wait ? own : wait;
    }
    if (wait == WAIT_WITHOUT_LIMIT) {
        ending->until_ns = 0;
        return false;
    }
    if (ending->until_ns == 0 || history_is_longer(result->report.history, ending->history)) {
        ending->finished_ns = now;
        ending->until_ns = now + ending->grace_ns;
    }
    ending->history = result->report.history;
    if (wait == WAIT_FOR_MAIN)
        return !waits_for_main(ending, members, awaited);
    return wait == WAIT_NOT || now >= ending->until_ns;
}

static void note_stranded(struct ending *ending, struct group_table *table,
                          const struct furthest *furthest, struct actions *out)
{
    bool is_stranded = table_next(table, NULL) && !find_result(table, furthest);

    for (const struct group_member *at = NULL; (at = table_next(table, at));)
        is_stranded &= at->report.is_finished && !at->report.is_leaving;
    if (is_stranded && !ending->is_stranded) {
        actions_event(out, EVENT_STATE_MISSING,
                      "step=%" PRIu64 " reason=\"the members that are left ended their loops "
                      "earlier; waiting for %s, or a different member, to continue the run\"",
                      furthest->steps, furthest->holder);
    }
    ending->is_stranded = is_stranded;
}

/* ---------- saving ---------- */

/* The home member comes first, then one that can store the result, and then the main one so far. */
static uint32_t merit(const struct group_member *who)
{
    return 4u * who->report.is_home + 2u * who->report.can_save + who->is_first;
}

static void name_main(struct ending *ending, struct members *members,
                      const struct group_member *who)
{
    const bool has_saved = who->report.can_save && who->report.saving == SAVING_DONE;

    ending->main = (struct main_member){.instance = who->member->instance, .has_saved = has_saved};
    text_format(ending->main.name, sizeof ending->main.name, "%s", who->member->name);
    ending->until_ns = 0;
    actions_event(members->out, EVENT_DECISION, "main=%s step=%" PRIu64 " saved=%s",
                  who->member->name, who->report.totals.steps,
                  ending->main.has_saved ? "yes" : "no");
}

static void ask_to_save(struct ending *ending, struct members *members, struct group_member *who)
{
    if (ending->asked > 0)
        actions_event(members->out, EVENT_WARNING,
                      "node=%s reason=\"the result has not been saved yet, so it is asked to\"",
                      who->member->name);
    who->is_asked_to_save = true;
    ending->until_ns =
        members->now + ending->grace_ns * (who->report.is_home ? MAIN_GRACES : 1u << ending->asked);
    ending->asked += ending->asked < SAVE_DOUBLINGS;
    send_end(members, who, END_SAVE, (struct elastic_result){.history = ending->history});
}

static void reopen(struct ending *ending, struct group_table *table)
{
    *ending = (struct ending){.grace_ns = ending->grace_ns,
                              .releases_idle = ending->releases_idle,
                              .needs_idle = ending->needs_idle,
                              .began_ns = ending->began_ns};
    for (uint32_t i = 0; i < table_size(table); i++)
        table->all[i].is_asked_to_save = false;
}

static void advance_saving(struct ending *ending, struct lifecycle *life, struct group_table *table)
{
    struct members *members = &life->members;
    struct group_member *next = NULL, *failed = NULL;
    bool is_pending = false;

    for (struct group_member *at = NULL; (at = table_next(table, at));) {
        if (!has_result(at, ending->history))
            continue;
        if (!at->is_asked_to_save) {
            next = !next || merit(at) > merit(next) ? at : next;
        } else if (at->report.saving == SAVING_DONE) {
            name_main(ending, members, at);
            return;
        } else if (at->report.saving == SAVING_FAILED) {
            failed = !failed || merit(at) > merit(failed) ? at : failed;
        } else {
            is_pending = true;
        }
    }
    if (is_pending && (members->now < ending->until_ns || !next))
        return;
    if (next && (next->report.can_save || !failed || is_pending)) {
        ask_to_save(ending, members, next);
    } else if (failed && could_idle_member_save(ending, table)) {
        ending->needs_idle = true;
        reopen(ending, table);
    } else if (failed) {
        actions_event(members->out, EVENT_WARNING,
                      "reason=\"no member could write the result, so only the main member's "
                      "script can save it; their logs have the cause\"");
        name_main(ending, members, next && merit(next) > merit(failed) ? next : failed);
    } else {
        reopen(ending, table);
    }
}

/* ---------- naming ---------- */

static struct elastic_result result_of(const struct ending *ending, const struct group_member *main)
{
    struct elastic_result result = {.history = main->report.history,
                                    .is_saved = ending->main.has_saved};
    char address[RDT_ADDR_TEXT_MAX];

    rdt_addr_format(&main->member->peer, address);
    if (!main->report.is_home)
        text_format(result.substitute, sizeof result.substitute, "%s at %s", main->member->name,
                    address);
    return result;
}

static void release(const struct ending *ending, struct lifecycle *life, struct group_table *table,
                    const struct group_member *main)
{
    const struct elastic_result result = result_of(ending, main);
    bool has_stragglers = false;

    for (const struct group_member *at = table->all; at < table->all + table_size(table); at++) {
        if (!at->member || at == main)
            continue;
        send_end(&life->members, at, END_RELEASE, result);
        if (!group_member_is_present(at) || has_result(at, result.history))
            continue;
        has_stragglers = true;
        if (ending->releases_idle && is_idle(at, result.history))
            continue;
        actions_event(life->members.out, EVENT_WARNING,
                      "node=%s reason=\"the run ends without it; it is at step %" PRIu64 "\"",
                      at->member->name, at->report.totals.steps);
    }
    life->step = main->report.totals.steps;
    lifecycle_finish(life, EXIT_DONE,
                     has_stragglers ? "the run has finished" : "all members have finished");
}

static void advance_naming(struct ending *ending, struct lifecycle *life, struct group_table *table)
{
    struct members *members = &life->members;
    char text[ACTION_TEXT_MAX];

    for (struct group_member *at = NULL; (at = table_next(table, at));) {
        if (at->member->instance != ending->main.instance)
            continue;
        if (at->report.is_main) {
            release(ending, life, table, at);
            return;
        }
        if (!at->is_named)
            send_end(members, at, END_MAIN, result_of(ending, at));
        at->is_named = true;
    }
    if (ending->until_ns == 0)
        ending->until_ns = members->now + ending->grace_ns;
    if (members->now < ending->until_ns)
        return;
    text_format(text, sizeof text,
                "the main member %s was lost at the very end, %s; unless its script has ended "
                "normally, resume the run",
                ending->main.name,
                ending->main.has_saved ? "after it had saved the result" : "with the result");
    lifecycle_finish(life, EXIT_NODES, text);
}

void ending_advance(struct ending *ending, struct lifecycle *life, struct group_table *table,
                    const struct furthest *furthest)
{
    struct members *members = &life->members;

    if (ending->began_ns == 0)
        ending->began_ns = members->now;
    if (!ending_has_begun(ending)) {
        note_stranded(ending, table, furthest, members->out);
        ending->is_saving = is_over(ending, members, table, furthest);
    }
    if (ending->is_saving && ending->main.instance == 0)
        advance_saving(ending, life, table);
    if (ending->main.instance != 0)
        advance_naming(ending, life, table);
}

/* ---------- members that leave ---------- */

static bool is_needed(const struct ending *ending, struct group_table *table,
                      const struct group_member *leaver)
{
    bool has_taker = false;

    for (const struct group_member *at = NULL; (at = table_next(table, at));) {
        if (at->report.is_leaving || is_hung(ending, at))
            continue;
        if (!history_is_longer(leaver->report.history, at->report.history))
            return false;
        has_taker = true;
    }
    return has_taker;
}

void ending_dismiss_leavers(const struct ending *ending, struct members *members,
                            struct group_table *table)
{
    for (struct group_member *at = NULL; (at = table_next(table, at));) {
        if (!at->report.is_leaving || at->is_dismissed || is_needed(ending, table, at))
            continue;
        at->is_dismissed = true;
        member_send(members, at->member, (struct message){.kind = MSG_BYE});
    }
}
