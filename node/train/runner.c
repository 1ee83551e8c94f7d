/* SPDX-License-Identifier: MIT */
#include <node/train/runner.h>

#include <train/optimizers.h>

#include <math.h>
#include <stdlib.h>

static const char no_memory[] = "not enough memory to exchange updates";
static const char bad_mail[] = "an update does not fit the steps in progress";

/* Mail waits for the job in progress, so jobs are shorter while some is expected. */
static const double short_job_ns = 4e6, long_job_ns = 4e7;

static bool fits(const struct engine *engine, const struct segment_config *config)
{
    const struct worker_set *held = &engine->workers;
    const uint32_t *own = &config->cuts[config->rank];
    const uint64_t epoch_steps = schedule_epoch_steps(&engine->schedule);
    const struct mode *mode = &config->mode;

    for (uint32_t rank = 0; rank < config->size; rank++)
        if (config->cuts[rank] >= config->cuts[rank + 1])
            return false;
    if (mode->exchange == EXCHANGE_ALL_REDUCE || !mode_fits(mode, &config->settings) ||
        config->cuts[config->size] != mode->workers ||
        config->step % epoch_steps + config->count > epoch_steps)
        return false;
    return mode->reset || (held->workers == mode->workers && held->span.first == own[0] &&
                           held->span.count == own[1] - own[0]);
}

bool runner_start(struct runner *runner, const struct view *view, uint32_t count,
                  struct wire_reader *r)
{
    const struct engine *engine = runner->engine;
    const struct body_welcome *welcome = &engine->welcome;
    const struct mode mode = mode_read(r);

    runner->config = (struct segment_config){
        .leaves = replica_leaves(engine->replica),
        .settings = welcome->strategy,
        .mode = mode,
        .update = mode.exchange == EXCHANGE_DELTAS
                      ? optimizer_outer(&welcome->strategy, welcome->rounds.outer_momentum)
                      : optimizer_of(&welcome->optim, &engine->schedule),
        .step = engine->step,
        .count = count,
        .rank = view->group.rank,
        .size = view->group.size,
        .cuts = view->cuts,
        .state = replica_state(engine->replica),
        .workers = &engine->workers,
        .has_all_samples = engine->supplies[BODY_TRAIN].missing == 0,
        .order = r->left > 0 ? runner->order : NULL};
    for (uint32_t i = 0; runner->config.order && i < count; i++)
        runner->order[i] = read_u16(r);
    if (!read_done(r) || !fits(engine, &runner->config))
        return false;
    runner->state = RUNNER_NEEDS_SAMPLES;
    runner->wanted = runner->held = (struct sample_cursor){0, 0};
    runner->started_ns = runner->uplink->now;
    runner->compute_ns = runner->advance_ns = runner->wait_ns = 0;
    runner->exchanges = 0;
    runner->exchanges_ns = runner->fastest_exchange_ns = 0;
    runner->awaited_mail = false;
    return true;
}

void runner_halt(struct runner *runner)
{
    runner->state = RUNNER_IDLE;
    mail_free_all(&runner->inbox);
    mail_free_all(&runner->outbox);
    if (!runner->has_job)
        segment_close(&runner->segment);
}

void runner_close(struct runner *runner)
{
    runner->has_job = false;
    runner_halt(runner);
}

/* ---------- samples ---------- */

static bool is_held(struct supply *supply, uint64_t id)
{
    return nn_dataset_has(supply->data, id);
}

/* Moves the cursor over the segment's samples while `visit` agrees.  true: to their end. */
static bool scan(struct runner *runner, struct sample_cursor *at,
                 bool (*visit)(struct supply *supply, uint64_t id))
{
    struct engine *engine = runner->engine;
    const uint32_t epoch = schedule_step(&engine->schedule, engine->step).epoch;

    for (struct slice run; segment_samples(&runner->config, at->run, &run);
         at->run++, at->idx = 0) {
        for (; at->idx < run.count; at->idx++) {
            const uint64_t id = nn_order(engine->welcome.seed, epoch, engine->schedule.samples,
                                         run.position + at->idx);

            if (!visit(&engine->supplies[BODY_TRAIN], id))
                return false;
        }
    }
    return true;
}

static bool has_samples(struct runner *runner)
{
    struct supply *supply = &runner->engine->supplies[BODY_TRAIN];

    if (supply_is_low(supply)) {
        scan(runner, &runner->wanted, supply_want);
        supply_flush(supply, runner->uplink);
    }
    return supply->missing == 0 || scan(runner, &runner->held, is_held);
}

/* ---------- jobs ---------- */

static void run_job(struct job *job)
{
    struct runner *runner = (struct runner *)job;

    if (job->kind == JOB_PREPARE)
        segment_open(&runner->segment, &runner->config);
    else if (job->kind == JOB_EXCHANGE)
        segment_advance(&runner->segment);
    else
        segment_compute(&runner->segment, (uint64_t)job->samples);
}

static void start_job(struct runner *runner, enum job_kind kind, double samples)
{
    runner->job = (struct job){run_job, kind, samples};
    runner->has_job = true;
    uplink_compute(runner->uplink, &runner->job);
}

/* A whole number of gradients. */
static double job_samples(const struct runner *runner)
{
    const struct segment *segment = &runner->segment;
    const struct mode *mode = &runner->config.mode;
    const double batch = runner->engine->schedule.batch;
    const double gradient =
        mode->servers > 0 ? batch : ceil(batch * mode->batch_scale / mode->workers);
    const double in_time = (segment->awaits_mail ? short_job_ns : long_job_ns) *
                           (double)segment->samples / (double)(runner->compute_ns + 1);

    return fmin(gradient * (floor(in_time / gradient) + 1), (double)segment->ready);
}

/* With overlap, ranks take turns in the lead, so even the least mean wait would grow with the
 * length of a round.  The fastest exchange shows the network alone. */
static void time_exchange(struct runner *runner)
{
    const uint32_t ended = runner->segment.exchanges - runner->segment.awaits_mail;
    const uint64_t taken_ns = runner->wait_ns - runner->exchanges_ns;

    if (!runner->config.settings.overlap || ended == runner->exchanges)
        return;
    if (runner->exchanges == 0 || taken_ns < runner->fastest_exchange_ns)
        runner->fastest_exchange_ns = taken_ns;
    runner->exchanges = ended;
    runner->exchanges_ns = runner->wait_ns;
}

void runner_on_computed(struct runner *runner, const struct input *input)
{
    struct segment *segment = &runner->segment;

    runner->has_job = false;
    if (runner->state == RUNNER_IDLE) {
        segment_close(segment);
        return;
    }
    runner->jobs_done++;
    runner->compute_ns += runner->job.kind == JOB_GRADIENT ? input->busy_ns : 0;
    runner->advance_ns += runner->job.kind == JOB_EXCHANGE ? input->busy_ns : 0;
    runner->wait_ns += runner->awaited_mail ? runner->uplink->now - runner->job_ended_ns : 0;
    time_exchange(runner);
    runner->awaited_mail = segment->awaits_mail;
    runner->job_ended_ns = runner->uplink->now;
    runner->must_advance = runner->job.kind != JOB_EXCHANGE && segment->ready == 0;
    if (segment->outcome <= SEGMENT_DONE)
        mail_move_all(&runner->outbox, &segment->outbox);
}

/* ---------- mail ---------- */

/* It may arrive before the RUN that it belongs to. */
const char *runner_on_chunk(struct runner *runner, const struct input *input)
{
    struct mail_header header;
    struct mail *mail;

    if (input->body_len < sizeof header)
        return bad_mail;
    memcpy(&header, input->body, sizeof header);
    mail = mail_new(&header, input->body + sizeof header, input->body_len - sizeof header);
    if (!mail)
        return no_memory;
    mail_push(&runner->inbox, mail);
    return NULL;
}

static bool send_mail(struct runner *runner)
{
    while (runner->outbox.head && peering_has_capacity(runner->peering)) {
        const struct mail *mail = runner->outbox.head;
        uint8_t *bytes = peering_send(runner->peering, mail->rank, CHUNK_OF_SEGMENT,
                                      sizeof mail->header + mail->len);

        if (!bytes)
            return false;
        memcpy(bytes, &mail->header, sizeof mail->header);
        memcpy(bytes + sizeof mail->header, mail->body, mail->len);
        free(mail_pop(&runner->outbox));
    }
    return true;
}

/* ---------- the end ---------- */

/* Speed is given in leaves of the schedule, as for all-reduce steps. */
static void measure(struct runner *runner)
{
    const struct segment *segment = &runner->segment;
    const struct schedule *schedule = &runner->engine->schedule;
    const struct schedule_step full = schedule_step(schedule, 0);
    const double steps = (double)segment->samples / full.slice.count;
    const double passes =
        ceil((double)full.leaves / (schedule->workers > 0 ? 1 : runner->engine->threads));
    const uint32_t exchanges = segment->exchanges > 0 ? segment->exchanges : 1;

    runner->measured = (struct status){
        .leaf_ns = steps > 0 ? (uint64_t)((double)runner->compute_ns / steps / passes) : 0,
        .apply_ns = runner->advance_ns / exchanges + 1,
        .wait_ns =
            (runner->exchanges > 0 ? runner->fastest_exchange_ns : runner->wait_ns / exchanges) + 1,
        .leaves = (uint64_t)ceil(steps * full.leaves),
        .divergence_ppm = (uint32_t)fmin(1e6 * segment->divergence, 1e9)};
}

static void commit(struct runner *runner)
{
    struct engine *engine = runner->engine;
    struct segment *segment = &runner->segment;
    const uint32_t count = runner->config.count;

    engine_keep_best(engine, engine->step);
    memcpy(replica_state(engine->replica), segment->state, segment->state_floats * sizeof(float));
    engine_drop_workers(engine);
    engine->workers = segment->workers;
    segment->workers.floats = NULL;
    for (uint32_t i = 0; i < count; i++) {
        segment->reports[i].taken_ns = (runner->uplink->now - runner->started_ns) / count;
        *engine_report(engine, ++engine->step) = segment->reports[i];
        meter_add_step(&runner->uplink->meter, segment->reports[i].taken_ns);
        if (segment->reports[i].note.worker - engine->workers.span.first <
            engine->workers.span.count)
            meter_add_staleness(&runner->uplink->meter, segment->reports[i].note.staleness);
    }
    measure(runner);
    if (runner->config.rank == 0)
        engine_send_reports(engine, runner->uplink, runner->config.step);
}

static const char *finish(struct runner *runner)
{
    const enum segment_outcome outcome = runner->segment.outcome;
    struct message fault = {.kind = MSG_FAULT,
                            .step = runner->segment.step,
                            .first = FAULT_GRADIENT,
                            .aux = runner->segment.bad};
    uint8_t body[BODY_REFUSE_MAX];

    if (outcome == SEGMENT_DONE) {
        commit(runner);
    } else if (outcome == SEGMENT_BAD_GRADIENT) {
        uplink_send(runner->uplink, fault);
    } else if (outcome == SEGMENT_BAD_WEIGHTS) {
        fault.first = FAULT_WEIGHTS;
        actions_copy_body(runner->uplink->out, uplink_send(runner->uplink, fault), body,
                          body_refuse_encode("after an exchange", body));
    }
    runner_halt(runner);
    return outcome == SEGMENT_NO_MEMORY ? no_memory : outcome == SEGMENT_BAD_MAIL ? bad_mail : NULL;
}

const char *runner_advance(struct runner *runner)
{
    struct segment *segment = &runner->segment;

    if (runner->state == RUNNER_NEEDS_SAMPLES && has_samples(runner)) {
        runner->state = RUNNER_RUNNING;
        start_job(runner, JOB_PREPARE, 0);
    }
    if (!send_mail(runner))
        return no_memory;
    if (runner->state != RUNNER_RUNNING || runner->has_job)
        return NULL;
    if (segment->outcome != SEGMENT_RUNNING)
        return runner->outbox.head ? NULL : finish(runner);
    /* The two kinds of job alternate, so that a stream of mail does not stall the computing. */
    if (segment->ready > 0 && (!runner->inbox.head || runner->job.kind == JOB_EXCHANGE)) {
        start_job(runner, JOB_GRADIENT, job_samples(runner));
    } else if (runner->inbox.head || runner->must_advance) {
        mail_move_all(&segment->inbox, &runner->inbox);
        segment->elapsed_ns = runner->uplink->now - runner->started_ns;
        segment->compute_ns = runner->compute_ns;
        start_job(runner, JOB_EXCHANGE, 0);
    }
    return NULL;
}

uint64_t runner_waited_ns(const struct runner *runner)
{
    return runner->state == RUNNER_RUNNING && !runner->has_job
               ? runner->uplink->now - runner->job_ended_ns
               : 0;
}

void runner_report(struct runner *runner, struct status *status)
{
    if (runner->measured.apply_ns == 0)
        return;
    status->leaf_ns = runner->measured.leaf_ns;
    status->apply_ns = runner->measured.apply_ns;
    status->wait_ns = runner->measured.wait_ns;
    status->leaves += runner->measured.leaves;
    status->divergence_ppm = runner->measured.divergence_ppm;
    runner->measured.apply_ns = 0;
}
