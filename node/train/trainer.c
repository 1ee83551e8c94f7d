/* SPDX-License-Identifier: MIT */

/*
 * The node job of a training run: it carries out the coordinator's requests one at a time and
 * answers each with STATUS.  HALT replaces the request in progress.
 */

#include <node/node.h>
#include <node/train/constants.h>
#include <node/train/executor.h>
#include <node/train/follower.h>
#include <node/train/link_timer.h>
#include <node/train/peer_load.h>
#include <node/train/round_trips.h>
#include <node/train/transfer.h>

#include <inttypes.h>
#include <stdlib.h>

static const char bad_request[] = "the coordinator sent a request that does not fit the run";

/* The first rehearsal finds cold caches and untouched memory, so a short one is repeated. */
static const uint64_t short_rehearsal_ns = 10000000;

enum { REHEARSALS_MAX = 4 };

struct trainer {
    struct job job;
    struct nn_error error;      /* of preparing */
    struct message job_request; /* the EVAL that the job computes */
    struct nn_result *results;
    uint32_t rehearsed_leaves; /* for each thread */

    struct uplink *uplink;
    struct engine engine;
    struct constants constants;
    struct peering *peering;
    struct executor executor;
    struct follower follower;
    struct peer_load load;
    struct link_timer link_timer;
    struct round_trips round_trips;

    struct message request; /* kind 0: none */
    uint32_t rehearsals;    /* still to do */
    uint64_t next_sample;   /* to request, while HALT has it fetch all */
    uint64_t measured_ns;
    uint64_t sample_wait_ns;      /* since the last STATUS */
    uint64_t sample_wait_from_ns; /* 0: it is not waiting for samples */
    size_t loaded_floats;
    struct transfer_out fetched;
    struct message evals[TRAINING_EVALS_MAX];
    uint32_t evals_count;
    uint64_t messages;      /* chunks and samples received: a sign of progress */
    struct rdt_stats stats; /* at the last STATUS */
};

static_assert(offsetof(struct trainer, job) == 0, "run_job casts one to the other");

static void init(void *state, const struct worker_config *config, struct uplink *uplink,
                 struct peering *peering)
{
    struct trainer *trainer = state;

    trainer->uplink = trainer->executor.uplink = uplink;
    trainer->peering = trainer->executor.peering = peering;
    trainer->executor.engine = &trainer->engine;
    trainer->follower.executor = &trainer->executor;
    trainer->load = (struct peer_load){.engine = &trainer->engine, .peering = peering};
    trainer->engine.config = node_config_of(config);
}

static void close_job(void *state)
{
    struct trainer *trainer = state;

    executor_close(&trainer->executor);
    follower_close(&trainer->follower);
    engine_close(&trainer->engine);
    trainer->uplink->meter.card = (struct card_usage){.name = ""};
    constants_close(&trainer->constants);
    free(trainer->results);
}

static enum pieces_status on_setup(void *state, const struct input *input)
{
    struct trainer *trainer = state;

    /* A device may be opening in the background, with the model of the run before. */
    if (trainer->engine.replica && constants_are_replaced_by(&trainer->constants, input))
        replica_close_device(trainer->engine.replica);
    const enum pieces_status status =
        constants_on_message(&trainer->constants, trainer->uplink, input);

    if (status == PIECES_COMPLETE)
        engine_note_opening(&trainer->engine, trainer->uplink);
    return status;
}

static struct node_job_error prepare(void *state, const struct message *welcome,
                                     const uint8_t *body)
{
    struct trainer *trainer = state;

    trainer->error = (struct nn_error){.text = "not enough memory"};
    int err = engine_prepare(&trainer->engine, welcome, body, &trainer->error);

    if (err == 0) {
        constants_lend(&trainer->constants, trainer->engine.model);
        err = replica_open_device(trainer->engine.replica, &trainer->error);
    }
    return (struct node_job_error){.text = err < 0 ? trainer->error.text : NULL};
}

static struct body_ready start(void *state)
{
    const struct trainer *trainer = state;
    const struct engine *engine = &trainer->engine;
    const struct body_ready ready = {.fingerprint = engine->fingerprint,
                                     .has_train = engine->supplies[BODY_TRAIN].missing == 0,
                                     .has_test = engine->supplies[BODY_TEST].missing == 0};
    char text[BUDGET_TEXT_MAX];

    if (budget_explain(&engine->budget, text, sizeof text))
        actions_event(trainer->uplink->out, EVENT_WARNING_TEXT, "%s", text);
    actions_event(trainer->uplink->out, EVENT_JOINED,
                  "run=%016" PRIx64 " train_data=%s test_data=%s", trainer->uplink->run_id,
                  ready.has_train ? "own" : "sent", ready.has_test ? "own" : "sent");
    engine_note_device(engine, trainer->uplink);
    return ready;
}

/* Stops working and keeps the state. */
static void halt(void *state)
{
    struct trainer *trainer = state;

    executor_halt(&trainer->executor);
    follower_stop(&trainer->follower);
    trainer->load.is_active = false;
    trainer->link_timer = (struct link_timer){.partner_id = 0};
    trainer->request.kind = 0;
    trainer->job_request.kind = 0; /* the result of an evaluation in progress is not wanted */
    trainer->evals_count = 0;
    trainer->loaded_floats = 0;
    transfer_stop(&trainer->fetched);
}

/* ---------- evaluating and measuring ---------- */

static void run_job(struct job *job)
{
    struct trainer *trainer = (struct trainer *)job;
    const struct message_eval *eval = &trainer->job_request.eval;
    struct replica *replica = trainer->engine.replica;

    if (job->kind == JOB_MEASURE)
        trainer->rehearsed_leaves = replica_rehearse(replica);
    else
        replica_evaluate(replica, (struct span){eval->first_leaf, eval->leaf_count},
                         trainer->results);
}

static void start_job(struct trainer *trainer, enum job_kind kind, double samples)
{
    assert(trainer->uplink->jobs == 0);
    assert(!trainer->executor.exchange);
    trainer->job = (struct job){run_job, kind, samples};
    uplink_compute(trainer->uplink, &trainer->job);
}

/* Requests the samples that are missing. */
static bool has_test_samples(struct trainer *trainer, const struct message *head)
{
    struct supply *supply = &trainer->engine.supplies[BODY_TEST];
    const struct slice last = schedule_eval_leaf(nn_dataset_count(supply->data),
                                                 head->eval.first_leaf + head->eval.leaf_count - 1);
    const uint64_t end = last.position + last.count;
    uint64_t id = (uint64_t)head->eval.first_leaf * SCHEDULE_EVAL_LEAF;

    while (id < end && nn_dataset_has(supply->data, id))
        id++;
    if (id == end)
        return true;
    if (supply_is_low(supply)) {
        while (id < end && supply_want(supply, id))
            id++;
        supply_flush(supply, trainer->uplink);
    }
    return false;
}

static const char *start_eval(struct trainer *trainer)
{
    assert(engine_holds(&trainer->engine, trainer->evals[0].eval.step));
    trainer->job_request = trainer->evals[0];
    memmove(trainer->evals, trainer->evals + 1, --trainer->evals_count * sizeof *trainer->evals);
    free(trainer->results);
    trainer->results = calloc(trainer->job_request.eval.leaf_count, sizeof *trainer->results);
    if (!trainer->results)
        return "not enough memory to evaluate";
    start_job(trainer, JOB_EVALUATE,
              (double)trainer->job_request.eval.leaf_count * SCHEDULE_EVAL_LEAF);
    return NULL;
}

static void send_evaluated(struct trainer *trainer)
{
    const struct nn_result *results = trainer->results;
    struct message head = trainer->job_request;
    uint8_t *body;

    head.kind = MSG_EVALUATED;
    body = actions_new_body(trainer->uplink->out, uplink_send(trainer->uplink, head),
                            body_evaluated_len(head.evaluated.leaf_count));
    for (uint32_t i = 0; body && i < head.evaluated.leaf_count; i++)
        body_evaluated_put(body, i,
                           &(struct body_result){results[i].loss, (uint32_t)results[i].correct});
}

static uint32_t chosen_threads(const struct engine *engine)
{
    return replica_pace(engine->replica).threads;
}

/* A virtual worker takes several steps of several leaves each. */
static uint64_t rehearsals_per_leaf(const struct engine *engine)
{
    const struct schedule *schedule = &engine->schedule;
    const uint32_t threads = chosen_threads(engine);

    if (schedule->workers == 0)
        return 1;
    return (uint64_t)schedule_work(schedule, 0, 0).steps *
           ((schedule_pieces_max(schedule) + threads - 1) / threads);
}

/* A card rehearses a gradient with its copies, which the steps of a virtual worker do not need. */
static uint64_t rehearsed_leaf_ns(const struct trainer *trainer, uint64_t busy_ns)
{
    const struct engine *engine = &trainer->engine;
    const struct device_costs costs = replica_report(engine->replica).costs;
    const uint64_t expected_ns =
        costs.fixed_ns + schedule_pieces_max(&engine->schedule) * costs.leaf_ns;

    if (engine->schedule.workers == 0 || expected_ns == 0)
        return (busy_ns / trainer->rehearsed_leaves + 1) * rehearsals_per_leaf(engine);
    const double slowdown = (double)busy_ns / (double)expected_ns;

    return (uint64_t)(slowdown * (double)engine_card_costs(engine).leaf_ns) + 1;
}

static void on_rehearsed(struct trainer *trainer, uint64_t busy_ns)
{
    const uint64_t leaf_ns = rehearsed_leaf_ns(trainer, busy_ns);
    const uint64_t repeats =
        trainer->rehearsals < REHEARSALS_MAX ? REHEARSALS_MAX - 1 - trainer->rehearsals : 0;

    /* The mean of the repeats, not the least: a CPU limit may shorten one to make up for another.
     */
    trainer->measured_ns =
        repeats > 1 ? (trainer->measured_ns * (repeats - 1) + leaf_ns) / repeats : leaf_ns;
    if (busy_ns >= short_rehearsal_ns)
        trainer->rehearsals = 0;
    if (trainer->rehearsals == 0)
        replica_consider_device(trainer->engine.replica);
}

/* Requests the next ones that are missing. */
static bool has_all_samples(struct trainer *trainer)
{
    struct supply *supply = &trainer->engine.supplies[BODY_TRAIN];

    if (supply_is_low(supply)) {
        while (trainer->next_sample < nn_dataset_count(supply->data) &&
               supply_want(supply, trainer->next_sample))
            trainer->next_sample++;
        supply_flush(supply, trainer->uplink);
    }
    return supply->missing == 0;
}

static struct node_job_error on_computed(void *state, const struct input *input)
{
    struct trainer *trainer = state;
    const struct job *done = input->job;
    const uint32_t repeats = done->kind == JOB_MEASURE ? trainer->rehearsed_leaves : 1;

    engine_note_device(&trainer->engine, trainer->uplink);
    if ((done->kind == JOB_GRADIENT || done->kind == JOB_MEASURE) && done->samples > 0)
        meter_add_work(&trainer->uplink->meter,
                       done->samples * repeats * nn_model_flops(trainer->engine.model),
                       input->busy_ns);
    if (done != &trainer->job)
        executor_on_computed(&trainer->executor, input);
    else if (done->kind == JOB_MEASURE)
        on_rehearsed(trainer, input->busy_ns);
    else if (trainer->job_request.kind == MSG_EVAL)
        send_evaluated(trainer);
    return (struct node_job_error){.text = NULL};
}

/* ---------- requests ---------- */

static const char *on_view(struct trainer *trainer, const struct input *input)
{
    struct view view;

    if (!view_decode(&view, input->body, input->body_len))
        return bad_request;
    trainer->uplink->view = input->head.view;
    peering_set_view(trainer->peering, view.peers, view.peers_count);
    executor_set_view(&trainer->executor, &view);
    return NULL;
}

static const char *on_eval(struct trainer *trainer, const struct message *head)
{
    const uint64_t leaves = schedule_eval_leaves(trainer->engine.welcome.test.count);

    if (trainer->request.kind != 0 || !engine_holds(&trainer->engine, head->eval.step) ||
        trainer->evals_count == TRAINING_EVALS_MAX || head->eval.leaf_count == 0 ||
        (uint64_t)head->eval.first_leaf + head->eval.leaf_count > leaves)
        return bad_request;
    trainer->evals[trainer->evals_count++] = *head;
    return NULL;
}

/* A request that needs an idle node. */
static const char *on_request(struct trainer *trainer, const struct input *input)
{
    const struct message *head = &input->head;

    if (trainer->request.kind != 0 || trainer->uplink->jobs > 0 || trainer->evals_count > 0)
        return bad_request;
    if (head->kind == MSG_STATE)
        return transfer_on_state(&trainer->engine, &trainer->loaded_floats, input) ? NULL
                                                                                   : bad_request;
    if (head->kind == MSG_TIME_LINK)
        return link_timer_start(&trainer->link_timer, head) ? NULL : bad_request;
    trainer->request = *head;
    if (head->kind == MSG_VIEW)
        return on_view(trainer, input);
    if (head->kind == MSG_RUN)
        return executor_on_run(&trainer->executor, input);
    if (head->kind == MSG_FETCH)
        return transfer_on_fetch(&trainer->fetched, &trainer->engine, head) ? NULL : bad_request;
    if (head->kind == MSG_LOAD)
        return trainer->loaded_floats == 0 && peer_load_start(&trainer->load, input) ? NULL
                                                                                     : bad_request;
    if (head->kind == MSG_LOADED)
        return transfer_on_loaded(&trainer->engine, &trainer->loaded_floats, input) ? NULL
                                                                                    : bad_request;
    if (head->kind != MSG_HISTORY || !engine_remembers(&trainer->engine, head->history.first_step))
        return bad_request;
    engine_send_reports(&trainer->engine, trainer->uplink, head->history.first_step);
    return NULL;
}

/* A feed starts from the state between two runs. */
static const char *on_feed(struct trainer *trainer, const struct input *input)
{
    struct feed *feed = &trainer->executor.feed;

    if (input->body_len > 0 &&
        (trainer->request.kind != 0 || !feed_start(feed, &trainer->engine, input)))
        return bad_request;
    feed_allow(feed, &input->head);
    return NULL;
}

static const char *on_introduce(struct trainer *trainer, const struct input *input)
{
    if (!peering_on_introduce(trainer->peering, input))
        return bad_request;
    if (input->head.introduce.timed_peer_id != 0)
        round_trips_add(&trainer->round_trips, input->head.introduce.timed_peer_id);
    return NULL;
}

static const char *on_message(void *state, const struct input *input)
{
    struct trainer *trainer = state;
    const struct message *head = &input->head;

    trainer->messages += head->kind == MSG_CHUNK || head->kind == MSG_SAMPLES;
    if (head->kind == MSG_CHUNK)
        return executor_on_chunk(&trainer->executor, input);
    if (head->kind == MSG_SAMPLES && head->samples.set <= BODY_TEST)
        return supply_on_samples(&trainer->engine.supplies[head->samples.set], input->body,
                                 input->body_len);
    if (head->kind == MSG_EVAL)
        return on_eval(trainer, head);
    if (head->kind == MSG_PROBE)
        return link_timer_on_probe(trainer->uplink, input) ? NULL : bad_request;
    if (head->kind == MSG_INTRODUCE)
        return on_introduce(trainer, input);
    if (head->kind == MSG_FEED)
        return on_feed(trainer, input);
    if (head->kind == MSG_PIECE) {
        follower_on_piece(&trainer->follower, input);
        return NULL;
    }
    if (head->kind == MSG_POLL) {
        uplink_send(
            trainer->uplink,
            (struct message){.kind = MSG_ACTIVITY,
                             .activity = {.is_computing = trainer->uplink->jobs > 0,
                                          .messages_received = (uint32_t)trainer->messages,
                                          .peer_wait_ns = executor_waited_ns(&trainer->executor),
                                          .jobs_done = trainer->executor.segment_jobs_done}});
        return NULL;
    }
    if (head->kind != MSG_HALT)
        return on_request(trainer, input);
    halt(trainer);
    trainer->uplink->view = head->view;
    trainer->request = *head;
    trainer->next_sample = 0;
    if (head->halt.tasks & HALT_CATCH_UP)
        follower_start(&trainer->follower,
                       (struct span){head->halt.first_worker, head->halt.worker_count});
    if (head->halt.tasks & HALT_MEASURE)
        trainer->rehearsals = REHEARSALS_MAX;
    return NULL;
}

/* Pieces and answers carry the view of the node that they are for, so HALT outdates them. */
static void on_transfer(void *state, const struct input *input)
{
    struct trainer *trainer = state;
    const enum message_kind kind = input->head.kind;
    const bool is_current = input->head.view == trainer->uplink->view;
    const bool is_idle = trainer->uplink->jobs == 0 && !trainer->executor.exchange;

    if (kind == MSG_PROBE)
        link_timer_on_probe(trainer->uplink, input);
    else if (kind == MSG_FETCH)
        peer_load_on_fetch(&trainer->load, input, is_idle);
    else if (kind == MSG_PROBED && is_current)
        link_timer_on_echo(&trainer->link_timer, trainer->peering, input);
    else if (kind == MSG_STATE && is_current)
        peer_load_on_state(&trainer->load, input);
    else if (kind == MSG_PIECE && is_current)
        follower_on_piece(&trainer->follower, input);
}

static void on_released(void *state, const struct input *input)
{
    struct trainer *trainer = state;

    assert(input->user == &trainer->fetched);
    transfer_on_released(&trainer->fetched);
}

static void send_status(struct trainer *trainer)
{
    struct engine *engine = &trainer->engine;
    struct uplink *uplink = trainer->uplink;
    struct rdt_stats stats = {.size = sizeof stats};
    struct status status = trainer->executor.measured;
    uint8_t body[TRAINING_BODY_MAX];
    struct wire_cursor w = wire_writer(body, sizeof body);

    status.has_state = engine->has_state;
    status.step = engine->step;
    status.hash = engine_report(engine, engine->step)->hash;
    status.scores = engine->scores;
    status.workers = engine->workers.span;
    if (trainer->request.kind == MSG_HALT && engine_remembers(engine, trainer->request.halt.step))
        status.asked_hash = engine_report(engine, trainer->request.halt.step)->hash;
    status.card = engine_card_costs(engine);
    status.is_opening_card = replica_report(engine->replica).is_opening;
    peering_report(trainer->peering, &status);
    if (trainer->measured_ns > 0) {
        status.leaf_ns = trainer->measured_ns;
        status.threads = chosen_threads(engine);
    }
    if (uplink->ep)
        rdt_endpoint_stats(uplink->ep, &stats);
    stats.bytes_sent += trainer->peering->neighbours.sent_len;
    status.bytes_sent = stats.bytes_sent - trainer->stats.bytes_sent;
    status.bytes_retransmitted = stats.payload_retransmitted - trainer->stats.payload_retransmitted;
    wire_status(&w, &status);
    uplink_send_copy(
        uplink,
        (struct message){.kind = MSG_STATUS, .status.sample_wait_ns = trainer->sample_wait_ns},
        body, w.len);
    trainer->stats = stats;
    trainer->executor.measured = (struct status){.leaves = 0};
    trainer->measured_ns = trainer->sample_wait_ns = 0;
    trainer->request.kind = 0;
}

static void time_sample_wait(struct trainer *trainer)
{
    const struct exchange *exchange = trainer->executor.exchange;
    const bool waits = exchange && exchange->awaits_samples && trainer->uplink->jobs == 0;
    const uint64_t now = trainer->uplink->now;

    if (trainer->sample_wait_from_ns > 0)
        trainer->sample_wait_ns += now - trainer->sample_wait_from_ns;
    trainer->sample_wait_from_ns = waits ? now : 0;
}

static const char *advance(void *state)
{
    struct trainer *trainer = state;
    const char *error = executor_advance(&trainer->executor);

    while (!error && follower_advance(&trainer->follower))
        error = executor_advance(&trainer->executor);
    time_sample_wait(trainer);
    feed_send(&trainer->executor.feed, trainer->peering);
    link_timer_advance(&trainer->link_timer, trainer->peering);
    round_trips_advance(&trainer->round_trips, trainer->peering);
    peer_load_advance(&trainer->load);
    if (!transfer_send(&trainer->fetched, &trainer->engine, trainer->uplink))
        return error;
    if (error || trainer->uplink->jobs > 0 || trainer->executor.exchange ||
        trainer->follower.is_active || trainer->load.is_active)
        return error;
    if (trainer->evals_count > 0)
        return has_test_samples(trainer, trainer->evals) ? start_eval(trainer) : NULL;
    if (trainer->request.kind == MSG_HALT && trainer->request.halt.tasks & HALT_FETCH_SAMPLES &&
        !has_all_samples(trainer))
        return NULL;
    if (trainer->rehearsals > 0) {
        trainer->rehearsals--;
        start_job(trainer, JOB_MEASURE,
                  (double)trainer->engine.schedule.leaf * chosen_threads(&trainer->engine));
    } else if (trainer->request.kind != 0 &&
               (trainer->request.kind != MSG_VIEW || peering_is_settled(trainer->peering))) {
        send_status(trainer);
    }
    return NULL;
}

static bool is_blocked(const void *state)
{
    const struct trainer *trainer = state;

    return trainer->request.kind == MSG_RUN;
}

static bool needs_handover(const void *state)
{
    const struct trainer *trainer = state;

    return trainer->engine.step != trainer->engine.loaded;
}

static bool holds_other_run(const void *state, uint64_t run_id)
{
    const struct trainer *trainer = state;
    const struct engine *engine = &trainer->engine;

    return engine->has_state && engine->step > 0 && engine->run_id != run_id;
}

const struct node_job_type training_job_type = {
    .size = sizeof(struct trainer),
    .is_persistent = true,
    .has_peers = true,
    .init = init,
    .close = close_job,
    .setup = on_setup,
    .prepare = prepare,
    .start = start,
    .message = on_message,
    .transfer = on_transfer,
    .computed = on_computed,
    .released = on_released,
    .advance = advance,
    .halt = halt,
    .is_blocked = is_blocked,
    .needs_handover = needs_handover,
    .holds_other_run = holds_other_run,
};
