/* SPDX-License-Identifier: MIT */
#include <coordinator/run/executor.h>

#include <cluster/runtime/process.h>
#include <cluster/util/text.h>
#include <node/sampler.h>
#include <node/worker.h>

#include <stdlib.h>
#include <time.h>

static const struct rdt_conn conn = {.slot = 0, .generation = 1};

struct side {
    struct host_client client;
    struct side *other;
    struct actions queue; /* not yet performed from `next` on */
    size_t next;
    struct actions jobs;
};

struct executor {
    struct side coordinator, node;
    int code; /* negative while it runs */
    char text[ACTION_TEXT_MAX];
};

static uint64_t now_ns(void)
{
    struct timespec now;

    clock_gettime(CLOCK_MONOTONIC, &now);
    return (uint64_t)now.tv_sec * 1000000000u + (uint64_t)now.tv_nsec;
}

static void step(struct side *side, struct input input)
{
    input.conn = conn;
    side->client.step(side->client.state, &input, now_ns(), &side->queue);
}

static void deliver(struct side *from, const struct action *send)
{
    struct input input = {
        .kind = IN_MESSAGE, .head = send->head, .body = send->body, .body_len = send->body_len};

    step(from->other, input);
    free(send->owned);
    if (send->user)
        step(from, (struct input){.kind = IN_RELEASED, .head = send->head, .user = send->user});
}

static void perform(struct executor *executor, struct side *side, const struct action *action)
{
    const bool is_node = side == &executor->node;

    switch (action->kind) {
    case ACT_CONNECT:
        step(side->other, (struct input){.kind = IN_CONNECTED, .incoming = true});
        step(side, (struct input){.kind = IN_CONNECTED, .peer = action->peer});
        break;
    case ACT_CLOSE:
        step(side, (struct input){.kind = IN_CLOSED});
        break;
    case ACT_ABORT: /* the node's last event says why */
        executor->code = HOST_EXIT_FAILED;
        break;
    case ACT_SEND:
        deliver(side, action);
        break;
    case ACT_COMPUTE:
        *actions_add(&side->jobs, action->kind) = *action;
        break;
    case ACT_EVENT:
        if (is_node)
            memcpy(executor->text, action->event.text, EVENT_TEXT_MAX);
        else
            side->client.on_event(side->client.state, &action->event, now_ns());
        break;
    case ACT_RECORD:
        side->client.on_record(side->client.state, action->record, now_ns());
        break;
    case ACT_EXIT:
        if (!is_node || action->code != WORKER_DONE)
            executor->code = is_node ? HOST_EXIT_FAILED : action->code;
        memcpy(executor->text, action->text, ACTION_TEXT_MAX);
        break;
    }
}

/* false: there was nothing to do. */
static bool perform_all(struct executor *executor, struct side *side)
{
    const bool any = side->queue.count > 0;

    while (side->next < side->queue.count) {
        const struct action action = side->queue.items[side->next++];

        if (executor->code < 0)
            perform(executor, side, &action);
        else
            free(action.owned);
    }
    side->next = side->queue.count = 0;
    if (side->queue.failed || side->jobs.failed) {
        executor->code = HOST_EXIT_FAILED;
        text_format(executor->text, ACTION_TEXT_MAX, "not enough memory for messages");
    }
    return any;
}

static void run_job(struct side *side)
{
    const uint64_t started_ns = now_ns();
    void *job;

    assert(side->jobs.count == 1); /* without messages in flight, one side must have work */
    job = side->jobs.items[--side->jobs.count].job;
    side->client.run(side->client.state, job);
    step(side, (struct input){.kind = IN_COMPUTED, .job = job, .busy_ns = now_ns() - started_ns});
}

static void close_side(struct executor *executor, struct side *side)
{
    perform_all(executor, side);
    actions_close(&side->queue);
    actions_close(&side->jobs);
}

int executor_run(const struct executor_config *config, const struct host_client *coordinator,
                 char text[ACTION_TEXT_MAX])
{
    const struct worker_config node = {.peers_count = 1,
                                       .name = "local",
                                       .threads = config->threads,
                                       .wait_ns = UINT64_MAX,
                                       .loan = {config->model, config->train, config->test}};
    struct executor e = {
        .coordinator = {.client = *coordinator, .other = &e.node},
        .node = {.client = {.step = worker_step, .run = worker_run}, .other = &e.coordinator},
        .code = -1};
    struct worker *worker;
    uint64_t next_turn_ns = 0;
    bool stop_seen = false;

    if (worker_open(&worker, &node) < 0) {
        text_format(text, ACTION_TEXT_MAX, "not enough memory");
        return HOST_EXIT_FAILED;
    }
    e.node.client.state = worker;
    step(&e.node, (struct input){.kind = IN_TIME});
    while (e.code < 0) {
        if (perform_all(&e, &e.coordinator) || perform_all(&e, &e.node))
            continue;
        if (process_stop_requested() && !stop_seen) {
            stop_seen = true;
            step(&e.coordinator, (struct input){.kind = IN_STOP});
        } else if (now_ns() >= coordinator->deadline(coordinator->state)) {
            step(&e.coordinator, (struct input){.kind = IN_TIME});
        } else if (now_ns() >= next_turn_ns) {
            sampler_on_turn(worker, now_ns());
            coordinator->on_turn(coordinator->state, now_ns());
            next_turn_ns = now_ns() + HOST_TURN_NS;
        } else {
            run_job(e.coordinator.jobs.count > 0 ? &e.coordinator : &e.node);
        }
    }
    close_side(&e, &e.coordinator);
    close_side(&e, &e.node);
    worker_free(worker);
    memcpy(text, e.text, ACTION_TEXT_MAX);
    return e.code;
}
