/* SPDX-License-Identifier: MIT */

/* The node job of a federated run: it computes one task at a time on its own samples, and answers
 * in the clear or under the masks of secure aggregation. */

#include <cluster/util/text.h>
#include <nn/running.h>
#include <node/federated/approval.h>
#include <node/federated/description.h>
#include <node/node.h>
#include <node/train/constants.h>

#include <assert.h>
#include <inttypes.h>
#include <stdlib.h>

static const char bad_request[] = "the coordinator sent a request that does not fit the run";

struct site {
    struct job job;

    struct uplink *uplink;
    const struct node_config *config;

    enum { SITE_IDLE, SITE_COMPUTING, SITE_COMPUTED, SITE_MASKING } state;
    struct learner learner;
    struct pieces incoming, schema;
    struct constants constants;
    bool has_weights;
    struct message task;
    struct federated_plan plan;      /* of the last training task */
    char group[FEDERATED_GROUP_MAX]; /* in which the task is summed; "": none */
    atomic_bool cancelled;
    struct secagg_client *client; /* NULL: the task's sum is plain */
    void *masked;
    uint32_t uploads; /* results in flight; the last piece of each comes back as IN_RELEASED */
    int err;          /* of the last job */
};

static void init(void *state, const struct worker_config *config, struct uplink *uplink,
                 struct peering *peering)
{
    struct site *site = state;

    (void)peering;
    assert(node_config_of(config)->offers);
    site->uplink = uplink;
    site->config = node_config_of(config);
}

static void end_task(struct site *site)
{
    secagg_client_close(site->client);
    free(site->masked);
    site->client = NULL;
    site->masked = NULL;
    site->state = SITE_IDLE;
    site->cancelled = false;
}

static void close_job(void *state)
{
    struct site *site = state;

    end_task(site);
    learner_close(&site->learner);
    pieces_close(&site->incoming);
    pieces_close(&site->schema);
    constants_close(&site->constants);
    site->uplink->meter.card = (struct card_usage){.name = ""};
}

static enum pieces_status on_setup(void *state, const struct input *input)
{
    struct site *site = state;
    const enum pieces_status status =
        input->head.kind == MSG_FED_SETUP
            ? pieces_add(&site->incoming, input, FEDERATED_SETUP_MAX)
            : constants_on_message(&site->constants, site->uplink, input);
    const bool has_both =
        pieces_are_complete(&site->incoming) && constants_are_complete(&site->constants);

    return status == PIECES_COMPLETE && !has_both ? PIECES_PARTIAL : status;
}

/* The full error may quote private data, so the coordinator gets only the refusal. */
static struct node_job_error error_of(const struct site *site)
{
    if (site->err >= 0)
        return (struct node_job_error){.text = NULL};
    return (struct node_job_error){.text = site->learner.error.text,
                                   .refusal = site->learner.refusal.text};
}

static struct node_job_error prepare(void *state, const struct message *welcome,
                                     const uint8_t *body)
{
    struct site *site = state;

    site->err = learner_open(&site->learner, site->config, welcome, body, &site->incoming);
    if (site->err == 0)
        site->err = learner_check_constants(&site->learner, &site->constants.pieces);
    if (site->err == 0)
        site->err = approval_obtain(&site->learner, &site->cancelled);
    if (site->err == 0)
        site->err = learner_read(&site->learner);
    if (site->err == 0) {
        constants_lend(&site->constants, site->learner.engine.model);
        site->err = learner_check_device(&site->learner);
    }
    return error_of(site);
}

static void log_line(void *out, const char *line)
{
    actions_event(out, EVENT_NOTE, "%s", line);
}

/* Logs what the node is about to share. */
static struct body_ready start(void *state)
{
    const struct site *site = state;
    const struct learner *learner = &site->learner;

    if (strcmp(site->config->offers->logged, learner->hash) != 0)
        description_print(learner, log_line, site->uplink->out);
    memcpy(site->config->offers->logged, learner->hash, sizeof learner->hash);
    if (learner->ready.group_len > 0) {
        const char *path = learner->ledger.group_path;

        actions_event(
            site->uplink->out, EVENT_NOTE, "summed only in its earlier group%s%s, as %s of: %s",
            path[0] ? ", which is kept in " : "", path, learner->ready.site, learner->ready.group);
    }
    for (size_t i = 0; i < learner->notes.count; i++)
        actions_event(site->uplink->out, EVENT_NOTE, "%s", learner->notes.lines[i].text);
    char text[BUDGET_TEXT_MAX];
    if (budget_explain(&learner->engine.budget, text, sizeof text))
        actions_event(site->uplink->out, EVENT_WARNING_TEXT, "%s", text);
    if (!learner->engine.test && (learner->test.samples || learner->train.held_out))
        actions_event(site->uplink->out, EVENT_WARNING_TEXT,
                      "not evaluating on fewer than %d distinct test samples",
                      FEDERATED_SAMPLES_MIN);
    actions_event(
        site->uplink->out, EVENT_JOINED,
        "run=%016" PRIx64 " dataset=%s samples=%" PRIu32 " test_samples=%" PRIu64 " aggregation=%s",
        site->uplink->run_id, learner->settings.dataset, learner->ready.samples,
        learner->engine.welcome.test.count, learner->settings.threshold > 0 ? "secure" : "plain");
    return learner->ready;
}

/* ---------- jobs ---------- */

static size_t value_count(const struct site *site)
{
    return learner_value_count(&site->learner, (enum federated_task)site->task.fed_task.type);
}

static int run_with_weights(struct site *site)
{
    struct learner *learner = &site->learner;
    const uint32_t type = site->task.fed_task.type;
    const bool has_begun_round = type != TASK_TRAIN || site->plan.part > 0;
    const uint64_t rounds = (uint64_t)site->task.fed_task.round + has_begun_round;
    /* Calibration takes the best weights, which need not be those that a resumed run starts at. */
    int err = type == TASK_CALIBRATE ? 0 : learner_check_weights(learner, rounds);

    if (err == 0 && !learner->engine.replica)
        err = learner_preprocess(learner, site->schema.bytes, site->schema.len);
    if (err < 0)
        return err;
    if (type == TASK_CALIBRATE)
        return learner_calibrate(learner);
    if (type == TASK_TRAIN)
        return learner_train(learner, &site->task, &site->plan, &site->cancelled);
    learner_evaluate(learner);
    return 0;
}

static void run_task(struct job *job)
{
    struct site *site = (struct site *)job;
    struct learner *learner = &site->learner;
    const uint32_t type = site->task.fed_task.type;

    site->err = learner_check_group(learner, site->group);
    if (site->err < 0)
        return;
    if (type == TASK_STATISTICS)
        site->err = learner_measure(learner);
    else if (type == TASK_HISTOGRAMS)
        site->err = learner_count(learner, site->schema.bytes, site->schema.len);
    else
        site->err = run_with_weights(site);
}

static void run_mask(struct job *job)
{
    struct site *site = (struct site *)job;
    struct learner *learner = &site->learner;
    struct federated_result *result = learner->result;
    const size_t count = value_count(site);
    struct secagg_input input = {
        .values = result->values,
        .is_void = result->counters[COUNTER_DIVERGED] > 0,
        .weight = site->task.fed_task.type == TASK_TRAIN ? result->counters[COUNTER_SAMPLES] : 1};

    site->err = learner_keep_group(learner, site->group);
    if (site->err < 0)
        return;
    memcpy(input.counters, result->counters, sizeof input.counters);
    for (size_t i = 0; i < count; i++)
        result->values[i] /= (float)input.weight;
    if (site->task.fed_task.type == TASK_TRAIN)
        nn_running_to_units(learner->engine.model, learner->weights, result->values);
    site->masked = malloc(secagg_masked_len(count));
    site->err =
        site->masked ? secagg_client_mask(site->client, &input, site->masked) : SECAGG_ENOMEM;
    if (site->err < 0) {
        text_format(learner->error.text, sizeof learner->error.text, "secure aggregation: %s",
                    secagg_strerror(site->err));
        learner->refusal = learner->error;
    }
}

static void mask_if_ready(struct site *site)
{
    if (site->state != SITE_COMPUTED || !secagg_client_needs_input(site->client))
        return;
    site->state = SITE_MASKING;
    site->job = (struct job){.run = run_mask, .kind = JOB_EXCHANGE};
    uplink_compute(site->uplink, &site->job);
}

static struct action *answer(struct site *site, enum message_kind kind)
{
    return uplink_send(
        site->uplink,
        (struct message){.kind = kind, .of_task.task_number = site->task.fed_task.task_number});
}

static void confirm_cancel(struct site *site)
{
    actions_event(site->uplink->out, EVENT_CANCELLED, "round=%" PRIu32 " reason=late-or-aborted",
                  site->task.fed_task.round + 1);
    answer(site, MSG_FED_IDLE);
    end_task(site);
}

static void upload(struct site *site, enum message_kind kind, const void *bytes, size_t len)
{
    struct actions *out = site->uplink->out;

    pieces_send(out, answer(site, kind), bytes, len);
    if (out->failed)
        return;
    out->items[out->count - 1].user = site;
    site->uploads++;
}

static struct node_job_error on_computed(void *state, const struct input *input)
{
    struct site *site = state;
    struct meter *meter = &site->uplink->meter;

    engine_note_device(&site->learner.engine, site->uplink);
    if (site->err < 0)
        return error_of(site);
    if (site->job.kind == JOB_GRADIENT)
        meter_add_step(meter, input->busy_ns);
    if (site->job.kind == JOB_GRADIENT && !site->cancelled)
        meter_add_work(meter, site->job.samples * nn_model_flops(site->learner.engine.model),
                       input->busy_ns);
    if (site->cancelled) {
        confirm_cancel(site);
    } else if (site->learner.settings.threshold == 0) {
        upload(site, MSG_FED_RESULT, site->learner.result, federated_result_len(value_count(site)));
        end_task(site);
    } else if (site->state == SITE_MASKING) {
        upload(site, MSG_FED_SECURE, site->masked, secagg_masked_len(value_count(site)));
        site->state = SITE_IDLE;
    } else {
        site->state = SITE_COMPUTED;
        mask_if_ready(site);
    }
    return (struct node_job_error){.text = NULL};
}

static void on_released(void *state, const struct input *input)
{
    struct site *site = state;

    assert(input->user == site);
    assert(site->uploads > 0);
    site->uploads--;
}

static bool is_blocked(const void *state)
{
    const struct site *site = state;

    return site->uploads > 0 || site->incoming.received < site->incoming.len;
}

/* ---------- requests ---------- */

static bool can_compute(const struct site *site, const struct message *task)
{
    const struct engine *engine = &site->learner.engine;

    if (task->fed_task.type == TASK_STATISTICS)
        return !site->schema.bytes;
    if (task->fed_task.type == TASK_HISTOGRAMS)
        return site->schema.bytes && !engine->replica;
    const bool has_log_targets = nn_schema_has_log_targets(site->learner.schema);

    return site->schema.bytes && site->has_weights &&
           task->fed_task.round < engine->welcome.epochs &&
           (task->fed_task.type == TASK_TRAIN ||
            (task->fed_task.type == TASK_EVALUATE && engine->test) ||
            (task->fed_task.type == TASK_CALIBRATE && has_log_targets));
}

static const char *open_client(struct site *site, const uint8_t *body, size_t len)
{
    struct secagg_client_config config = {.value_count = value_count(site),
                                          .threshold_min = site->learner.settings.threshold};
    struct federated_cohort cohort;

    if (!federated_cohort_decode(&cohort, body, len))
        return bad_request;
    secagg_next_seed(site->config->offers->seed, config.seed);
    const int err = secagg_client_open(&site->client, &config);

    if (err < 0)
        return secagg_strerror(err);
    secagg_client_set_groups(site->client, cohort.labels, cohort.count,
                             federated_group_size(cohort.own));
    text_format(site->group, sizeof site->group, "%.*s", (int)cohort.own.len, cohort.own.names);
    return NULL;
}

static const char *on_task(struct site *site, const struct input *input)
{
    const struct message *task = &input->head;
    const struct learner *learner = &site->learner;
    const uint8_t *body = input->body;
    size_t len = input->body_len;

    if (!can_compute(site, task))
        return bad_request;
    if (task->fed_task.type == TASK_TRAIN) {
        if (!federated_plan_decode(&site->plan, body, len) ||
            site->plan.samples_max < learner->ready.samples)
            return bad_request;
        body += FEDERATED_PLAN_LEN;
        len -= FEDERATED_PLAN_LEN;
    }
    end_task(site);
    site->task = *task;
    const char *problem = learner->settings.threshold > 0 ? open_client(site, body, len) : NULL;

    if (problem)
        return problem;
    site->state = SITE_COMPUTING;
    site->job = (struct job){.run = run_task, .kind = JOB_MEASURE};
    if (task->fed_task.type == TASK_TRAIN) {
        site->job.kind = JOB_GRADIENT;
        site->job.samples = (double)site->plan.samples_max * learner->settings.local_epochs;
    } else if (task->fed_task.type == TASK_EVALUATE) {
        site->job.kind = JOB_EVALUATE;
        site->job.samples = (double)learner->engine.welcome.test.count;
    }
    uplink_compute(site->uplink, &site->job);
    return NULL;
}

static const char *on_secure(struct site *site, const struct input *input)
{
    struct secagg_message reply;

    if (!site->client || site->state == SITE_MASKING ||
        input->head.fed_secure.task_number != site->task.fed_task.task_number)
        return bad_request;
    const int err = secagg_client_on_request(site->client, input->body, input->body_len, &reply);
    if (err == SECAGG_ESHARE) { /* a peer's fault, which costs only this task */
        actions_event(site->uplink->out, EVENT_WARNING_TEXT, "left a secure sum: %s",
                      secagg_strerror(err));
        return NULL;
    }
    if (err < 0)
        return secagg_strerror(err);
    if (reply.len > 0)
        pieces_send(site->uplink->out, answer(site, MSG_FED_SECURE), reply.bytes, reply.len);
    mask_if_ready(site);
    return NULL;
}

/* After a round that the site has trained, the mean gradient of all sites follows the weights. */
static const char *take_weights(struct site *site)
{
    struct learner *learner = &site->learner;
    const size_t count = learner->engine.parameters;
    const float *values = site->incoming.bytes;

    if (site->incoming.len == 2 * count * sizeof *values && learner->engine.replica)
        learner_take_mean(learner, &site->task, &site->plan, values + count);
    else if (site->incoming.len != count * sizeof *values)
        return bad_request;
    memcpy(learner->weights, values, count * sizeof *values);
    site->has_weights = true;
    pieces_close(&site->incoming);
    return NULL;
}

static const char *on_piece(struct site *site, const struct input *input)
{
    const bool is_schema = input->head.kind == MSG_FED_SCHEMA;
    const size_t weights_len_max = 2 * site->learner.engine.parameters * sizeof(float);
    const enum pieces_status status =
        pieces_add(&site->incoming, input, is_schema ? FEDERATED_SCHEMA_MAX : weights_len_max);

    if (status == PIECES_NO_MEMORY)
        return "not enough memory for the coordinator's message";
    if (status == PIECES_MALFORMED || (is_schema && site->learner.engine.replica))
        return bad_request;
    if (status != PIECES_COMPLETE)
        return NULL;
    if (!is_schema)
        return take_weights(site);
    pieces_close(&site->schema);
    site->schema = site->incoming;
    site->incoming = (struct pieces){.bytes = NULL};
    return NULL;
}

static const char *on_saved(struct site *site, const struct input *input)
{
    const char *approval = site->learner.approval;
    struct saved_run run;

    static_assert(sizeof run <= ACTION_TEXT_MAX, "a record fits an action");
    if (input->body_len != FEDERATED_DIGEST_LEN)
        return bad_request;
    if (!approval || !site->config->offers->has_state_dir)
        return NULL;
    text_format(run.approved, sizeof run.approved, "%s", approval);
    federated_hex(input->body, run.resumed);
    memcpy(actions_add(site->uplink->out, ACT_RECORD)->record, &run, sizeof run);
    return NULL;
}

/* Ends local training after its current batch, or withdraws the question to the owner. */
static void cancel(void *state)
{
    struct site *site = state;

    site->cancelled = true;
}

static const char *on_message(void *state, const struct input *input)
{
    struct site *site = state;
    const enum message_kind kind = input->head.kind;

    if (kind == MSG_FED_SECURE)
        return on_secure(site, input);
    if (kind == MSG_FED_SAVED)
        return on_saved(site, input);
    if (kind == MSG_FED_CANCEL) {
        if (site->state == SITE_COMPUTING || site->state == SITE_MASKING)
            cancel(site);
        else
            confirm_cancel(site);
        return NULL;
    }
    if (site->state != SITE_IDLE)
        return bad_request;
    if (kind == MSG_FED_TASK)
        return on_task(site, input);
    return kind == MSG_FED_SCHEMA || kind == MSG_FED_WEIGHTS ? on_piece(site, input) : bad_request;
}

const struct node_job_type federated_job_type = {
    .size = sizeof(struct site),
    .init = init,
    .close = close_job,
    .setup = on_setup,
    .prepare = prepare,
    .start = start,
    .message = on_message,
    .computed = on_computed,
    .released = on_released,
    .halt = cancel,
    .is_blocked = is_blocked,
};
