/* SPDX-License-Identifier: MIT */
#include <coordinator/driver/in_process.h>

#include <cluster/member/sampler.h>
#include <cluster/member/uplink.h>
#include <cluster/runtime/process.h>
#include <cluster/util/clock.h>
#include <cluster/util/text.h>
#include <coordinator/job/lifecycle.h>
#include <node/node.h>

#include <linux/futex.h>
#include <stdatomic.h>
#include <stdlib.h>
#include <sys/syscall.h>
#include <time.h>
#include <unistd.h>

enum { WAKER_RUNNING, WAKER_SLEEPING, WAKER_WOKEN };

static const uint64_t second_ns = 1000000000;
static const struct rdt_conn conn = {.slot = 0, .generation = 1};

struct side {
    struct host_client client;
    struct side *other;
    struct actions queue; /* not yet performed from `next` on */
    size_t next;
    struct actions jobs;
};

struct loop {
    struct side coordinator, node;
    struct in_process_waker *wake; /* NULL: there is a node */
    bool has_named_device;
    bool has_seen_stop;
    int code; /* negative while it runs */
    char text[ACTION_TEXT_MAX];
};

static void step(struct side *side, struct input input)
{
    input.conn = conn;
    side->client.step(side->client.state, &input, clock_now_ns(), &side->queue);
}

static void deliver(struct side *from, const struct action *send)
{
    struct input input = {
        .kind = IN_MESSAGE, .head = send->head, .body = send->body, .body_len = send->body_len};

    if (send->head.kind != MSG_NOTICE) /* the user gets the node's own event instead */
        step(from->other, input);
    free(send->owned);
    if (send->user)
        step(from, (struct input){.kind = IN_RELEASED, .head = send->head, .user = send->user});
}

/* Without a network, the only notes of a node are about its device. */
static bool is_for_user(const struct event *event)
{
    return event->kind == EVENT_WARNING_TEXT || event->kind == EVENT_NOTE;
}

static int code_of_node(const struct loop *loop, const struct action *exit)
{
    const bool is_refused = loop->has_named_device && exit->code == WORKER_NOT_STARTED;

    return is_refused ? EXIT_NOT_STARTED : HOST_EXIT_FAILED;
}

static void perform(struct loop *loop, struct side *side, const struct action *action)
{
    const bool is_node = side == &loop->node;

    switch (action->kind) {
    case ACT_CONNECT:
        step(side->other, (struct input){.kind = IN_CONNECTED, .incoming = true});
        step(side, (struct input){.kind = IN_CONNECTED, .peer = action->peer});
        break;
    case ACT_CLOSE:
        step(side, (struct input){.kind = IN_CLOSED});
        break;
    case ACT_ABORT: /* the node's last event says why */
        loop->code = HOST_EXIT_FAILED;
        break;
    case ACT_SET_DEAD:
    case ACT_NO_NAT:
        break;
    case ACT_SEND:
        deliver(side, action);
        break;
    case ACT_COMPUTE:
        *actions_add(&side->jobs, action->kind) = *action;
        break;
    case ACT_EVENT:
        if (is_node && !is_for_user(&action->event))
            memcpy(loop->text, action->event.text, EVENT_TEXT_MAX);
        else
            loop->coordinator.client.on_event(loop->coordinator.client.state, &action->event,
                                              clock_now_ns());
        break;
    case ACT_RECORD:
        side->client.on_record(side->client.state, action->record, clock_now_ns());
        break;
    case ACT_EXIT:
        if (!is_node || action->code != WORKER_DONE)
            loop->code = is_node ? code_of_node(loop, action) : action->code;
        memcpy(loop->text, action->text, ACTION_TEXT_MAX);
        break;
    }
}

/* false: there was nothing to do. */
static bool perform_all(struct loop *loop, struct side *side)
{
    const bool any = side->queue.count > 0;

    while (side->next < side->queue.count) {
        const struct action action = side->queue.items[side->next++];

        if (loop->code < 0)
            perform(loop, side, &action);
        else
            free(action.owned);
    }
    side->next = side->queue.count = 0;
    if (side->queue.failed || side->jobs.failed) {
        loop->code = HOST_EXIT_FAILED;
        text_format(loop->text, ACTION_TEXT_MAX, "not enough memory for messages");
    }
    return any;
}

/* false: there is no new request. */
static bool pass_on_stop(struct loop *loop)
{
    if (!process_stop_requested() || loop->has_seen_stop)
        return false;
    loop->has_seen_stop = true;
    step(&loop->coordinator, (struct input){.kind = IN_STOP});
    return true;
}

static void run_job(struct loop *loop, struct side *side)
{
    const uint64_t started_ns = clock_now_ns();
    void *job;

    assert(side->jobs.count == 1);
    job = side->jobs.items[--side->jobs.count].job;
    side->client.run(side->client.state, job);
    /* A stop while the device opens must come before READY, which would start the steps. */
    if (loop->has_named_device && side == &loop->node && ((struct job *)job)->kind == JOB_PREPARE)
        pass_on_stop(loop);
    step(side,
         (struct input){.kind = IN_COMPUTED, .job = job, .busy_ns = clock_now_ns() - started_ns});
}

/* A futex, because a signal handler cannot use a condition variable, and a semaphore times out by
 * the wall clock before glibc 2.30. */
void in_process_wake(struct in_process_waker *waker)
{
    if (atomic_exchange(&waker->state, WAKER_WOKEN) == WAKER_SLEEPING)
        syscall(SYS_futex, &waker->state, FUTEX_WAKE_PRIVATE, 1);
}

static void wake_for_stop(void *waker)
{
    in_process_wake(waker);
}

static void sleep_until(struct in_process_waker *waker, uint64_t until_ns)
{
    const struct timespec until = {(time_t)(until_ns / second_ns), (long)(until_ns % second_ns)};

    if (!waker) {
        clock_nanosleep(CLOCK_MONOTONIC, TIMER_ABSTIME, &until, NULL);
        return;
    }
    if (atomic_exchange(&waker->state, WAKER_SLEEPING) != WAKER_WOKEN)
        syscall(SYS_futex, &waker->state, FUTEX_WAIT_BITSET_PRIVATE, WAKER_SLEEPING, &until, NULL,
                FUTEX_BITSET_MATCH_ANY);
    atomic_store(&waker->state, WAKER_RUNNING);
}

/* Progress comes before the deadline, which is always due in a busy service. */
static void run_loop(struct loop *loop)
{
    const struct host_client *client = &loop->coordinator.client;
    uint64_t next_turn_ns = 0;

    step(loop->wake ? &loop->coordinator : &loop->node, (struct input){.kind = IN_TIME});
    while (loop->code < 0) {
        if (perform_all(loop, &loop->coordinator) || perform_all(loop, &loop->node))
            continue;
        const uint64_t now = clock_now_ns(), deadline_ns = client->deadline(client->state);
        if (pass_on_stop(loop))
            continue;
        if (now >= next_turn_ns) {
            if (!loop->wake)
                sampler_on_turn(loop->node.client.state, now);
            client->on_turn(client->state, now);
            next_turn_ns = clock_now_ns() + HOST_TURN_NS;
        } else if (now >= deadline_ns) {
            step(&loop->coordinator, (struct input){.kind = IN_TIME});
        } else if (loop->wake || loop->coordinator.jobs.count + loop->node.jobs.count == 0) {
            sleep_until(loop->wake, deadline_ns < next_turn_ns ? deadline_ns : next_turn_ns);
        } else {
            run_job(loop, loop->coordinator.jobs.count > 0 ? &loop->coordinator : &loop->node);
        }
    }
}

static void close_side(struct loop *loop, struct side *side)
{
    perform_all(loop, side);
    actions_close(&side->queue);
    actions_close(&side->jobs);
}

int in_process_run(const struct in_process_config *config, const struct host_client *coordinator,
                   char text[ACTION_TEXT_MAX])
{
    const struct node_config node = {.worker = {.peers_count = 1,
                                                .name = "local",
                                                .threads = config->threads,
                                                .wait_ns = UINT64_MAX},
                                     .tunes_threads = config->tunes_threads,
                                     .device_choice = config->device,
                                     .is_stopping = process_stop_flag(),
                                     .loan = {config->model, config->train, config->test}};
    struct loop loop = {
        .coordinator = {.client = *coordinator, .other = &loop.node},
        .node = {.client = {.step = worker_step, .run = worker_run}, .other = &loop.coordinator},
        .wake = config->wake,
        .has_named_device = device_choice_is_named(config->device),
        .code = -1};
    struct worker *worker = NULL;

    if (config->wake) {
        process_watch_stop(wake_for_stop, config->wake);
    } else if (node_open(&worker, &node) < 0) {
        text_format(text, ACTION_TEXT_MAX, "not enough memory");
        return HOST_EXIT_FAILED;
    }
    loop.node.client.state = worker;
    run_loop(&loop);
    close_side(&loop, &loop.coordinator);
    close_side(&loop, &loop.node);
    if (config->wake)
        process_unwatch_stop();
    else
        worker_free(worker);
    memcpy(text, loop.text, ACTION_TEXT_MAX);
    return loop.code;
}
