/* SPDX-License-Identifier: MIT */
#define _GNU_SOURCE
#include "runner.h"

#include "../error.h"
#include "../interruptible.h"

#include <cluster/member/sampler.h>
#include <cluster/runtime/background.h>
#include <cluster/util/numbers.h>

#include <fenv.h>
#include <stdatomic.h>
#include <string.h>
#include <time.h>
#include <unistd.h>

static const uint64_t interrupted_flush_ns = 400000000;

static atomic_bool is_interrupted;

void gradwire_set_interrupted(bool is_set)
{
    is_interrupted = is_set;
}

void runner_open(struct runner *runner, const struct gradwire_elastic_options *options)
{
    runner->self = runner;
    runner->log = options->log;
    runner->context = options->context;
    runner->pid = getpid();
    pthread_mutex_init(&runner->mutex, NULL);
    background_cond_init(&runner->changed);
}

/* ---------- the background thread ---------- */

static void step(void *state, const struct input *input, uint64_t at_ns, struct actions *out)
{
    struct runner *runner = state;
    const struct input stop = {.kind = IN_STOP, .ep = input->ep};

    silence_watch_on_input(&runner->watch, input);
    pthread_mutex_lock(&runner->mutex);
    const bool leaves = input->kind == IN_TIME && runner->must_leave && !runner->is_leaving;

    runner->is_leaving |= leaves;
    const bool has_changed =
        runner->client.step(runner->client.state, leaves ? &stop : input, at_ns, out);

    pthread_mutex_unlock(&runner->mutex);
    if (has_changed)
        pthread_cond_signal(&runner->changed);
    for (size_t i = 0; is_interrupted && i < out->count; i++)
        if (out->items[i].kind == ACT_EXIT)
            out->items[i].flush_ns = interrupted_flush_ns;
}

static uint64_t deadline(const void *state)
{
    struct runner *runner = ((const struct runner *)state)->self;

    pthread_mutex_lock(&runner->mutex);
    const bool is_due = runner->must_leave && !runner->is_leaving;
    const uint64_t at_ns = is_due ? 0 : runner->client.deadline(runner->client.state);

    pthread_mutex_unlock(&runner->mutex);
    return at_ns;
}

static void run_job(void *state, void *job)
{
    worker_run(((struct runner *)state)->worker, job);
}

static void on_event(void *state, const struct event *event, uint64_t at_ns)
{
    struct runner *runner = state;

    (void)at_ns;
    pthread_mutex_lock(&runner->mutex);
    if (runner->lines_count < RUNNER_LINES_MAX && event->kind != EVENT_CONNECTING)
        runner->lines[runner->lines_count++] = *event;
    pthread_mutex_unlock(&runner->mutex);
    pthread_cond_signal(&runner->changed);
}

static void on_turn(void *state, uint64_t at_ns)
{
    struct runner *runner = state;

    sampler_on_turn(runner->worker, at_ns);
    if (is_interrupted && silence_watch_check(&runner->watch, host_endpoint(runner->host), at_ns)) {
        pthread_mutex_lock(&runner->mutex);
        runner->must_leave = true;
        pthread_mutex_unlock(&runner->mutex);
        host_wake(runner->host);
    }
}

static void *run_host(void *state)
{
    struct runner *runner = state;
    char text[ACTION_TEXT_MAX];

    /* A thread inherits its creator's rounding and subnormal modes, which may differ by member. */
    fesetenv(FE_DFL_ENV);
    const int code = host_run(runner->host, text);

    pthread_mutex_lock(&runner->mutex);
    runner->has_ended = true;
    runner->exit_code = code;
    memcpy(runner->exit_text, text, sizeof text);
    pthread_mutex_unlock(&runner->mutex);
    pthread_cond_signal(&runner->changed);
    return NULL;
}

/* ---------- the caller's thread ---------- */

int runner_start(struct runner *runner, struct runner_client client, struct host_config *host)
{
    const struct host_client own = {runner, step, deadline, run_job, on_event, NULL, on_turn};
    char why[HOST_WHY_MAX];

    runner->client = client;
    host->why = why;
    host->why_cap = sizeof why;
    if (host_open(&runner->host, host, &own) < 0)
        return error_set(GRADWIRE_ESYS, "%s", why);
    sampler_start(runner->worker, host_local(runner->host));
    host_equip_neighbours(runner->host, &worker_peering(runner->worker)->neighbours);
    const int err = background_start(&runner->thread, 0, run_host, runner);

    runner->has_thread = err == 0;
    return err ? error_set(GRADWIRE_ESYS, "cannot start a thread: %s", strerror(err)) : 0;
}

void runner_wait(struct runner *runner, uint64_t until_ns)
{
    const struct timespec wake = {(time_t)(until_ns / NS_PER_S), (long)(until_ns % NS_PER_S)};

    pthread_cond_timedwait(&runner->changed, &runner->mutex, &wake);
}

void runner_deliver_lines(struct runner *runner)
{
    struct event lines[RUNNER_LINES_MAX];
    const uint32_t count = runner->lines_count;

    if (count == 0)
        return;
    memcpy(lines, runner->lines, count * sizeof *lines);
    runner->lines_count = 0;
    pthread_mutex_unlock(&runner->mutex);
    for (uint32_t i = 0; runner->log && i < count; i++)
        runner->log(runner->context, lines[i].text);
    pthread_mutex_lock(&runner->mutex);
}

bool runner_is_refused(const struct runner *runner)
{
    return runner->exit_code == WORKER_NOT_STARTED && worker_is_refused(runner->worker);
}

void runner_close(struct runner *runner)
{
    if (runner->has_thread) {
        pthread_mutex_lock(&runner->mutex);
        runner->must_leave = true;
        pthread_mutex_unlock(&runner->mutex);
        host_wake(runner->host);
        pthread_join(runner->thread, NULL);
    }
    host_free(runner->host);
    worker_free(runner->worker);
    pthread_cond_destroy(&runner->changed);
    pthread_mutex_destroy(&runner->mutex);
}
