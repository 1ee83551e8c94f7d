/* SPDX-License-Identifier: MIT */
#include <coordinator/cmd/explain_replay.h>

#include <coordinator/cmd/explain_document.h>

#include <jansson.h>

/* Estimates are not compared, since their last bits depend on the machine's math library. */
static bool is_same_plan(const struct plan *a, const struct plan *b)
{
    if (a->size != b->size || a->batch != b->batch || a->is_local != b->is_local ||
        a->ends_rounds != b->ends_rounds || a->codec != b->codec || a->overlaps != b->overlaps ||
        a->schedule != b->schedule)
        return false;
    for (uint32_t rank = 0; rank < a->size; rank++)
        if (a->ranks[rank].member != b->ranks[rank].member ||
            a->ranks[rank].count != b->ranks[rank].count)
            return false;
    return true;
}

bool explain_replay_compare(const struct logged_decision *entry, json_t *summary)
{
    const struct plan_decision *logged = &entry->decision;
    struct plan_decision replayed;

    plan_choose(&entry->policy, &entry->input, &replayed);
    if (replayed.reason == logged->reason && is_same_plan(&replayed.winner, &logged->winner) &&
        memcmp(replayed.roles, logged->roles, sizeof logged->roles) == 0)
        return false;
    json_object_set_new(summary, "replayed",
                        explain_document_plan(&entry->input, &replayed.winner));
    return true;
}

static bool divides_work(const struct logged_decision *entry)
{
    const struct plan_job *job = &entry->input.job;
    const bool is_at_end = job->steps_total > 0 && job->steps == job->steps_total;

    for (uint32_t i = 0; i < ELASTIC_MEMBERS_MAX; i++) {
        const struct plan_member *member = &entry->input.members[i];
        const bool only_holds_state =
            plan_member_is_done(member) && plan_find(&entry->decision.winner, i);

        if (member->is_stopping || only_holds_state ||
            (member->obstacle == OBSTACLE_FINISHED && member->has_state))
            return false;
    }
    return job->batch > 0 && !is_at_end && !entry->decision.calls_main;
}

/* A directory that is used again keeps the decisions of its earlier runs. */
static void begin_run(struct explain_replay *replay, const struct logged_decision *first)
{
    replay->count = replay->differing = 0;
    replay->first_step = first->step;
    replay->has_selected = false;
    json_array_clear(replay->timeline);
}

static bool is_new_plan(const struct explain_replay *replay, const struct logged_decision *entry)
{
    const struct plan *plan = &entry->decision.winner, *listed = &replay->listed.decision.winner;
    /* A single member changes its mode and codec only for a follower, and works as before. */
    const bool stays_alone = plan->size == 1 && plan->batch == listed->batch &&
                             plan_members(plan) == plan_members(listed);

    if (!divides_work(entry))
        return false;
    if (json_array_size(replay->timeline) == 0)
        return true;
    return entry->is_installed && !stays_alone && !is_same_plan(plan, listed);
}

static void replay_one(struct explain_replay *replay, const struct logged_decision *entry)
{
    json_t *summary = explain_document_summary(entry);

    replay->count++;
    if (explain_replay_compare(entry, summary) && replay->differing++ == 0) {
        replay->differing_step = entry->step;
        memcpy(replay->differing_version, entry->version, sizeof entry->version);
    }
    if (is_new_plan(replay, entry)) {
        replay->listed = *entry;
        json_array_append(replay->timeline, summary);
    }
    json_decref(summary);
}

void explain_replay_run(struct explain_replay *replay, int dir, uint64_t step_max)
{
    struct logged_decision entry;

    replay->timeline = json_array();
    decision_reader_init(&replay->reader, dir);
    for (uint64_t run = 0; decision_reader_next(&replay->reader, &entry); run = entry.run) {
        if (replay->count == 0 || entry.run != run)
            begin_run(replay, &entry);
        replay_one(replay, &entry);
        const bool has_better =
            replay->has_selected && divides_work(&replay->selected) && !divides_work(&entry);

        if (entry.step > step_max || has_better)
            continue;
        replay->selected = entry;
        replay->has_selected = true;
    }
}
