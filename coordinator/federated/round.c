/* SPDX-License-Identifier: MIT */
#include <coordinator/federated/round.h>

#include <cluster/util/text.h>
#include <nn/internal/log_factor.h>
#include <nn/running.h>

#include <float.h>
#include <inttypes.h>
#include <math.h>
#include <stdlib.h>

enum { ABORTS_MAX = 5 };

static const char *const task_names[] = {[TASK_STATISTICS] = "statistics",
                                         [TASK_TRAIN] = "train",
                                         [TASK_EVALUATE] = "evaluate",
                                         [TASK_HISTOGRAMS] = "histograms",
                                         [TASK_CALIBRATE] = "calibrate"};

size_t round_sum_count(const struct federation *fed, enum federated_task task)
{
    if (task == TASK_STATISTICS)
        return nn_schema_sum_count(fed->config.schema);
    if (task == TASK_HISTOGRAMS)
        return nn_schema_bucket_count(fed->config.schema);
    return task == TASK_CALIBRATE ? nn_log_factor_sum_count(nn_model_outputs(fed->config.run.model))
                                  : 0;
}

bool round_is_evaluated(const struct federation *fed, uint64_t step)
{
    return step % fed->config.eval_every == 0 || step == fed->config.run.schedule.epochs;
}

void round_describe_start(const struct federation *fed, uint64_t round,
                          struct federated_settings *settings)
{
    const size_t len = fed->parameters * sizeof(float);
    const size_t vectors = round > 0 ? nn_optim_vectors(&fed->config.run.optim) : 0;

    settings->start_round = (uint32_t)round;
    federated_digest(fed->weights, len, settings->weights_digest);
    federated_digest(fed->optimizer, vectors * len, settings->optimizer_digest);
    /* Sites calibrate the best weights, so an edited checkpoint could reveal rows through them. */
    if (fed->scores.best.step > 0 && nn_schema_has_log_targets(fed->config.schema)) {
        uint8_t both[2][FEDERATED_DIGEST_LEN];

        memcpy(both[0], settings->optimizer_digest, sizeof both[0]);
        federated_digest(fed->best_weights, len, both[1]);
        federated_digest(both, sizeof both, settings->optimizer_digest);
    }
}

void round_send_saved(struct federation *fed, const struct member *member)
{
    struct members *members = &fed->life.members;

    if (!fed->has_saved_hash)
        return;
    actions_copy_body(members->out,
                      member_send(members, member, (struct message){.kind = MSG_FED_SAVED}),
                      fed->saved_hash, sizeof fed->saved_hash);
}

/* That the task belongs to, from 0. */
static uint32_t round_of(const struct federation *fed)
{
    return (uint32_t)fed->life.step - (fed->task == TASK_EVALUATE || fed->task == TASK_CALIBRATE);
}

static const char *task_name(const struct federation *fed)
{
    return fed->is_probe ? "probe" : task_names[fed->task];
}

/* ---------- starting a task ---------- */

/* `cohort` is NULL for a plain sum. */
static void send_task(struct federation *fed, const struct member *member,
                      struct federated_cohort *cohort)
{
    struct members *members = &fed->life.members;
    struct site_entry *site = &fed->sites.entries[member->idx];
    const size_t weights_len = fed->parameters * sizeof(float);
    const bool needs_weights = fed->task != TASK_STATISTICS && fed->task != TASK_HISTOGRAMS;
    const bool needs_best = fed->task == TASK_CALIBRATE && fed->scores.best.step > 0;
    const uint64_t weights_step = needs_best ? fed->scores.best.step : fed->life.step;

    if (fed->task != TASK_STATISTICS && !site->has_schema) {
        pieces_send(members->out,
                    member_send(members, member, (struct message){.kind = MSG_FED_SCHEMA}),
                    fed->schema, strlen(fed->schema));
        site->has_schema = fed->config.has_statistics;
    }
    if (needs_weights && site->weights_step != weights_step) {
        pieces_send(members->out,
                    member_send(members, member, (struct message){.kind = MSG_FED_WEIGHTS}),
                    needs_best ? fed->best_weights : fed->weights, weights_len);
        site->weights_step = weights_step;
        fed->roster.exchange_bytes += weights_len;
    }
    /* No attempt at the round itself may sum the same batches as its probe. */
    const uint32_t reshuffles = fed->reshuffles + (fed->is_probe ? ABORTS_MAX : 0);
    const struct message head = {.kind = MSG_FED_TASK,
                                 .fed_task = {.task_number = fed->tasks,
                                              .type = fed->task,
                                              .round = round_of(fed),
                                              .reshuffles = reshuffles}};
    struct action *send = member_send(members, member, head);
    const size_t plan_len = fed->task == TASK_TRAIN ? FEDERATED_PLAN_LEN : 0;

    if (cohort)
        cohort->own = groups_get(&fed->sites.groups, site->group);
    const size_t len = plan_len + (cohort ? federated_cohort_len(cohort) : 0);
    uint8_t *body = len > 0 ? actions_new_body(members->out, send, len) : NULL;

    fed->plan.keeps_correction = site->correction != 0;
    if (body && plan_len > 0)
        federated_plan_encode(&fed->plan, body);
    if (body && cohort)
        federated_cohort_encode(cohort, body + plan_len);
}

static bool has_running_statistics(const struct nn_model *model)
{
    for (uint32_t idx = 0; idx < nn_model_tensors(model); idx++)
        if (nn_model_tensor(model, idx).moving)
            return true;
    return false;
}

static bool takes_part(const struct federation *fed, uint32_t idx)
{
    return member_is_able(&fed->life.members.all[idx]) &&
           (fed->sites.entries[idx].is_usable || fed->sites.group_min == 0);
}

static bool awaits_measurement(const struct federation *fed, uint32_t idx)
{
    const struct site_entry *site = &fed->sites.entries[idx];

    return takes_part(fed, idx) && (site->measurement == 0 || site->measurement > fed->measurement);
}

/* The sites check whether batch_norm suits them. */
static bool must_measure(const struct federation *fed)
{
    const struct members *members = &fed->life.members;

    if (members->able < 2 || !has_running_statistics(fed->config.run.model))
        return false;
    for (uint32_t i = 0; i < members->end; i++)
        if (awaits_measurement(fed, i))
            return true;
    return false;
}

/* Sets the plan's parts and samples, such that all parts together have the pooled samples. */
static void divide_round(struct federation *fed, struct member *const *cohort, uint32_t count)
{
    double pooled = 0, largest = 1, samples = 0;

    for (uint32_t i = 0; !fed->config.settings.has_old_rules && i < fed->life.members.end; i++) {
        const uint32_t own = takes_part(fed, i) ? fed->sites.entries[i].samples : 0;

        pooled += own;
        largest = fmax(largest, own);
    }
    if (fed->part == 0)
        fed->parts = (uint32_t)fmin(fmax(pooled / largest, 1), FEDERATED_PARTS_MAX);
    for (uint32_t i = 0; i < count; i++)
        samples = fmax(samples, fed->sites.entries[cohort[i]->idx].samples);
    samples = fmax(samples, pooled / fed->parts);
    fed->plan.samples_max = (uint32_t)fmin(samples, FEDERATED_SAMPLES_MAX);
    fed->plan.part = fed->part;
    fed->plan.parts = fed->parts;
}

static void plan_training(struct federation *fed, struct member *const *cohort, uint32_t count)
{
    const bool is_secure = fed->config.settings.threshold > 0;
    const bool are_corrected = sites_align_corrections(&fed->sites, cohort, count);
    const bool has_trained = fed->life.step > 0 || fed->part > 0;
    const bool must_correct = !are_corrected && count > 1 && has_trained && !fed->has_probed;
    const float clip = is_secure ? fed->config.clip : FLT_MAX;

    fed->plan = (struct federated_plan){.clip = (double)clip, .only_measures = must_measure(fed)};
    divide_round(fed, cohort, count);
    fed->is_probe = must_correct || fed->plan.only_measures;
    /* Also a site that misses this probe, so that it cannot hold up the run. */
    for (uint32_t i = 0; fed->plan.only_measures && i < fed->life.members.end; i++)
        if (awaits_measurement(fed, i))
            fed->sites.entries[i].measurement = fed->tasks;
}

/* Also sends the task. */
static bool open_aggregation(struct federation *fed, struct member *const *cohort, uint32_t count,
                             uint32_t min)
{
    const struct federation_config *config = &fed->config;
    const bool is_secure = config->settings.threshold > 0;
    struct secagg_params params = {.round = fed->tasks,
                                   .weight_limit = count,
                                   .clip = 1 << FEDERATED_DIGIT_BITS,
                                   .client_count = count,
                                   .threshold =
                                       is_secure && min <= count / 2 ? count / 2 + 1 : min};

    params.value_count = round_sum_count(fed, fed->task) * federated_digits_each(fed->task);
    if (fed->task == TASK_TRAIN) {
        params.value_count = 2 * fed->parameters;
        params.clip = config->clip;
        params.weight_limit = 0;
        for (uint32_t i = 0; i < count; i++)
            params.weight_limit += (uint64_t)fed->sites.entries[cohort[i]->idx].samples *
                                   config->settings.local_epochs;
    }
    struct aggregation_config sum = {.members = &fed->life.members,
                                     .is_secure = is_secure,
                                     .params = params,
                                     .deadline_ns = config->deadline_ns,
                                     .usable = &fed->sites.usable,
                                     .usable_min = min};
    struct federated_cohort labelled = {.count = count, .labels = sum.labels};

    if (is_secure)
        sites_label(&fed->sites, cohort, count, sum.labels);
    for (uint32_t i = 0; i < count; i++)
        send_task(fed, cohort[i], is_secure ? &labelled : NULL);
    return aggregation_open(&fed->aggregation, &sum, cohort);
}

/* Scores on different test samples cannot be compared.  One such evaluation may only lack a
 * straggler and is ignored; the second in a row restarts early stopping.  false: ignore it. */
static bool accept_test_samples(struct federation *fed, uint64_t samples)
{
    struct scores *scores = &fed->scores;
    const bool differs = fed->config.run.stop.metric != BEST_NONE && samples != scores->samples;

    fed->ignored_evaluation = differs && scores->best.step > 0 && !fed->ignored_evaluation;
    if (!differs || fed->ignored_evaluation)
        return !differs;
    if (scores->best.step > 0) {
        actions_event(fed->life.members.out, EVENT_WARNING,
                      "early-stopping=restarted round=%" PRIu64
                      " reason=\"the nodes present have %" PRIu64 " test samples, not %" PRIu64
                      "\"",
                      fed->life.step, samples, scores->samples);
    }
    *scores = (struct scores){.last = scores->last, .samples = samples};
    lifecycle_record(&fed->life, (struct record){.kind = RECORD_SCORES, .scores = *scores});
    return true;
}

static void skip_evaluation(struct federation *fed, uint32_t count, uint32_t min)
{
    accept_test_samples(fed, 0);
    if (!fed->warned_of_tests) {
        actions_event(fed->life.members.out, EVENT_WARNING,
                      "evaluation=skipped round=%" PRIu64 " nodes=%" PRIu32 " needed=%" PRIu32
                      " reason=\"too few %s have test samples; a site needs --offer-test, or "
                      "data.validation and at least 40 distinct rows\"",
                      fed->life.step, count, min,
                      fed->sites.group_min > 1 ? "whole groups" : "nodes");
    }
    fed->warned_of_tests = true;
    fed->must_evaluate = false;
}

/* Does nothing while there are too few nodes. */
static void start_task(struct federation *fed, enum federated_task task)
{
    const bool is_secure = fed->config.settings.threshold > 0;
    struct cohort_rule rule = {
        .needs_test = task == TASK_EVALUATE,
        .avoids_late = fed->aborts > 0,
        .fraction = task == TASK_TRAIN && !must_measure(fed) ? fed->config.fraction : 1,
        .min = task == TASK_EVALUATE && !is_secure ? 1 : fed->life.config.min_nodes,
        .max = is_secure ? SECAGG_CLIENTS_MAX : COORD_NODES_MAX,
        .seed = fed->config.run.seed,
        .draw = ((uint64_t)fed->part << 32) + fed->life.step * ABORTS_MAX + fed->aborts};
    struct member *cohort[MEMBERS_MAX];

    if (fed->life.phase != LIFECYCLE_RUN || fed->has_new_groups || sites_are_settling(&fed->sites))
        return;
    uint32_t count = sites_choose(&fed->sites, &rule, cohort);

    if (count < rule.min && rule.avoids_late) {
        rule.avoids_late = false;
        count = sites_choose(&fed->sites, &rule, cohort);
    }
    if (count < rule.min) {
        if (task == TASK_EVALUATE)
            skip_evaluation(fed, count, rule.min);
        return;
    }
    if (task != TASK_STATISTICS && !fed->schema)
        fed->schema = nn_schema_json(fed->config.schema);
    if (task != TASK_STATISTICS && !fed->schema) {
        round_interrupt(fed, EXIT_OTHER, "not enough memory for the preprocessing");
        return;
    }
    fed->task = task;
    fed->tasks++;
    fed->is_probe = false;
    if (task == TASK_TRAIN)
        plan_training(fed, cohort, count);
    if (!open_aggregation(fed, cohort, count, rule.min))
        round_interrupt(fed, EXIT_OTHER, "not enough memory for the nodes' updates");
}

/* ---------- on the compute thread ---------- */

static void hash_resumed_run(struct federation *fed, uint64_t round)
{
    const struct coord_config *run = &fed->config.run;
    struct federated_setup resumed = fed->description;

    round_describe_start(fed, round, &resumed.settings);
    resumed.schema = fed->schema;
    resumed.schema_len = strlen(fed->schema);
    federated_run_hash(run->welcome, run->welcome_len, &resumed, fed->outcome.run_hash);
}

static size_t optimizer_len(const struct federation *fed)
{
    return fed->parameters * nn_optim_vectors(&fed->config.run.optim) * sizeof(float);
}

/* false: the new weights would not be finite, and the old ones stay. */
static bool apply_update(struct federation *fed, struct federated_result *sum)
{
    const bool is_secure = fed->aggregation.config.is_secure;
    const struct nn_update update = {.step = fed->life.step + 1,
                                     .samples = sum->counters[COUNTER_SAMPLES],
                                     .clip = 1,
                                     .weights = fed->weights,
                                     .grad_sum = sum->values,
                                     .state = fed->optimizer};

    if (sum->counters[COUNTER_DIVERGED] > 0)
        return false;
    if (fed->is_probe)
        return true;
    if (fed->part == 0) {
        memcpy(fed->round_start, fed->weights, fed->parameters * sizeof(float));
        memcpy(fed->round_start + fed->parameters, fed->optimizer, optimizer_len(fed));
    }
    if (is_secure)
        nn_running_from_units(fed->config.run.model, fed->weights, sum->values);
    if (!nn_optim_try(&fed->config.run.optim, fed->config.run.model, &update)) {
        memcpy(fed->weights, sum->values, fed->parameters * sizeof(float));
        return false;
    }
    if (is_secure)
        nn_running_clamp(fed->config.run.model, fed->weights);
    if (fed->part + 1 < fed->parts)
        return true;
    nn_weights_hash(fed->weights, fed->parameters, fed->outcome.hash);
    hash_resumed_run(fed, fed->life.step + 1);
    return true;
}

/* Turns the sum of a training task into the body of FED_WEIGHTS for the sites that are in it. */
static void prepare_reply(const struct federation *fed, struct federated_result *sum)
{
    float *gradient = sum->values + fed->parameters;

    memcpy(sum->values, fed->weights, fed->parameters * sizeof(float));
    for (size_t i = 0; i < fed->parameters; i++)
        gradient[i] /= (float)sum->counters[COUNTER_SAMPLES];
}

static void finish_sum(struct federation *fed)
{
    struct federated_result *sum = fed->aggregation.sum;
    const uint64_t *counters = sum->counters;

    nn_thread_init();
    fed->outcome.err = aggregation_finish(&fed->aggregation);
    if (fed->outcome.err == 0 &&
        (counters[COUNTER_SAMPLES] == 0 || counters[COUNTER_CORRECT] > counters[COUNTER_SAMPLES]))
        fed->outcome.err = SECAGG_EMESSAGE;
    if (fed->outcome.err < 0)
        return;
    if (fed->task == TASK_TRAIN) {
        fed->outcome.diverged = !apply_update(fed, sum);
        prepare_reply(fed, sum);
    }
    federated_get_sums(fed->task, sum->values, round_sum_count(fed, fed->task), fed->sums);
    if (fed->task == TASK_HISTOGRAMS)
        fed->outcome.has_fitted =
            nn_schema_fit_histograms(fed->config.schema, fed->sums, counters[COUNTER_SAMPLES],
                                     &fed->outcome.notes) == 0;
}

void round_run(void *job, void *task)
{
    struct federation *fed = job;

    if (task == &fed->save)
        fed->config.run.save(fed->config.run.save_context, task);
    else
        finish_sum(fed);
}

/* ---------- ending a task ---------- */

static void release_cohort(struct federation *fed, bool counts)
{
    const struct aggregation *aggregation = &fed->aggregation;
    struct members *members = &fed->life.members;

    for (uint32_t i = 0; i < aggregation->config.params.client_count; i++) {
        const struct participant *participant = &aggregation->cohort[i];
        const struct member *member = members_ready_by_id(members, participant->id);

        if (!member)
            continue;
        fed->sites.entries[member->idx].is_late =
            !participant->has_input && (participant->is_late || participant->is_awaited);
        if (participant->has_input) {
            fed->roster.rows[fed->roster.nodes[member->idx].row].leaves +=
                counts && fed->task == TASK_TRAIN && !fed->is_probe && fed->part + 1 == fed->parts;
            continue;
        }
        sites_cancel(&fed->sites, member);
        if (!member->absent && fed->sites.entries[member->idx].is_late &&
            (counts || members->now >= aggregation->until_ns))
            actions_event(members->out, EVENT_STRAGGLER,
                          "node=%s round=%" PRIu32 " task=%s reason=deadline", member->name,
                          round_of(fed) + 1, task_name(fed));
    }
    fed->roster.exchange_bytes += aggregation->bytes;
    fed->roster.bytes_sent += aggregation->bytes;
}

static void abort_task(struct federation *fed, const char *reason)
{
    const struct aggregation *aggregation = &fed->aggregation;
    char text[ACTION_TEXT_MAX];

    release_cohort(fed, false);
    actions_event(fed->life.members.out, EVENT_WARNING,
                  "aborted=%s round=%" PRIu32 " answers=%" PRIu32 " needed=%" PRIu32
                  " reason=\"%s\"",
                  task_name(fed), round_of(fed) + 1, aggregation->answers,
                  aggregation->config.params.threshold, reason);
    /* Late shares could still open this sum, so the next one must not hold the same updates. */
    fed->reshuffles += fed->task == TASK_TRAIN && aggregation->began_unmasking;
    if (fed->task != TASK_TRAIN && fed->task != TASK_EVALUATE && aggregation->began_unmasking)
        round_interrupt(fed, EXIT_NODES,
                        "too many nodes were lost while unmasking the statistics, and a sum "
                        "without them could reveal theirs; start again with the same nodes");
    fed->must_evaluate = false;
    if (fed->task != TASK_EVALUATE && ++fed->aborts == ABORTS_MAX) {
        text_format(text, sizeof text,
                    "round %" PRIu32
                    " failed %d times: %s; see train.federated.deadline_s and cluster.min_nodes",
                    round_of(fed) + 1, ABORTS_MAX, reason);
        round_interrupt(fed, EXIT_NODES, text);
    }
    aggregation_close(&fed->aggregation);
}

static struct record begin_record(struct federation *fed, enum record_kind kind)
{
    const struct federated_result *sum = fed->aggregation.sum;
    const struct record record = {.kind = kind,
                                  .step = fed->life.step,
                                  .epoch = round_of(fed),
                                  .samples = sum->counters[COUNTER_SAMPLES],
                                  .correct = sum->counters[COUNTER_CORRECT],
                                  .loss =
                                      federated_loss(sum) / (double)sum->counters[COUNTER_SAMPLES],
                                  .taken_ns = fed->life.members.now - fed->clock_ns};

    fed->clock_ns = fed->life.members.now;
    return record;
}

/* A site that was alone in the sum has nothing to correct. */
static void send_corrections(struct federation *fed)
{
    const struct aggregation *aggregation = &fed->aggregation;
    const size_t len = aggregation->config.params.value_count * sizeof(float);
    struct members *members = &fed->life.members;

    for (uint32_t i = 0; i < aggregation->config.params.client_count; i++) {
        const struct member *member = members_ready_by_id(members, aggregation->cohort[i].id);

        if (!member || !aggregation->cohort[i].has_input || aggregation->inputs == 1)
            continue;
        pieces_send(members->out,
                    member_send(members, member, (struct message){.kind = MSG_FED_WEIGHTS}),
                    aggregation->sum->values, len);
        struct site_entry *site = &fed->sites.entries[member->idx];

        site->weights_step = fed->life.step;
        site->has_measured |= fed->plan.only_measures;
        if (!site->has_measured) /* it has missed its probe, and answers again */
            site->measurement = 0;
        if (!fed->plan.only_measures)
            site->correction = fed->tasks;
        fed->roster.exchange_bytes += len;
    }
}

/* The weights have changed, but not their step. */
static void set_part(struct federation *fed, uint32_t part)
{
    fed->part = part;
    for (uint32_t i = 0; i < fed->life.members.end; i++)
        fed->sites.entries[i].weights_step = UINT64_MAX;
}

static void finish_part(struct federation *fed)
{
    if (fed->aggregation.clipped > 0) {
        actions_event(fed->life.members.out, EVENT_WARNING,
                      "clipped=%" PRIu64 " round=%" PRIu32
                      " reason=\"weights changed by more than train.federated.clip\"",
                      fed->aggregation.clipped, round_of(fed) + 1);
    }
    set_part(fed, (fed->part + 1) % fed->parts);
    if (fed->part > 0)
        return;
    struct record record = begin_record(fed, RECORD_STEP);

    memcpy(record.hash, fed->outcome.hash, sizeof record.hash);
    lifecycle_record(&fed->life, record);
    fed->must_evaluate = round_is_evaluated(fed, ++fed->life.step);
    /* Training can magnify a difference between sites that the initial weights have hidden. */
    const bool is_power_of_two = (fed->life.step & (fed->life.step - 1)) == 0;

    if (is_power_of_two)
        fed->measurement = 0;
}

static void on_trained(struct federation *fed)
{
    if (fed->outcome.diverged) {
        fed->end_code = EXIT_NUMERIC;
        text_format(fed->end_text, sizeof fed->end_text,
                    "round %" PRIu32 ": a node's loss or the weights are not finite: lower "
                    "train.optimizer.lr or check the data",
                    round_of(fed) + 1);
        return;
    }
    if (fed->plan.only_measures)
        fed->measurement = fed->tasks;
    else
        fed->has_probed = fed->is_probe;
    if (!fed->is_probe)
        finish_part(fed);
    if (fed->life.step < fed->config.run.schedule.epochs)
        send_corrections(fed);
}

static void on_evaluated(struct federation *fed)
{
    struct record record = begin_record(fed, RECORD_EVAL);
    const double accuracy = (double)record.correct / (double)record.samples;
    const struct test_score score = {
        record.step, (uint64_t)round(accuracy * FEDERATION_SCORE_SAMPLES), record.loss};

    fed->scores.last = score;
    if (accept_test_samples(fed, record.samples))
        best_judge(&fed->config.run.stop, &fed->scores, score, FEDERATION_SCORE_SAMPLES);
    if (fed->scores.best.step == record.step)
        memcpy(fed->best_weights, fed->weights, fed->parameters * sizeof(float));
    record.scores = fed->scores;
    lifecycle_record(&fed->life, record);
    fed->must_evaluate = fed->warned_of_tests = false;
}

static void on_statistics(struct federation *fed)
{
    const struct federation_config *config = &fed->config;

    nn_schema_fit_sums(config->schema, fed->sums);
    fed->has_located = nn_schema_bucket_count(config->schema) > 0;
    fed->config.has_statistics = !fed->has_located;
    if (!config->needs_standardizing || fed->has_located)
        return;
    const struct nn_value_sizes sizes = nn_schema_value_sizes(config->schema, fed->sums);

    if (!config->needs_standardizing(&sizes, config->run.model)) {
        nn_schema_stop_standardizing(config->schema);
        return;
    }
    actions_event(fed->life.members.out, EVENT_NOTE,
                  "the values are very large, very small or unevenly scaled, so they are "
                  "standardized (see data.standardize)");
}

static void on_histograms(struct federation *fed)
{
    for (size_t i = 0; i < fed->outcome.notes.count; i++)
        actions_event(fed->life.members.out, EVENT_NOTE, "%s", fed->outcome.notes.lines[i].text);
    free(fed->schema); /* it had only located the columns */
    fed->schema = NULL;
    fed->has_located = false;
    fed->config.has_statistics = true;
    if (!fed->outcome.has_fitted)
        round_interrupt(fed, EXIT_OTHER, "not enough memory for the preprocessing");
}

static void on_summed(struct federation *fed)
{
    struct aggregation *aggregation = &fed->aggregation;

    release_cohort(fed, true);
    actions_event(fed->life.members.out, EVENT_AGGREGATED,
                  "task=%s round=%" PRIu32 " nodes=%" PRIu32 " of=%" PRIu32 " samples=%" PRIu64,
                  task_name(fed), round_of(fed) + 1, aggregation->inputs,
                  aggregation->config.params.client_count,
                  aggregation->sum->counters[COUNTER_SAMPLES]);
    switch (fed->task) {
    case TASK_STATISTICS:
        on_statistics(fed);
        break;
    case TASK_HISTOGRAMS:
        on_histograms(fed);
        break;
    case TASK_CALIBRATE:
        nn_log_factor_fit(fed->config.schema, fed->sums, nn_model_outputs(fed->config.run.model));
        fed->has_calibrated = true;
        break;
    case TASK_TRAIN:
        on_trained(fed);
        break;
    case TASK_EVALUATE:
        on_evaluated(fed);
        break;
    }
    if (!fed->is_probe)
        fed->aborts = fed->reshuffles = 0;
    aggregation_close(aggregation);
}

void round_on_computed(void *job)
{
    struct federation *fed = job;

    if (fed->is_saving)
        save_report(&fed->save, &fed->save_clock, &fed->life);
    else if (fed->outcome.err < 0)
        abort_task(fed, secagg_strerror(fed->outcome.err));
    else
        on_summed(fed);
    fed->is_saving = false;
}

/* ---------- what comes next ---------- */

static void undo_parts(struct federation *fed)
{
    if (fed->part == 0 || fed->life.computing)
        return;
    memcpy(fed->weights, fed->round_start, fed->parameters * sizeof(float));
    memcpy(fed->optimizer, fed->round_start + fed->parameters, optimizer_len(fed));
    set_part(fed, 0);
}

/* Only the compute thread changes the weights, so the next round can start meanwhile. */
static void save(struct federation *fed)
{
    const bool is_saved = fed->save.step == fed->life.step && !fed->save_clock.has_failed;

    if (!fed->config.run.save || fed->life.computing || is_saved ||
        save_clock_backs_off(&fed->save_clock, fed->life.members.now))
        return;
    fed->save = (struct save){.step = fed->life.step,
                              .evaluated = !fed->must_evaluate,
                              .weights = fed->weights,
                              .optimizer = fed->optimizer,
                              .best = best_state_of(&fed->scores),
                              .best_weights = fed->scores.best.step > 0 ? fed->best_weights : NULL};
    fed->is_saving = fed->has_saved_hash = true;
    if (nn_schema_has_log_targets(fed->config.schema)) /* the best weights may be newer */
        hash_resumed_run(fed, fed->life.step);
    memcpy(fed->saved_hash, fed->outcome.run_hash, sizeof fed->saved_hash);
    for (uint32_t i = 0; i < fed->life.members.end; i++)
        if (member_is_ready(&fed->life.members.all[i]))
            round_send_saved(fed, &fed->life.members.all[i]);
    save_begin(&fed->save, &fed->save_clock, &fed->life, &fed->scores);
}

static void begin_next(struct federation *fed)
{
    const struct coord_config *run = &fed->config.run;

    if (fed->save_clock.has_failed) {
        undo_parts(fed);
        save(fed);
    }
    if (fed->life.is_paused || fed->save_clock.has_failed)
        return;
    if (fed->must_evaluate)
        start_task(fed, TASK_EVALUATE);
    if (fed->must_evaluate)
        return;
    if (fed->life.step == run->schedule.epochs || best_is_over(&run->stop, &fed->scores)) {
        if (nn_schema_has_log_targets(fed->config.schema) && !fed->has_calibrated)
            start_task(fed, TASK_CALIBRATE);
        else
            lifecycle_finish(&fed->life, EXIT_DONE, "done");
        return;
    }
    const bool is_due = (run->save_every > 0 && fed->life.step % run->save_every == 0) ||
                        save_clock_is_due(&fed->save_clock, fed->life.members.now, 0);

    if (is_due && fed->part == 0)
        save(fed);
    if (fed->config.has_statistics)
        start_task(fed, TASK_TRAIN);
    else
        start_task(fed, fed->has_located ? TASK_HISTOGRAMS : TASK_STATISTICS);
}

void round_advance(void *job)
{
    struct federation *fed = job;
    struct aggregation *aggregation = &fed->aggregation;

    if (fed->end_code == EXIT_DONE) {
        aggregation_advance(aggregation);
        if (aggregation->state == AGGREGATION_ABORTED)
            abort_task(fed, "too few nodes answered in time");
    }
    if (fed->end_code != EXIT_DONE) {
        const bool is_resumable = fed->end_code != EXIT_NUMERIC;

        undo_parts(fed);
        if (is_resumable)
            save(fed);
        if (!fed->life.computing && !(is_resumable && fed->save_clock.has_failed))
            lifecycle_finish(&fed->life, fed->end_code, fed->end_text);
    } else if (aggregation->state == AGGREGATION_CLOSED) {
        begin_next(fed);
    } else if (aggregation->state == AGGREGATION_COMPLETE && !fed->life.computing) {
        lifecycle_compute(&fed->life, aggregation);
    }
}

void round_interrupt(void *job, enum exit_code code, const char *text)
{
    struct federation *fed = job;

    if (fed->end_code != EXIT_DONE)
        return;
    fed->end_code = code;
    text_format(fed->end_text, sizeof fed->end_text, "%s", text);
    if (code == EXIT_NODES && fed->sites.shortage[0])
        text_append(fed->end_text, sizeof fed->end_text, "; secure sums hold only whole groups; %s",
                    fed->sites.shortage);
    if (fed->life.step > 0 && nn_schema_has_log_targets(fed->config.schema))
        text_append(fed->end_text, sizeof fed->end_text,
                    "; until the run has finished, it predicts below the mean of a target in "
                    "data.columns.log");
    if (fed->life.phase == LIFECYCLE_GATHER)
        lifecycle_finish(&fed->life, code, text);
    else if (code == EXIT_STOPPED)
        actions_event(fed->life.members.out, EVENT_STOPPING, "step=%" PRIu64 " reason=signal",
                      fed->life.step);
}
