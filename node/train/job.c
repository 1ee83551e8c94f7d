/* SPDX-License-Identifier: MIT */

/* Training as a node job.  Its state is a struct trainer. */

#include <node/job.h>
#include <node/train/trainer.h>

#include <inttypes.h>

static void init(void *state, const struct worker_config *config, struct uplink *uplink,
                 struct peering *peering)
{
    struct trainer *trainer = state;

    trainer_init(trainer, uplink, peering);
    trainer->engine.threads = config->threads;
    trainer->engine.data_dir = config->data_dir;
    trainer->engine.store = config->store;
    trainer->engine.loan = config->loan;
}

static void close_job(void *state)
{
    trainer_close(state);
}

static struct node_job_error prepare(void *state, const struct message *welcome,
                                     const uint8_t *body, struct nn_error *error)
{
    struct trainer *trainer = state;
    const int err = engine_prepare(&trainer->engine, welcome, body, error);

    return (struct node_job_error){.text = err < 0 ? error->text : NULL};
}

static struct body_ready start(void *state)
{
    const struct trainer *trainer = state;
    const struct engine *engine = &trainer->engine;
    const struct body_ready ready = {.fingerprint = engine->fingerprint,
                                     .has_train = engine->supplies[BODY_TRAIN].missing == 0,
                                     .has_test = engine->supplies[BODY_TEST].missing == 0};

    actions_event(trainer->uplink->out, EVENT_JOINED,
                  "run=%016" PRIx64 " train_data=%s test_data=%s", trainer->uplink->run_id,
                  ready.has_train ? "own" : "sent", ready.has_test ? "own" : "sent");
    return ready;
}

static const char *on_message(void *state, const struct input *input)
{
    return trainer_on_message(state, input);
}

static struct node_job_error on_computed(void *state, const struct input *input)
{
    trainer_on_computed(state, input);
    return (struct node_job_error){.text = NULL};
}

static const char *advance(void *state)
{
    return trainer_advance(state);
}

static void halt(void *state)
{
    trainer_on_lost(state);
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
    .init = init,
    .close = close_job,
    .prepare = prepare,
    .start = start,
    .message = on_message,
    .computed = on_computed,
    .advance = advance,
    .halt = halt,
    .is_blocked = is_blocked,
    .needs_handover = needs_handover,
    .holds_other_run = holds_other_run,
};
