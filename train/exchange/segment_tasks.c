/* SPDX-License-Identifier: MIT */
#include <train/exchange/segment_tasks.h>

#include <cluster/util/text.h>

#include <math.h>
#include <stdlib.h>

/* Mail waits for the task in progress, so tasks are shorter while some is expected. */
static const double short_task_ns = 4e6, long_task_ns = 4e7;

void segment_open(struct exchange *exchange)
{
    struct segment *segment = (struct segment *)exchange;

    segment->config = &exchange->config;
    segment->outcome = exchange->outcome;
    segment->tasks.started_ns = exchange->now_ns;
    text_format(segment->outcome.text, sizeof segment->outcome.text, "after an exchange");
}

void segment_on_message(struct exchange *exchange, const uint8_t *bytes, size_t len)
{
    if (!mail_add_copy(&((struct segment *)exchange)->tasks.arrived, 0, bytes, len))
        outcome_set(&exchange->outcome, EXCHANGE_NO_MEMORY);
}

/* false: out of memory. */
static bool send_mail(struct segment *segment)
{
    const struct exchange_config *config = segment->config;
    struct mail_queue *unsent = &segment->tasks.unsent;

    while (unsent->head && config->has_capacity(config->context)) {
        uint8_t *bytes = config->message(config->context, unsent->head->rank, unsent->head->len);

        if (!bytes)
            return false;
        memcpy(bytes, unsent->head->bytes, unsent->head->len);
        free(mail_pop(unsent));
    }
    return true;
}

static void start_task(struct segment *segment, enum exchange_task_kind kind, double samples)
{
    assert(!segment->tasks.is_busy);
    segment->tasks.is_busy = true;
    segment->tasks.last = kind;
    segment->until = segment->samples + (uint64_t)samples;
    exchange_add_task(&segment->exchange, (struct exchange_task){kind, 0, samples});
}

/* A whole number of gradients. */
static double task_samples(const struct segment *segment)
{
    const struct schedule *schedule = &segment->exchange.run->schedule;
    const double gradient =
        mode_worker_batch(&segment->config->mode, schedule->batch, schedule->leaf);
    const double in_time = (segment->awaits_mail ? short_task_ns : long_task_ns) *
                           (double)segment->samples / (double)(segment->compute_ns + 1);

    return fmin(gradient * (floor(in_time / gradient) + 1), (double)segment->ready);
}

static void commit(struct segment *segment)
{
    struct exchange *exchange = &segment->exchange;
    const struct exchange_config *config = segment->config;

    assert(segment->ready == 0);
    replica_store(config->replica, (struct vector_range){0, segment->state_floats}, segment->state);
    free(config->workers->floats);
    *config->workers = segment->workers;
    segment->workers.floats = NULL;
    for (uint32_t i = 0; i < config->count; i++)
        exchange->reports[i].taken_ns =
            (exchange->now_ns - segment->tasks.started_ns) / config->count;
    exchange->committed = config->count;
}

void segment_advance(struct exchange *exchange)
{
    struct segment *segment = (struct segment *)exchange;
    struct segment_tasks *tasks = &segment->tasks;

    assert(exchange->outcome.status == EXCHANGE_RUNNING);
    if (exchange->awaits_samples && exchange->runs_held == UINT32_MAX) {
        exchange->awaits_samples = false;
        start_task(segment, EXCHANGE_TASK_PREPARE, 0);
    }
    if (!send_mail(segment))
        outcome_set(&exchange->outcome, EXCHANGE_NO_MEMORY);
    if (exchange->awaits_samples || tasks->is_busy || exchange->outcome.status != EXCHANGE_RUNNING)
        return;
    if (!segment_is_running(segment)) {
        if (!tasks->unsent.head)
            exchange->outcome = segment->outcome;
        if (exchange->outcome.status == EXCHANGE_DONE)
            commit(segment);
        return;
    }
    /* The two kinds of task alternate, so that a stream of mail does not stall the computing. */
    if (segment->ready > 0 && (!tasks->arrived.head || tasks->last == EXCHANGE_TASK_MESSAGES)) {
        start_task(segment, EXCHANGE_TASK_GRADIENT, task_samples(segment));
    } else if (tasks->arrived.head || tasks->must_advance) {
        mail_move_all(&segment->inbox, &tasks->arrived);
        segment->elapsed_ns = exchange->now_ns - tasks->started_ns;
        start_task(segment, EXCHANGE_TASK_MESSAGES, 0);
    }
}

/* With overlap, ranks take turns in the lead, so even the least mean wait would grow with the
 * length of a round.  The fastest exchange shows the network alone. */
static void time_exchange(struct segment *segment)
{
    struct segment_tasks *tasks = &segment->tasks;
    const uint32_t ended = segment->exchanges - segment->awaits_mail;
    const uint64_t taken_ns = tasks->wait_ns - tasks->exchanges_ns;

    if (!segment->config->settings.overlap || ended == tasks->exchanges)
        return;
    if (tasks->exchanges == 0 || taken_ns < tasks->fastest_exchange_ns)
        tasks->fastest_exchange_ns = taken_ns;
    tasks->exchanges = ended;
    tasks->exchanges_ns = tasks->wait_ns;
}

void segment_on_done(struct exchange *exchange, struct exchange_task task, uint64_t busy_ns)
{
    struct segment *segment = (struct segment *)exchange;
    struct segment_tasks *tasks = &segment->tasks;

    assert(tasks->is_busy);
    assert(task.kind == tasks->last);
    tasks->is_busy = false;
    segment->compute_ns += task.kind == EXCHANGE_TASK_GRADIENT ? busy_ns : 0;
    tasks->messages_ns += task.kind == EXCHANGE_TASK_MESSAGES ? busy_ns : 0;
    tasks->wait_ns += tasks->awaited_mail ? exchange->now_ns - tasks->ended_ns : 0;
    time_exchange(segment);
    tasks->awaited_mail = segment->awaits_mail;
    tasks->ended_ns = exchange->now_ns;
    tasks->must_advance = task.kind != EXCHANGE_TASK_MESSAGES && segment->ready == 0;
    mail_move_all(&exchange->totals, &segment->totals);
    exchange->awaits_total |= segment->awaits_total;
    segment->awaits_total = false;
    exchange->reached = segment->reached;
    if (segment_is_running(segment) || segment->outcome.status == EXCHANGE_DONE)
        mail_move_all(&tasks->unsent, &segment->outbox);
}

/* Speed is given in leaves of the schedule, as for all-reduce steps. */
void segment_measure(struct exchange *exchange, struct status *status)
{
    const struct segment *segment = (const struct segment *)exchange;
    const struct segment_tasks *tasks = &segment->tasks;
    const struct schedule_step full = schedule_step(&exchange->run->schedule, 0);
    const double steps = (double)segment->samples / full.slice.count;
    const double passes = ceil((double)full.leaves / exchange_lanes(exchange));
    const uint32_t exchanges = segment->exchanges > 0 ? segment->exchanges : 1;

    if (exchange->committed == 0)
        return;
    status->leaf_ns = steps > 0 ? (uint64_t)((double)segment->compute_ns / steps / passes) : 0;
    status->threads = exchange_pace(exchange).threads;
    status->apply_ns = tasks->messages_ns / exchanges + 1;
    status->wait_ns =
        (tasks->exchanges > 0 ? tasks->fastest_exchange_ns : tasks->wait_ns / exchanges) + 1;
    status->leaves = (uint64_t)ceil(steps * full.leaves);
    status->divergence_ppm = (uint32_t)fmin(1e6 * segment->divergence, 1e9);
}
