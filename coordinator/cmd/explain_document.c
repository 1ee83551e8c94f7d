/* SPDX-License-Identifier: MIT */
#include <coordinator/cmd/explain_document.h>

#include <cluster/util/text.h>
#include <coordinator/elastic/plan/explain.h>
#include <coordinator/elastic/plan/places.h>
#include <coordinator/elastic/plan/quality.h>
#include <coordinator/elastic/plan/remedy.h>
#include <coordinator/status/document.h>
#include <coordinator/status/view.h>
#include <coordinator/store/decision_fields.h>

#include <inttypes.h>
#include <jansson.h>
#include <math.h>

enum { SENTENCE_MAX = 640, LISTED_SHARES_MAX = 8 };

/* Returns null for what is not positive, which means that it has not been measured. */
static json_t *measured(double value)
{
    return value > 0 && isfinite(value) ? json_real(value) : json_null();
}

static void append_time(char text[SENTENCE_MAX], double time_ns)
{
    const double seconds = time_ns / 1e9;

    if (seconds < 0.9995e-3)
        text_append(text, SENTENCE_MAX, "%.3g us", seconds * 1e6);
    else if (seconds < 0.9995)
        text_append(text, SENTENCE_MAX, "%.3g ms", seconds * 1e3);
    else if (seconds < 120)
        text_append(text, SENTENCE_MAX, "%.3g s", seconds);
    else if (seconds < 7200)
        text_append(text, SENTENCE_MAX, "%.3g min", seconds / 60);
    else
        text_append(text, SENTENCE_MAX, "%.1f h", seconds / 3600);
}

/* ---------- plans ---------- */

/* Returns 0 before any member has been measured, when the planner works with placeholders. */
static double step_ns(const struct plan_input *input, const struct plan *plan)
{
    for (uint32_t i = 0; i < ELASTIC_MEMBERS_MAX && plan->batch > 0; i++)
        if (input->members[i].times.sample_ns > 0)
            return plan->step_ns;
    return 0;
}

static void describe_plan(const struct plan_input *input, const struct plan *plan,
                          char text[SENTENCE_MAX])
{
    const bool lists_shares = plan->size > 1 && plan->size <= LISTED_SHARES_MAX;

    if (plan->size == 1)
        text_format(text, SENTENCE_MAX, "%s alone", input->members[plan->ranks[0].member].name);
    else
        text_format(text, SENTENCE_MAX, "%" PRIu32 " members", plan->size);
    if (plan->batch == 0) {
        text_append(text, SENTENCE_MAX, ", before the training loop");
        return;
    }
    if (plan->ends_rounds)
        text_append(text, SENTENCE_MAX, " in a last round");
    else if (plan->size > 1 && plan->is_local)
        text_append(text, SENTENCE_MAX, " in rounds of %.0f steps (%s)", plan->round_steps,
                    codec_name(plan->codec));
    else if (plan->size > 1 && plan_compresses_gradients(plan))
        text_append(text, SENTENCE_MAX, " with %" PRIu32 "-bit gradients", codec_bits(plan->codec));
    else if (plan->size > 1)
        text_append(text, SENTENCE_MAX, " with exact gradients");
    if (plan->size > 1 && plan->overlaps)
        text_append(text, SENTENCE_MAX, " sent during the backward pass");
    for (uint32_t rank = 0; lists_shares && rank < plan->size; rank++)
        text_append(text, SENTENCE_MAX, "%s%" PRIu32, rank > 0 ? ":" : ", shares ",
                    plan->ranks[rank].count);
    if (!(step_ns(input, plan) > 0)) {
        text_append(text, SENTENCE_MAX, ", not measured yet");
        return;
    }
    text_append(text, SENTENCE_MAX, ", ");
    append_time(text, plan->step_ns);
    text_append(text, SENTENCE_MAX, " a step");
    if (plan->score_ns > 1.005 * plan->step_ns) {
        text_append(text, SENTENCE_MAX, " (scored as ");
        append_time(text, plan->score_ns);
        text_append(text, SENTENCE_MAX, ")");
    }
}

json_t *explain_document_plan(const struct plan_input *input, const struct plan *plan)
{
    const double seconds = step_ns(input, plan) / 1e9;
    char text[SENTENCE_MAX];

    if (plan->size == 0)
        return json_null();
    json_t *members = json_array();

    for (uint32_t rank = 0; rank < plan->size; rank++)
        json_array_append_new(members, json_string(input->members[plan->ranks[rank].member].name));
    describe_plan(input, plan, text);
    return json_pack("{so ss ss sI so so ss}", "members", members, "mode",
                     plan->is_local ? "local" : "sync", "codec", codec_name(plan->codec), "batch",
                     (json_int_t)plan->batch, "step_seconds", measured(seconds), "score_seconds",
                     measured(seconds > 0 ? plan->score_ns / 1e9 : 0), "text", text);
}

/* Adds what the general text of the reason leaves open. */
static void describe_reason(const struct logged_decision *entry, char text[SENTENCE_MAX])
{
    const struct plan *running = &entry->input.running, *next = &entry->decision.winner;
    const enum plan_reason reason = entry->decision.reason;
    const bool leaves_rounds =
        running->is_local && (!next->is_local || next->ends_rounds || reason == REASON_QUALITY);
    const bool has_failed = entry->input.job.fitness.verdict == FITNESS_FAILED;
    /* The last member of a group may be the one that finds the damage. */
    const uint32_t members = has_failed && running->size == 1 ? 2 : running->size;
    char why[BODY_TEXT_MAX];

    if (leaves_rounds && explain_no_rounds(&entry->policy, &entry->input.job, members, why))
        text_format(text, SENTENCE_MAX, "the running rounds had to end: %s", why);
    else
        text_format(text, SENTENCE_MAX, "%s", plan_reason_text(reason));
    if (reason == REASON_UNMEASURED && entry->decision.runner_up.is_local &&
        quality_awaits_fitness(&entry->input.job, next->size))
        text_format(text, SENTENCE_MAX, "the members are measuring whether rounds suit the job");
}

json_t *explain_document_summary(const struct logged_decision *entry)
{
    const struct plan_decision *decision = &entry->decision;
    const bool is_runner_up_faster = decision->runner_up.size > 0 &&
                                     step_ns(&entry->input, &decision->runner_up) > 0 &&
                                     decision->runner_up.score_ns < decision->winner.score_ns;
    char reason[SENTENCE_MAX];

    describe_reason(entry, reason);
    if (is_runner_up_faster && decision->reason == REASON_FASTER)
        text_append(reason, sizeof reason, "; the runner-up's lead is too small or too uncertain");
    return json_pack("{ss so so so ss ss so}", "time", entry->time, "view",
                     status_json_number((double)entry->view), "step",
                     status_json_number((double)entry->step), "plan",
                     explain_document_plan(&entry->input, &decision->winner), "reason",
                     plan_reason_name(decision->reason), "reason_text", reason, "runner_up",
                     explain_document_plan(&entry->input, &decision->runner_up));
}

/* ---------- members ---------- */

/* Returns the member's part of the work, from 0 to 1. */
static double part_of_work(const struct plan *plan, uint32_t member)
{
    const struct share *share = plan_find(plan, member);
    double sum = 0;

    for (uint32_t rank = 0; rank < plan->size; rank++)
        sum += plan->ranks[rank].count;
    return share && sum > 0 ? share->count / sum : 0;
}

static void describe_work(const struct logged_decision *entry, uint32_t member,
                          char text[SENTENCE_MAX])
{
    const struct plan *plan = &entry->decision.winner;
    const char *why;

    if (plan->batch == 0) {
        text_format(text, SENTENCE_MAX, "is ready: the script has not begun its training loop");
        return;
    }
    if (entry->input.members[member].is_stopping)
        why = "it is stopping the run";
    else if (entry->decision.calls_main && entry->input.members[member].is_needed)
        why = "the main member has to see the end of a pass";
    else if (entry->input.job.has_own_data)
        why = "it has data of its own";
    else if (entry->input.job.use_all)
        why = "--use-all-nodes gives every member a share";
    else if (entry->input.members[member].times.sample_ns == 0)
        why = "it is being measured";
    else if (entry->decision.reason != REASON_BEST &&
             !plan_reason_needs_view(entry->decision.reason))
        why = "no other plan is clearly better";
    else
        why = "it is in the best plan";
    text_format(text, SENTENCE_MAX, "works on %.0f%% of the samples: %s",
                100 * part_of_work(plan, member), why);
}

static void describe_wait(const struct logged_decision *entry, uint32_t member,
                          char text[SENTENCE_MAX])
{
    const struct plan *plan = &entry->decision.winner;
    const enum role role = entry->decision.roles[member];
    char why[BODY_TEXT_MAX] = "";

    if (role == ROLE_FOLLOWER) {
        text_format(why, sizeof why,
                    "it receives the group's state, and may get a share once it has caught up and "
                    "been measured");
    } else if (role == ROLE_DONOR) {
        text_format(why, sizeof why, "it sends its state to the members that take over");
    } else {
        explain_standby(&entry->policy, &entry->input, plan, member, why);
        if (plan->batch > 0 && remedy_applies(&entry->input, member))
            remedy_append(&entry->policy, &entry->input, plan, member, &entry->finetune, why);
    }
    text_format(text, SENTENCE_MAX, "waits: %s", why);
}

/* Returns the samples a second that the member computes, or 0 if that is unknown. */
static double samples_per_s(const struct plan_job *job, const struct elastic_times *times)
{
    if (job->batch == 0 || times->sample_ns == 0)
        return 0;
    return 1e9 * job->batch / elastic_compute_ns(times, job->batch, job->micro_batch);
}

static void describe_measurements(const struct plan_member *member, double speed,
                                  char text[SENTENCE_MAX])
{
    const double mbit_per_s = 8e-6 * (double)member->times.rate_bps;

    if (speed > 0)
        text_format(text, SENTENCE_MAX, "computes %.*f samples/s%s", speed < 100 ? 2 : 0, speed,
                    member->is_stale ? " (outdated)" : "");
    else
        text_format(text, SENTENCE_MAX, "speed not measured");
    if (mbit_per_s > 0)
        text_append(text, SENTENCE_MAX, ", link %.*f Mbit/s%s", mbit_per_s < 100 ? 2 : 0,
                    mbit_per_s, member->has_exchanged ? "" : " (probed)");
    else
        text_append(text, SENTENCE_MAX, ", link not measured");
    if (member->times.rtt_ns > 0) {
        text_append(text, SENTENCE_MAX, ", round trip ");
        append_time(text, (double)member->times.rtt_ns);
    }
}

/* Only a link that some members share says more than the member's own rate. */
static void describe_shared_links(const struct plan_input *input, uint32_t idx,
                                  char text[SENTENCE_MAX])
{
    static const char *const names[LAYOUT_LEVELS] = {"host", "zone"};
    const struct plan_member *member = &input->members[idx];
    uint64_t present = 0;

    for (uint32_t i = 0; i < ELASTIC_MEMBERS_MAX; i++)
        present |= input->members[i].is_present ? member_set_of(i) : 0;
    for (int level = 0; level < LAYOUT_LEVELS; level++) {
        const double mbit_per_s = 8e-6 * (double)member->times.link_bytes_per_s[level];
        const uint64_t sharing = places_neighbours(input, present, idx, (enum layout_level)level);

        if (mbit_per_s > 0 && member_set_count(sharing) > 1 && sharing != present)
            text_append(text, SENTENCE_MAX, ", %s's link %.*f Mbit/s", names[level],
                        mbit_per_s < 100 ? 2 : 0, mbit_per_s);
    }
}

static void add_place(json_t *document, const struct plan_member *member)
{
    if (member->place.host == 0)
        return;
    json_object_set_new(document, "host", json_integer(member->place.host));
    json_object_set_new(document, "zone", json_integer(member->place.zone));
    if (member->zone_name[0])
        json_object_set_new(document, "zone_name", json_string(member->zone_name));
}

/* Adds the lines that `status` has for the zones, if it has any. */
static void add_layout(json_t *document, json_t *members)
{
    json_t *status = json_pack("{sO}", "nodes", members), *lines = json_array();
    char line[VIEW_LINE_MAX];

    for (int zone = 1, zones = view_zones_count(status); zone <= zones; zone++) {
        view_zone(status, zone, line);
        if (line[0])
            json_array_append_new(lines, json_string(line));
    }
    if (json_array_size(lines) > 0)
        json_object_set(document, "layout", lines);
    json_decref(lines);
    json_decref(status);
}

static json_t *member_document(const struct logged_decision *entry, uint32_t idx)
{
    const struct plan_member *member = &entry->input.members[idx];
    const struct plan *plan = &entry->decision.winner;
    const double speed = samples_per_s(&entry->input.job, &member->times);
    char text[SENTENCE_MAX], measurements[SENTENCE_MAX];

    (plan_find(plan, idx) ? describe_work : describe_wait)(entry, idx, text);
    describe_measurements(member, speed, measurements);
    describe_shared_links(&entry->input, idx, measurements);
    json_t *document = json_pack("{ss ss sf so so so ss ss}", "name", member->name, "role",
                                 decision_role_name(entry->decision.roles[idx]), "share",
                                 part_of_work(plan, idx), "samples_per_s", measured(speed),
                                 "link_bytes_per_s", measured((double)member->times.rate_bps),
                                 "rtt_seconds", measured((double)member->times.rtt_ns / 1e9),
                                 "text", text, "measured_text", measurements);

    add_place(document, member);
    return document;
}

/* ---------- quality ---------- */

static json_t *describe_comparison(const struct plan_comparison *comparison)
{
    const char *why = "the run has had too few rounds on the same data";

    if (comparison->is_unclear)
        return json_sprintf("The latest measurement of their progress was inconclusive: %s.",
                            comparison->result);
    if (comparison->result[0])
        return json_sprintf("Rounds kept up when their progress was last measured: %s.",
                            comparison->result);
    if (comparison->lacks_loss)
        why = "the script does not pass its loss to run.step()";
    else if (comparison->phase == COMPARISON_RUNNING)
        why = "the members are doing that now";
    else if (comparison->phase == COMPARISON_READY)
        why = "that is not due yet, or would take too large a part of this run";
    return json_sprintf(
        "The progress of rounds has not been compared with that of shared gradients: %s.", why);
}

/* Says what the permission rests on, since no run compares its final result with exact steps. */
static void add_evidence(json_t *rules, const struct plan_job *job, uint32_t members)
{
    const bool is_measured = job->fitness.verdict == FITNESS_PASSED && job->fitness.cause[0];
    char text[SENTENCE_MAX] = "Rounds of local steps are allowed";

    if (quality_awaits_fitness(job, members)) {
        json_array_append_new(rules,
                              json_string("Rounds of local steps have to wait until the members "
                                          "have measured whether they suit the job."));
        return;
    }
    if (is_measured)
        text_append(text, sizeof text, ": %s", job->fitness.cause);
    else if (job->codec != STRATEGY_CODEC_AUTO)
        text_append(text, sizeof text, ": the run has named codec %s",
                    decision_codec_name(job->codec));
    else if (job->use_all && members > plan_job_parts(job))
        text_append(text, sizeof text, ": --use-all-nodes needs them for so many members");
    text_append(
        text, sizeof text,
        ". Whether they reach the final loss of exact steps has not been measured for this run.");
    json_array_append_new(rules, json_string(text));
    if (quality_compares_rounds(job, members))
        json_array_append_new(rules, describe_comparison(&job->comparison));
}

static void add_rounds_rule(json_t *rules, const struct logged_decision *entry, uint32_t members)
{
    const struct plan_job *job = &entry->input.job;
    const uint32_t longest = quality_round_steps_max(&entry->policy, job, members);
    char why[BODY_TEXT_MAX];

    if (explain_no_rounds(&entry->policy, job, members, why)) {
        json_array_append_new(rules,
                              json_sprintf("Rounds of local steps are not allowed for %" PRIu32
                                           " members: %s.",
                                           members, why));
        return;
    }
    add_evidence(rules, job, members);
    if (longest > 0 && longest < UINT32_MAX) {
        json_array_append_new(rules,
                              json_sprintf("Rounds of more than %" PRIu32
                                           " steps are not allowed: they may raise the loss.",
                                           longest));
    }
}

static void add_bits_rule(json_t *rules, const struct logged_decision *entry, uint32_t members)
{
    const enum codec_kind *const fewest = &quality_codecs[QUALITY_CODECS - 1];
    const struct plan_job *job = &entry->input.job;
    const enum codec_kind *least = fewest;
    char what[SENTENCE_MAX] = "Compressed gradients", why[SENTENCE_MAX];

    while (*least != CODEC_F32 && !quality_allows_gradients(&entry->policy, job, members, *least))
        least--;
    if (least == fewest)
        return;
    if (explain_is_sync_imposed(job)) {
        text_format(why, sizeof why, "%s", job->fitness.cause);
    } else if (job->mode != ELASTIC_AUTO) {
        text_format(why, sizeof why, "the run has named mode %s", decision_mode_name(job->mode));
    } else if (job->codec != STRATEGY_CODEC_AUTO) {
        text_format(why, sizeof why, "the run has named codec %s", decision_codec_name(job->codec));
    } else if (job->parameters == 0) {
        text_format(why, sizeof why, "the script has marked no values as compressible");
    } else {
        text_format(why, sizeof why,
                    "they may raise the loss of a run with %" PRIu32
                    " members, an %s optimizer and ",
                    members, decision_optimizer_name(job->optimizer));
        if (job->steps_total > 0)
            text_append(why, sizeof why, "%" PRIu64 " steps", job->steps_total);
        else
            text_append(why, sizeof why, "an unknown length");
    }
    if (*least != CODEC_F32)
        text_format(what, sizeof what, "Gradients of fewer than %" PRIu32 " bits",
                    codec_bits(*least));
    json_array_append_new(rules, json_sprintf("%s are not allowed: %s.", what, why));
}

json_t *explain_document_details(const struct logged_decision *entry)
{
    json_t *document = explain_document_summary(entry);
    json_t *members = json_array(), *rules = json_array();
    const struct plan_job *job = &entry->input.job;

    for (uint32_t i = 0; i < ELASTIC_MEMBERS_MAX; i++)
        if (entry->input.members[i].is_present)
            json_array_append_new(members, member_document(entry, i));
    const uint32_t present = (uint32_t)json_array_size(members);

    if (present > 1 && job->batch > 0 && job->mode != ELASTIC_LOCAL) {
        add_rounds_rule(rules, entry, present);
        add_bits_rule(rules, entry, present);
    }
    add_layout(document, members);
    json_object_set_new(document, "members", members);
    json_object_set_new(document, "quality", rules);
    return document;
}

/* ---------- different settings ---------- */

static double sample_ns(const struct logged_decision *entry)
{
    const struct plan *plan = &entry->decision.winner;

    return plan->batch > 0 ? step_ns(&entry->input, plan) / plan->batch : 0;
}

/* A new run is planned without the waits that the real one has measured.  What that alone changes
 * must not be taken for the effect of the settings. */
static void append_baseline(const struct logged_decision *logged, char text[SENTENCE_MAX])
{
    struct logged_decision unchanged = *logged;

    explain_plan_new_run(&unchanged);
    const double speedup = sample_ns(logged) / sample_ns(&unchanged);

    if (fabs(speedup - 1) > logged->policy.switch_gain)
        text_append(text, SENTENCE_MAX,
                    " Without any change, the same estimate for a new run gives %.2fx.", speedup);
}

static bool is_inexact(const struct plan *plan)
{
    return plan->size > 1 && (plan->is_local || plan_compresses_gradients(plan));
}

static bool may_change_loss(const struct plan *before, const struct plan *after)
{
    return before->batch != after->batch || is_inexact(before) || is_inexact(after);
}

json_t *explain_document_what_if(const struct logged_decision *logged,
                                 const struct what_if *what_if)
{
    const struct plan_job *job = &logged->input.job;
    const struct plan *next = &what_if->entry.decision.winner;
    const double before_ns = sample_ns(logged), after_ns = sample_ns(&what_if->entry);
    const double samples = fmax(1, (double)job->steps_total) * job->batch;
    const double speedup = before_ns > 0 && after_ns > 0 ? before_ns / after_ns : 0;
    char text[SENTENCE_MAX] = "No times can be compared, because no member had been measured yet.";
    json_t *document = explain_document_details(&what_if->entry);

    if (speedup > 0) {
        text_format(text, sizeof text,
                    "That is %.2fx the speed of the plan that ran: %.0f samples would take ",
                    speedup, samples);
        append_time(text, samples * after_ns);
        text_append(text, sizeof text, " instead of ");
        append_time(text, samples * before_ns);
        text_append(text, sizeof text, ".");
    }
    if (speedup > 0 && next->is_local &&
        quality_awaits_fitness(&what_if->entry.input.job, next->size))
        text_append(text, sizeof text, " This assumes that rounds turn out to suit the job.");
    if (speedup > 0 && what_if->is_new_run)
        append_baseline(logged, text);
    if (speedup > 0 && may_change_loss(&logged->decision.winner, next))
        text_append(text, sizeof text, " The loss after those samples may differ.");
    if (what_if->is_new_run)
        json_object_set_new(document, "reason_text",
                            json_string("it is the best plan for a new run"));
    json_object_set_new(document, "speedup", measured(speedup));
    json_object_set_new(document, "text", json_string(text));
    return document;
}

json_t *explain_document_thresholds(struct policy policy)
{
    json_t *thresholds = json_array();

    for (size_t i = 0; i < POLICY_COUNT; i++) {
        const char *name = policy_thresholds[i].name;

        json_array_append_new(thresholds, json_pack("{ss sf ss}", "name", name, "value",
                                                    *policy_find(&policy, name), "unit",
                                                    policy_thresholds[i].unit));
    }
    return json_pack("{so}", "thresholds", thresholds);
}
