/* SPDX-License-Identifier: MIT */
#include <node/train/executor.h>

#include <train/optimizers.h>

#include <stdlib.h>

static const uint64_t report_every_ns = 20000000;

static const char bad_run[] = "the coordinator sent steps that do not fit the run";
static const char bad_chunk[] = "a peer sent a chunk that does not fit the steps in progress";
static const char no_memory[] = "not enough memory to exchange updates";

static bool has_jobs(const struct executor *executor)
{
    return executor->jobs_done < executor->jobs_started;
}

static bool is_running(const struct executor *executor)
{
    return executor->exchange && !executor->is_halted &&
           executor->exchange->outcome.status == EXCHANGE_RUNNING;
}

void executor_set_view(struct executor *executor, const struct view *view)
{
    assert(!executor->exchange);
    mail_free_all(&executor->early);
    executor->view = *view;
    executor->has_view = true;
}

/* Also after a halt: the replica has changed in any case. */
static void record_steps(struct executor *executor)
{
    const struct exchange *exchange = executor->exchange;
    struct engine *engine = executor->engine;
    struct meter *meter = &executor->uplink->meter;

    assert(engine->step <= exchange->config.step + exchange->committed);
    engine->diverged |= exchange->outcome.has_diverged;
    engine->has_state &= !(exchange->config.follows && engine->diverged);
    if (exchange->config.follows && engine->step < exchange->config.step + exchange->committed) {
        /* It does not know the losses, so these steps are no part of its history. */
        engine->step = engine->loaded = exchange->config.step + exchange->committed;
        engine_report(engine, engine->step)->hash = exchange->reports[exchange->committed - 1].hash;
    }
    while (engine->step < exchange->config.step + exchange->committed) {
        const struct step_report *report = &exchange->reports[engine->step - exchange->config.step];

        *engine_report(engine, ++engine->step) = *report;
        meter_add_step(meter, report->taken_ns);
        if (report->note.worker - engine->workers.span.first < engine->workers.span.count)
            meter_add_staleness(meter, report->note.staleness);
    }
}

static void close_exchange(struct executor *executor)
{
    struct exchange *exchange = executor->exchange;

    assert(!has_jobs(executor));
    if (exchange->type->settle) {
        exchange->type->settle(exchange);
        record_steps(executor);
    }
    if (!exchange->config.follows)
        exchange->type->measure(exchange, &executor->measured);
    exchange_close(exchange);
    executor->exchange = NULL;
    executor->is_halted = false;
}

void executor_halt(struct executor *executor)
{
    executor->has_view = false;
    feed_end(&executor->feed);
    executor->is_halted = executor->exchange != NULL;
    if (executor->is_halted && !has_jobs(executor))
        close_exchange(executor);
}

void executor_close(struct executor *executor)
{
    mail_free_all(&executor->early);
    exchange_close(executor->exchange);
    feed_end(&executor->feed);
}

/* ---------- reports ---------- */

static void send_reports(struct executor *executor)
{
    const uint64_t now = executor->uplink->now;
    const bool is_due = executor->exchange->outcome.status == EXCHANGE_DONE ||
                        now - executor->reported_ns >= report_every_ns;

    if (executor->view.group.rank != 0 || executor->reported == executor->engine->step || !is_due)
        return;
    engine_send_reports(executor->engine, executor->uplink, executor->reported);
    executor->reported = executor->engine->step;
    executor->reported_ns = now;
}

static void send_fault(struct executor *executor)
{
    const struct exchange_outcome *outcome = &executor->exchange->outcome;
    const bool is_weights = outcome->status == EXCHANGE_BAD_WEIGHTS;
    struct action *send =
        uplink_send(executor->uplink,
                    (struct message){.kind = MSG_FAULT,
                                     .fault = {.step = outcome->step,
                                               .cause = is_weights ? FAULT_WEIGHTS : FAULT_GRADIENT,
                                               .location = outcome->bad}});
    uint8_t body[BODY_REFUSE_MAX];

    if (is_weights)
        actions_copy_body(executor->uplink->out, send, body,
                          body_refuse_encode(outcome->text, body));
}

/* ---------- jobs ---------- */

static void run_job(struct job *job)
{
    const struct executor_job *self = (const struct executor_job *)job;

    self->exchange->type->run(self->exchange, self->task);
}

static void start_jobs(struct executor *executor)
{
    static const enum job_kind kinds[] = {[EXCHANGE_TASK_PREPARE] = JOB_PREPARE,
                                          [EXCHANGE_TASK_GRADIENT] = JOB_GRADIENT,
                                          [EXCHANGE_TASK_MESSAGES] = JOB_EXCHANGE,
                                          [EXCHANGE_TASK_UPDATE] = JOB_APPLY};
    struct exchange *exchange = executor->exchange;

    for (uint32_t i = 0; i < exchange->tasks_count; i++) {
        const struct exchange_task task = exchange->tasks[i];
        struct executor_job *job = &executor->jobs[executor->jobs_started++ % EXCHANGE_TASKS_MAX];

        assert(executor->jobs_started - executor->jobs_done <= EXCHANGE_TASKS_MAX);
        *job = (struct executor_job){{run_job, kinds[task.kind], task.samples}, exchange, task};
        uplink_compute(executor->uplink, &job->job);
    }
    exchange->tasks_count = 0;
}

void executor_on_computed(struct executor *executor, const struct input *input)
{
    struct executor_job *job = &executor->jobs[executor->jobs_done % EXCHANGE_TASKS_MAX];
    struct exchange *exchange = executor->exchange;

    assert(has_jobs(executor));
    assert(input->job == job);
    executor->jobs_done++;
    executor->measured.cpu_wait_ns += input->cpu_wait_ns;
    executor->segment_jobs_done += exchange->config.mode.workers > 0;
    executor->job_ended_ns = exchange->now_ns = executor->uplink->now;
    exchange->type->on_done(exchange, job->task, input->busy_ns);
    record_steps(executor);
    feed_add_totals(&executor->feed, &exchange->totals);
    if (!executor->is_halted || has_jobs(executor))
        return;
    if (exchange->outcome.has_diverged && !exchange->config.follows)
        send_fault(executor);
    close_exchange(executor);
}

/* ---------- requests and chunks ---------- */

/* A replay names the worker of each step. */
static bool read_run(struct executor *executor, const struct input *input,
                     struct exchange_config *config)
{
    struct engine *engine = executor->engine;
    const struct body_welcome *welcome = &engine->welcome;
    struct wire_cursor r = wire_reader(input->body, input->body_len);
    struct scores scores = {0};

    wire_scores(&r, &scores);
    wire_mode(&r, &config->mode);
    config->order = r.left > 0 ? executor->order : NULL;
    for (uint32_t i = 0; config->order && i < config->count && i < TRAINING_RUN_MAX; i++)
        wire_u16(&r, &executor->order[i]);
    if (!read_done(&r) || scores.last.step > config->step || !exchange_fits(config))
        return false;
    config->update = exchange_traits(config->mode.exchange)->has_rounds
                         ? optimizer_outer(&welcome->strategy, welcome->rounds.outer_momentum)
                         : optimizer_of(&welcome->optim, &engine->schedule);
    engine->scores = scores;
    return true;
}

/* `config` has the node's place in the group. */
static const char *open_exchange(struct executor *executor, const struct input *run,
                                 struct exchange_config config)
{
    struct engine *engine = executor->engine;

    assert(!executor->exchange);
    config.replica = engine->replica;
    config.workers = &engine->workers;
    config.settings = engine->welcome.strategy;
    config.step = engine->step;
    config.count = run->head.run.step_count;
    config.has_all_samples = engine->supplies[BODY_TRAIN].missing == 0;
    config.message = peering_collective_message;
    config.has_capacity = peering_has_capacity;
    config.context = executor->peering;
    if (!engine_holds(engine, run->head.run.step) || !read_run(executor, run, &config))
        return bad_run;
    engine_keep_best(engine);
    executor->exchange = exchange_open(&config, executor->uplink->now);
    executor->wanted = executor->held = (struct sample_cursor){0, 0};
    return executor->exchange ? NULL : no_memory;
}

const char *executor_on_run(struct executor *executor, const struct input *input)
{
    const struct exchange_config config = {.group = executor->view.group,
                                           .cuts = executor->view.cuts,
                                           .layout = &executor->view.layout,
                                           .keeps_totals = executor->feed.is_donor};
    const char *error = executor->has_view ? open_exchange(executor, input, config) : bad_run;

    if (error)
        return error;
    feed_add_run(&executor->feed, input);
    executor->reported = executor->engine->step;
    executor->reported_ns = executor->uplink->now;
    for (struct mail *mail; is_running(executor) && (mail = mail_pop(&executor->early)); free(mail))
        executor->exchange->type->on_message(executor->exchange, mail->bytes, mail->len);
    return NULL;
}

bool executor_follow(struct executor *executor, const struct input *run, struct span workers)
{
    const struct exchange_config config = {
        .group = {ROUTE_MESH, 0, 1}, .cuts = executor->followed_cuts, .follows = true};

    assert(!executor->has_view);
    executor->followed_cuts[0] = workers.first;
    executor->followed_cuts[1] = workers.first + workers.count;
    return !open_exchange(executor, run, config);
}

void executor_on_total(struct executor *executor, const uint8_t *bytes, size_t len)
{
    struct exchange *exchange = executor->exchange;

    assert(exchange->awaits_total);
    exchange->awaits_total = false;
    if (is_running(executor))
        exchange->type->on_message(exchange, bytes, len);
}

const char *executor_on_chunk(struct executor *executor, const struct input *input)
{
    if (!executor->has_view || input->head.view != executor->uplink->view)
        return NULL;
    if (input->body_len < COLLECTIVE_HEADER)
        return bad_chunk;
    if (is_running(executor))
        executor->exchange->type->on_message(executor->exchange, input->body, input->body_len);
    else if (!executor->exchange &&
             !mail_add_copy(&executor->early, 0, input->body, input->body_len))
        return no_memory;
    return NULL;
}

/* ---------- progress ---------- */

static bool is_held(struct supply *supply, uint64_t id)
{
    return nn_dataset_has(supply->data, id);
}

/* Moves the cursor over the exchange's samples while `visit` agrees.  true: to their end. */
static bool scan(struct executor *executor, struct sample_cursor *at,
                 bool (*visit)(struct supply *supply, uint64_t id))
{
    const struct exchange *exchange = executor->exchange;
    struct engine *engine = executor->engine;

    for (struct slice run; exchange->type->samples(&exchange->config, at->run, &run);
         at->run++, at->idx = 0) {
        const uint64_t step = exchange->config.step + at->run;
        const uint32_t epoch = schedule_step(&engine->schedule, step).epoch;

        for (; at->idx < run.count; at->idx++) {
            const uint64_t id = nn_order(engine->welcome.seed, epoch, engine->schedule.samples,
                                         run.position + at->idx);

            if (!visit(&engine->supplies[BODY_TRAIN], id))
                return false;
        }
    }
    return true;
}

/* Requests missing samples ahead of their use.  Returns exchange.runs_held. */
static uint32_t fetch_samples(struct executor *executor)
{
    struct supply *supply = &executor->engine->supplies[BODY_TRAIN];

    if (supply_is_low(supply)) {
        scan(executor, &executor->wanted, supply_want);
        supply_flush(supply, executor->uplink);
    }
    if (supply->missing == 0 || scan(executor, &executor->held, is_held))
        return UINT32_MAX;
    return executor->held.run;
}

const char *executor_advance(struct executor *executor)
{
    struct exchange *exchange = executor->exchange;

    if (!exchange || executor->is_halted)
        return NULL;
    if (is_running(executor)) {
        exchange->now_ns = executor->uplink->now;
        exchange->packer = peering_packer(executor->peering);
        exchange->runs_held = fetch_samples(executor);
        exchange->type->advance(exchange);
        start_jobs(executor);
        record_steps(executor);
    }
    const enum exchange_status status = exchange->outcome.status;

    if (exchange->config.follows) {
        if (status != EXCHANGE_RUNNING)
            executor_halt(executor);
        return NULL;
    }
    send_reports(executor);
    if (status == EXCHANGE_NO_MEMORY || status == EXCHANGE_BAD_MESSAGE)
        return status == EXCHANGE_NO_MEMORY ? no_memory : bad_chunk;
    if (status == EXCHANGE_DONE)
        assert(exchange->committed == exchange->config.count);
    else if (status != EXCHANGE_RUNNING)
        send_fault(executor);
    if (status != EXCHANGE_RUNNING)
        close_exchange(executor);
    return NULL;
}

uint64_t executor_waited_ns(const struct executor *executor)
{
    const bool waits =
        is_running(executor) && !has_jobs(executor) && !executor->exchange->awaits_samples;

    return waits ? executor->uplink->now - executor->job_ended_ns : 0;
}
