/* SPDX-License-Identifier: MIT */

#define _GNU_SOURCE

#include <cluster/runtime/background.h>
#include <cluster/runtime/caution.h>
#include <cluster/runtime/host.h>
#include <cluster/runtime/impair.h>
#include <cluster/runtime/process.h>
#include <cluster/runtime/shared_memory.h>
#include <cluster/runtime/wire.h>
#include <cluster/util/budget.h>
#include <cluster/util/clock.h>
#include <cluster/util/cpu_wait.h>
#include <cluster/util/numbers.h>
#include <cluster/util/text.h>
#include <cluster/util/usage.h>

#include <rdt/key.h>
#include <rdt/sharing.h>
#include <rdt/tcp.h>
#include <rdt/uring.h>

#include <assert.h>
#include <errno.h>
#include <math.h>
#include <netinet/in.h>
#include <pthread.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <time.h>
#include <unistd.h>

enum {
    JOBS_MAX = 64,           /* jobs handed out and not yet back */
    INPUTS_PER_TURN = 1024,  /* so that datagrams keep flowing while a step function is busy */
    FLUSH_MS = 2000,         /* for what is under way when the step function is done */
    ABSENCE_MS = 10,         /* so long without a look at the socket, and it may be full */
    ABSENCE_BYTES = 8 << 20, /* all that a socket may hold, */
    ABSENCE_WAITS = 1024,    /* taken in so many looks */
    MESSAGES_MAX = 256,      /* per connection; unset, rdt reserves thousands more for small ones */
    BUSY_MAX = 96,           /* connections with packets in flight at once */
    POOL_BYTES = 32 << 20,   /* for received messages, plus this for each connection: */
    POOL_BYTES_EACH = 112 << 10,
    PAUSE_CREDIT_MS = 10, /* of a CPU limit: time lost to other processes shortens later pauses */
    DATAGRAM_IMPAIRED = 1452, /* through a simulated link: those of a real one */
};

/* What rdt reserves with host_transport_config, in bytes.  The budget needs it before rdt_open. */
enum {
    CONNECTION_LEN = 2550 << 10, /* a connection's queues and events */
    WINDOW_LEN = 2052 << 10,     /* a busy one's records of its packets */
    TABLES_LEN_EACH = 8 << 10
};

/* Jobs on their way to the compute thread and back.  Under the mutex but for `wake`. */
struct mailbox {
    pthread_mutex_t mutex;
    pthread_cond_t filled;
    void *todo[JOBS_MAX];
    struct finished {
        void *job;
        uint64_t busy_ns, cpu_wait_ns;
    } done[JOBS_MAX];
    size_t todo_first, todo_count;
    size_t done_first, done_count;
    bool quit;
};

struct host {
    struct host_config config;
    struct host_client client;
    struct rdt_uring *uring;
    struct rdt_endpoint *ep;
    struct wire *wire;
    struct impair *impair; /* NULL: datagrams pass */
    struct mailbox mailbox;
    pthread_t thread;
    struct cpu_wait cpu_wait; /* of the loop's thread */
    bool has_thread;
    bool exiting;
    uint64_t flush_ns; /* once it is exiting */
    bool stop_seen;
    int code;
    uint64_t next_turn_ns;
    uint64_t looked_ns; /* when what had arrived was taken last; 0: never */
    struct caution caution;
    struct key_search keys;
    struct rdt_addr coordinator; /* as last dialled, if TCP is allowed */
    bool is_on_tcp;              /* as last logged */
    char text[ACTION_TEXT_MAX];
    struct actions actions;
};

/* ---------- compute thread ---------- */

/* Runs a job and, under a CPU limit, pauses until its CPU time is that share of the time passed.
 * The result is held back meanwhile, so the process behaves like a slower machine.  Returns the
 * job's time, without delays that other jobs make up for, and with the mailbox locked. */
static uint64_t run_job(struct host *host, void *job, int64_t *credit_ns)
{
    const int64_t percent = host->config.cpu_percent, started_ns = (int64_t)clock_now_ns();
    const uint64_t cpu_ns = percent > 0 ? clock_thread_ns() : 0;
    const int64_t earlier_credit_ns = *credit_ns;
    struct mailbox *box = &host->mailbox;

    host->client.run(host->client.state, job);
    pthread_mutex_lock(&box->mutex);
    if (percent > 0) {
        const int64_t end_ns =
            started_ns + (int64_t)(clock_thread_ns() - cpu_ns) * 100 / percent - *credit_ns;
        const struct timespec end = {end_ns / NS_PER_S, end_ns % NS_PER_S};

        while (!box->quit && (int64_t)clock_now_ns() < end_ns)
            pthread_cond_timedwait(&box->filled, &box->mutex, &end);
        *credit_ns = (int64_t)clock_now_ns() - end_ns;
        if (*credit_ns > PAUSE_CREDIT_MS * NS_PER_MS * 100 / percent)
            *credit_ns = PAUSE_CREDIT_MS * NS_PER_MS * 100 / percent;
    }
    return clock_now_ns() - (uint64_t)(started_ns - earlier_credit_ns + *credit_ns);
}

static void *compute(void *arg)
{
    struct host *host = arg;
    int64_t credit_ns = 0;
    struct mailbox *box = &host->mailbox;
    struct cpu_wait cpu_wait;

    cpu_wait_open(&cpu_wait, "");
    pthread_mutex_lock(&box->mutex);
    for (;;) {
        void *job;

        while (box->todo_count == 0 && !box->quit)
            pthread_cond_wait(&box->filled, &box->mutex);
        if (box->quit)
            break;
        job = box->todo[box->todo_first];
        box->todo_first = (box->todo_first + 1) % JOBS_MAX;
        box->todo_count--;
        pthread_mutex_unlock(&box->mutex);
        const uint64_t busy_ns = run_job(host, job, &credit_ns);
        const uint64_t cpu_wait_ns = cpu_wait_take_ns(&cpu_wait, clock_now_ns());

        box->done[(box->done_first + box->done_count) % JOBS_MAX] =
            (struct finished){job, busy_ns, cpu_wait_ns};
        box->done_count++;
        pthread_mutex_unlock(&box->mutex);
        rdt_uring_wake(host->uring);
        pthread_mutex_lock(&box->mutex);
    }
    pthread_mutex_unlock(&box->mutex);
    cpu_wait_close(&cpu_wait);
    return NULL;
}

static void hand_out(struct mailbox *box, void *job)
{
    pthread_mutex_lock(&box->mutex);
    assert(box->todo_count + box->done_count < JOBS_MAX - 1);
    box->todo[(box->todo_first + box->todo_count) % JOBS_MAX] = job;
    box->todo_count++;
    pthread_mutex_unlock(&box->mutex);
    pthread_cond_signal(&box->filled);
}

/* A job that came back, or NULL. */
static struct finished take_back(struct mailbox *box)
{
    struct finished job = {.job = NULL};

    pthread_mutex_lock(&box->mutex);
    if (box->done_count > 0) {
        job = box->done[box->done_first];
        box->done_first = (box->done_first + 1) % JOBS_MAX;
        box->done_count--;
    }
    pthread_mutex_unlock(&box->mutex);
    return job;
}

static int start_thread(struct host *host)
{
    pthread_mutex_init(&host->mailbox.mutex, NULL);
    background_cond_init(&host->mailbox.filled);
    const int err = background_start(&host->thread, 0, compute, host);

    host->has_thread = err == 0;
    if (host->has_thread)
        cpu_wait_open(&host->cpu_wait, "");
    errno = err;
    return err ? RDT_ESYS : 0;
}

static void stop_thread(struct host *host)
{
    if (!host->has_thread)
        return;
    pthread_mutex_lock(&host->mailbox.mutex);
    host->mailbox.quit = true;
    pthread_cond_signal(&host->mailbox.filled);
    pthread_mutex_unlock(&host->mailbox.mutex);
    pthread_join(host->thread, NULL);
    pthread_mutex_destroy(&host->mailbox.mutex);
    pthread_cond_destroy(&host->mailbox.filled);
    cpu_wait_close(&host->cpu_wait);
    host->has_thread = false;
}

/* ---------- open and free ---------- */

static uint32_t datagram_max(const struct host_config *config)
{
    if (config->datagram_max || !config->impair)
        return config->datagram_max;
    return DATAGRAM_IMPAIRED;
}

struct rdt_config host_transport_config(uint32_t connections_max)
{
    return (struct rdt_config){
        .size = sizeof(struct rdt_config),
        .send_fifo = true, /* a chunk can be added and passed on once it is whole */
        .monitor_peers = true,
        .connections_max = connections_max,
        .messages_max = MESSAGES_MAX,
        .busy_max = connections_max < BUSY_MAX ? connections_max : BUSY_MAX,
        .pool_bytes = POOL_BYTES + (uint64_t)connections_max * POOL_BYTES_EACH};
}

/* Unless the ulimits leave 4 GiB, rdt allows half as many packets in flight. */
double host_connections_len(const struct machine_limits *machine, uint32_t count)
{
    const double spare_len = machine->is_commit_limit ? machine->spare_addresses : 0;
    const bool has_large_windows =
        machine->address_space - machine->mapped_len + spare_len > UINT32_MAX;
    const double window_len = has_large_windows ? 2 * WINDOW_LEN : WINDOW_LEN;

    return (double)count * (CONNECTION_LEN + POOL_BYTES_EACH) + fmin(count, BUSY_MAX) * window_len;
}

/* rdt_open has committed the first one.  If `ulimit -v` is the tightest limit, it has counted all.
 */
bool host_connections_fit(uint32_t count, char *why, size_t cap)
{
    const struct machine_limits machine = machine_here();

    if (count < 2 || machine.spare_addresses <= 0)
        return true;
    const double needed_len = host_connections_len(&machine, count - 1);
    const double left_len = machine.address_space - machine.mapped_len;

    if (needed_len <= left_len)
        return true;
    text_format(why, cap,
                "out of memory: the connections to %u nodes need at least %.0f MiB more%s", count,
                ceil((needed_len - left_len) / (1 << 20)), budget_hint(&machine));
    return false;
}

/* Under the commit limit, Linux also holds back a part of all that a process has mapped. */
size_t host_limited_len(uint32_t connections_max)
{
    const struct machine_limits machine = machine_here();
    const double fixed_len = POOL_BYTES + (double)connections_max * TABLES_LEN_EACH;
    const double reserved_len = fixed_len + host_connections_len(&machine, connections_max);
    const double held_len = machine.is_commit_limit ? reserved_len / USAGE_MAPPED_PER_RESERVED : 0;

    if (machine.address_space <= 0)
        return 0;
    return (size_t)fmax(fixed_len + held_len, reserved_len - machine.spare_addresses);
}

static int open_endpoint(struct host *host)
{
    struct rdt_config config = host_transport_config(host->config.connections_max);
    int err = RDT_ESYS;

    config.listen = host->config.listen;
    config.datagram_max = datagram_max(&host->config);
    config.dead_ns = host->config.dead_ns;
    config.handshake_ns = host->config.handshake_ns;
    config.receive_buffer_bytes = rdt_uring_receive_buffer(host->uring);
    config.rate_limit_bits_per_s = host->config.rate_limit_bits_per_s;
    config.shared_limit = rdt_uring_shared_limit(host->uring);
    recorder_attach(host->config.recorder, &config);
    if (host->config.reset_key)
        memcpy(config.reset_key, host->config.reset_key, sizeof config.reset_key);
    config.key = host->config.key;
    host->config.key = host->config.reset_key = NULL;
    if (rdt_uring_entropy(config.entropy) == 0)
        err = rdt_open(&host->ep, &config);
    if (err == 0 && host->config.key_finder)
        key_search_init(&host->keys, host->config.key_finder, host->ep, config.key);
    rdt_wipe(&config, sizeof config);
    return err;
}

static int open_driver(struct host *host)
{
    struct rdt_uring_config uring = {
        .size = sizeof uring,
        .bind = host->config.bind,
        .icmp_errors = true,
        .why = host->config.why,
        .why_cap = host->config.why_cap,
    };
    const enum host_tcp tcp = host->config.tcp;

    if (host->config.port_fd != 0)
        return rdt_uring_open_secondary(&host->uring, &uring, host->config.port_fd);
    if (tcp == HOST_TCP_OFF)
        return rdt_uring_open(&host->uring, &uring);
    return rdt_uring_open_tcp(&host->uring, &uring, tcp == HOST_TCP_LISTEN);
}

static int open_parts(struct host *host)
{
    int err = open_driver(host);

    if (err == 0)
        err = open_endpoint(host);
    if (err == 0)
        err = wire_open(&host->wire, host->ep);
    if (err == 0 && host->config.impair)
        err = impair_open(&host->impair, host->config.impair);
    if (err == 0)
        err = start_thread(host);
    return err;
}

static void wake(void *uring)
{
    rdt_uring_wake(uring);
}

static void explain_failure(const struct host *host, int err, int system_error)
{
    const struct machine_limits machine = machine_here();
    char *why = host->config.why;
    const size_t cap = host->config.why_cap;
    const bool lacks_memory = err == RDT_ENOMEM || (err == RDT_ESYS && system_error == ENOMEM);

    if (lacks_memory && host->uring && !host->ep && machine.address_space > 0) {
        text_format(why, cap, "out of memory: the transport needs %zu MiB of address space%s",
                    (host_limited_len(host->config.connections_max) >> 20) + 1,
                    budget_hint(&machine));
    } else if (lacks_memory) {
        text_format(why, cap, "out of memory for the transport%s", budget_hint(&machine));
    } else if (host->uring && err == RDT_ESYS && system_error == EAGAIN) {
        text_format(why, cap, "cannot start a thread " MACHINE_THREADS_HINT);
    } else if (host->uring) { /* Otherwise the driver has given the reason. */
        text_format(why, cap, "%s", err == RDT_ESYS ? strerror(system_error) : rdt_strerror(err));
    }
}

int host_open(struct host **out, const struct host_config *config, const struct host_client *client)
{
    struct host *host = calloc(1, sizeof *host);
    int err;

    if (config->why)
        snprintf(config->why, config->why_cap, "%s", rdt_strerror(RDT_ENOMEM));
    if (!host)
        return RDT_ENOMEM;
    assert(client->step && client->deadline);
    assert(config->connections_max <= WIRE_SLOTS);
    host->config = *config;
    host->client = *client;
    err = open_parts(host);
    if (err) {
        int saved = errno;

        if (config->why)
            explain_failure(host, err, saved);
        host_free(host);
        errno = saved;
        return err;
    }
    if (!config->is_embedded)
        process_watch_stop(wake, host->uring);
    *out = host;
    return 0;
}

void host_wake(struct host *host)
{
    rdt_uring_wake(host->uring);
}

void host_equip_neighbours(const struct host *host, struct neighbours *neighbours)
{
    const struct host_config *config = &host->config;

    if (!config->may_share_memory || host->impair || config->rate_limit_bits_per_s > 0 ||
        config->recorder)
        return;
    neighbours->system = &shared_memory_system;
    neighbours->wake_fd = rdt_uring_wake_fd(host->uring);
}

void host_free(struct host *host)
{
    if (!host)
        return;
    stop_thread(host);
    if (!host->config.is_embedded)
        process_unwatch_stop();
    impair_free(host->impair);
    actions_close(&host->actions);
    wire_free(host->wire);
    rdt_free(host->ep);
    rdt_uring_free(host->uring);
    rdt_wipe(&host->keys, sizeof host->keys);
    free(host);
}

struct rdt_addr host_local(const struct host *host)
{
    return rdt_uring_local(host->uring);
}

struct rdt_endpoint *host_endpoint(struct host *host)
{
    return host->ep;
}

uint64_t host_garbage(const struct host *host)
{
    return wire_stats(host->wire).garbage;
}

/* ---------- steps ---------- */

static void perform(struct host *host, const struct action *action, uint64_t now)
{
    const struct host_client *client = &host->client;

    switch (action->kind) {
    case ACT_COMPUTE:
        hand_out(&host->mailbox, action->job);
        break;
    case ACT_EVENT:
        if (client->on_event)
            client->on_event(client->state, &action->event, now);
        break;
    case ACT_RECORD:
        if (client->on_record)
            client->on_record(client->state, action->record, now);
        break;
    case ACT_EXIT:
        host->exiting = true;
        host->code = action->code;
        host->flush_ns = action->flush_ns ? action->flush_ns : (uint64_t)FLUSH_MS * NS_PER_MS;
        memcpy(host->text, action->text, sizeof host->text);
        break;
    case ACT_CONNECT:
        if (action->is_coordinator && rdt_uring_allow_tcp(host->uring, &action->peer) == 0)
            host->coordinator = action->peer;
        if (action->is_coordinator && host->config.tcp == HOST_TCP_PREFER)
            rdt_uring_prefer_tcp(host->uring, &action->peer);
        if (action->is_coordinator)
            key_search_on_dial(&host->keys, &action->peer);
        wire_perform(host->wire, action, now);
        break;
    case ACT_CLOSE:
    case ACT_ABORT:
    case ACT_SET_DEAD:
    case ACT_NO_NAT:
    case ACT_SEND:
        wire_perform(host->wire, action, now);
        break;
    }
}

static void step(struct host *host, struct input *input, uint64_t now)
{
    if (host->exiting)
        return;
    input->ep = host->ep;
    host->actions.count = 0;
    host->client.step(host->client.state, input, now, &host->actions);
    for (size_t i = 0; i < host->actions.count; i++)
        perform(host, &host->actions.items[i], now);
    if (host->actions.failed || wire_stats(host->wire).out_of_memory) {
        const struct machine_limits machine = machine_here();
        struct action exit = {.kind = ACT_EXIT, .code = HOST_EXIT_FAILED};

        text_format(exit.text, sizeof exit.text, "not enough memory for messages%s",
                    budget_hint(&machine));
        perform(host, &exit, now);
    }
}

/* Everything that has happened, in turn.  true: there may be more. */
static bool step_all(struct host *host, uint64_t now)
{
    struct input input;
    struct finished done;

    if (process_stop_requested() && !host->stop_seen) {
        host->stop_seen = true;
        step(host, &(struct input){.kind = IN_STOP}, now);
    }
    for (int i = 0; i < JOBS_MAX && (done = take_back(&host->mailbox)).job; i++) {
        const uint64_t loop_wait_ns = cpu_wait_take_ns(&host->cpu_wait, now);

        input = (struct input){.kind = IN_COMPUTED,
                               .job = done.job,
                               .busy_ns = done.busy_ns,
                               .cpu_wait_ns = done.cpu_wait_ns + loop_wait_ns};
        step(host, &input, now);
    }
    if (now >= host->client.deadline(host->client.state))
        step(host, &(struct input){.kind = IN_TIME}, now);
    for (int i = 0; i < INPUTS_PER_TURN; i++) {
        if (!wire_next(host->wire, &input, now))
            return false;
        if (!host->exiting && key_search_on_input(&host->keys, &input))
            wire_perform(host->wire, &(struct action){.kind = ACT_CONNECT, .peer = input.peer},
                         now);
        else
            step(host, &input, now);
    }
    return true;
}

/* ---------- datagrams ---------- */

static void take_batch(struct host *host, const struct rdt_arrival *batch, size_t segment_len,
                       uint64_t now)
{
    const bool is_impaired = host->impair && !host->config.impair_except;
    struct rdt_arrival datagram = *batch;

    key_search_on_arrival(&host->keys, &batch->from);
    for (size_t at = 0; (is_impaired || host->config.recorder) && at < batch->len;
         at += segment_len) {
        datagram.bytes = (uint8_t *)batch->bytes + at;
        datagram.len = batch->len - at < segment_len ? batch->len - at : segment_len;
        recorder_on_arrival(host->config.recorder, &datagram, now);
        if (is_impaired)
            impair_in(host->impair, &datagram, now);
    }
    /* No host posts a buffer with `segments`, so the whole batch is taken. */
    if (!is_impaired)
        rdt_input_train(host->ep, batch, segment_len, now);
}

/* How many bytes there were. */
static size_t take_arrivals(struct host *host)
{
    uint64_t now = rdt_uring_now(host->uring);
    struct rdt_arrival arrival;
    struct rdt_addr peer;
    uint32_t datagram_bytes;
    size_t bytes = 0, segment_len;

    host->looked_ns = now;
    while (rdt_uring_next_narrow(host->uring, &peer, &datagram_bytes))
        rdt_route_limit(host->ep, &peer, datagram_bytes);
    while (rdt_uring_next_train(host->uring, &arrival, &segment_len)) {
        bytes += arrival.len;
        take_batch(host, &arrival, segment_len, now);
    }
    while (host->impair && impair_next_in(host->impair, now, &arrival))
        rdt_input(host->ep, &arrival, now);
    while (rdt_uring_next_unreachable(host->uring, &arrival))
        rdt_input_unreachable(host->ep, &arrival.from, arrival.bytes, arrival.len, now);
    return bytes;
}

/* After an absence - a step function that took long, a machine that let others run - the answers
 * of the peers wait in the socket: they are taken before anybody is called dead.  There may be more
 * behind what is of no use, an empty datagram. */
static int take_what_waits(struct host *host)
{
    uint64_t completions = UINT64_MAX;
    size_t bytes = 0;

    for (int i = 0; i < ABSENCE_WAITS && bytes < ABSENCE_BYTES; i++) {
        struct rdt_uring_stats stats = {.size = sizeof stats};

        if (rdt_uring_wait(host->uring, 0) < 0)
            return RDT_ESYS;
        bytes += take_arrivals(host);
        rdt_uring_stats(host->uring, &stats);
        if (stats.receive_completions == completions)
            break;
        completions = stats.receive_completions;
    }
    return 0;
}

static bool next_train(struct host *host, uint64_t now, void *buf, size_t cap,
                       struct rdt_train *out)
{
    const struct rdt_addr *except = host->config.impair_except;

    while (rdt_next_train(host->ep, now, buf, cap, out)) {
        if (!host->impair || (except && rdt_addr_equal(except, &out->to)))
            return true;
        impair_out(host->impair, out, buf, now);
    }
    return host->impair && impair_next_train(host->impair, now, buf, cap, out);
}

/* false: every train buffer of the driver is under way. */
static bool send_trains(struct host *host, uint64_t now)
{
    const struct rdt_addr local = rdt_uring_local(host->uring);
    struct rdt_train train;

    for (;;) {
        size_t cap;
        void *buf = rdt_uring_train_buffer(host->uring, &cap);

        if (!buf)
            return false;
        if (!next_train(host, now, buf, cap, &train))
            return true;
        recorder_on_train(host->config.recorder, &train, buf, &local, now);
        rdt_uring_send_train(host->uring, &train);
    }
}

/* All is said: who left first would leave the peer waiting when its CLOSE, said once, is lost. */
static bool is_silent(const struct host *host)
{
    return wire_connections(host->wire) == 0 && rdt_deadline(host->ep) == UINT64_MAX;
}

struct caution_facts host_facts(const struct host *host)
{
    struct rdt_uring_stats stats = {.size = sizeof stats};
    struct rdt_stats endpoint = {.size = sizeof endpoint};

    rdt_uring_stats(host->uring, &stats);
    rdt_endpoint_stats(host->ep, &endpoint);
    return (struct caution_facts){
        .memory_refusals = endpoint.memory_refusals,
        .asked_bytes = stats.buffer_asked,
        .receive_bytes = stats.receive_buffer_granted,
        .send_bytes = stats.send_buffer_granted,
        .send_error = stats.last_send_error,
        .has_gso = stats.gso,
        .io_uring_refused = stats.io_uring_refused,
    };
}

static void warn(struct host *host, uint64_t now)
{
    const struct caution_facts facts = host_facts(host);
    struct event event;

    while (caution_next(&host->caution, &facts, &event))
        if (host->client.on_event)
            host->client.on_event(host->client.state, &event, now);
}

static void log_rejections(struct host *host, uint64_t now)
{
    struct event event;

    for (struct rdt_rejection rejection; rdt_next_rejection(host->ep, &rejection);) {
        struct rdt_path path;

        rdt_uring_path(host->uring, &rejection.peer, &path);
        rejection.peer = path.remote;
        if (!host->exiting && host->client.on_event &&
            caution_rejection(&host->caution, &rejection, now, &event))
            host->client.on_event(host->client.state, &event, now);
    }
}

static void log_transport(struct host *host, uint64_t now)
{
    struct rdt_path path;
    struct event event;

    rdt_uring_path(host->uring, &host->coordinator, &path);
    if (path.is_tcp && path.tcp_error != 0) /* the coordinator may be what is missing */
        return;
    const bool has_changed = host->is_on_tcp != path.is_tcp;

    host->is_on_tcp = path.is_tcp;
    if (!has_changed || !path.is_tcp || host->config.tcp == HOST_TCP_PREFER ||
        !host->client.on_event)
        return;
    event_format(&event, EVENT_NOTE, "UDP does not reach the coordinator; using TCP until it does");
    host->client.on_event(host->client.state, &event, now);
}

/* What is looked at a few times a second. */
static void tick(struct host *host, uint64_t now)
{
    if (now < host->next_turn_ns || host->exiting)
        return;
    warn(host, now);
    log_transport(host, now);
    if (host->client.on_turn)
        host->client.on_turn(host->client.state, now);
    host->next_turn_ns = now + HOST_TURN_NS;
}

/* One turn; `until` bounds its sleep.  The one that is told to exit does not sleep, nor does
 * the one after which nothing is left to be said. */
static int turn(struct host *host, uint64_t until)
{
    uint64_t now = rdt_uring_now(host->uring);
    bool was_exiting = host->exiting, more;

    if (now >= rdt_deadline(host->ep)) {
        if (host->looked_ns && now - host->looked_ns > (uint64_t)ABSENCE_MS * NS_PER_MS) {
            if (take_what_waits(host) < 0)
                return RDT_ESYS;
            now = host->looked_ns;
        }
        rdt_on_timeout(host->ep, now);
    }
    log_rejections(host, now);
    more = step_all(host, now);
    if (host->exiting && !was_exiting)
        until = 0;
    tick(host, now);
    if (host->client.on_turn && !host->exiting) /* tick no longer advances it */
        until = min(until, host->next_turn_ns);
    if (!host->exiting)
        until = min(until, host->client.deadline(host->client.state));
    now = rdt_uring_now(host->uring);
    if (send_trains(host, now)) {
        until = min(until, rdt_deadline(host->ep));
        if (host->impair)
            until = min(until, impair_deadline(host->impair));
    } else {
        /* The kernel gives buffers back within the wait; it need not be asked more often. */
        until = min(until, now + NS_PER_MS);
    }
    until = min(until, rdt_trim(host->ep, now));
    if (more || (host->exiting && is_silent(host)))
        until = 0;
    rdt_uring_adapt(host->uring, host->ep);
    if (rdt_uring_wait(host->uring, until) < 0)
        return RDT_ESYS;
    take_arrivals(host);
    return 0;
}

int host_run(struct host *host, char *text)
{
    uint64_t end;
    int err = 0;

    while (!host->exiting && err == 0)
        err = turn(host, UINT64_MAX);
    if (err == 0) {
        end = rdt_uring_now(host->uring) + host->flush_ns;
        wire_close_all(host->wire, host->flush_ns, rdt_uring_now(host->uring));
        while (err == 0 && !is_silent(host) && rdt_uring_now(host->uring) < end)
            err = turn(host, end);
    } else {
        host->code = HOST_EXIT_FAILED;
        snprintf(host->text, sizeof host->text, "network I/O failed: %s", strerror(errno));
    }
    memcpy(text, host->text, sizeof host->text);
    return host->code;
}

/* ---------- names ---------- */

int host_resolve(struct rdt_addr *out, size_t cap, const char *text, char *why, size_t why_cap)
{
    return rdt_resolve(out, cap, text, why, why_cap);
}
