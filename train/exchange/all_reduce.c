/* SPDX-License-Identifier: MIT */
/*
 * DESIGN: each step computes the gradient bucket by bucket, all-reduces a bucket while the backward
 * pass continues, and applies the total to the replica.  Chunks are added on the caller's thread:
 * they are in buckets that the tasks have finished, and adding them costs no more than a copy.
 *
 * A step's report has the hash of the new weights.  If the next step follows at once, its first
 * task computes that hash beside the gradient, and the step is committed when that task ends.
 *
 * Without peers, a replica that is faster with many steps at a time gets them in one task.  Any
 * step that it leaves over is taken in the way above, which also explains one that is not finite.
 */
#include <cluster/util/numbers.h>
#include <cluster/util/text.h>
#include <train/exchange/common.h>

#include <math.h>
#include <stdlib.h>

enum { TIMING_SAMPLES = 63 };

/* The last few measurements of a duration. */
struct timing {
    uint64_t ns[TIMING_SAMPLES];
    uint32_t count;
};

struct all_reduce {
    struct exchange exchange;
    struct collective *collective;
    struct vector_range buckets[BUCKETS_MAX];
    uint32_t buckets_count;
    uint32_t task_buckets; /* without peers there is nothing to overlap, and one task does all */

    /* The step in progress. */
    enum { STEP_NEW, STEP_REDUCING, STEP_UPDATING, STEP_IN_SERIES } state;
    struct schedule_step at;
    uint32_t cuts[ROUTE_RANKS_MAX + 1];
    struct replica_work work;
    struct span subtrees[TREE_PARTS_MAX];
    size_t subtrees_count;
    uint32_t computed, contributed; /* buckets */
    double loss;
    bool defers_hash; /* to the next step */
    uint64_t started_ns, busy_ns, computed_ns;

    uint32_t series_count; /* of STEP_IN_SERIES: the steps that its task is given */
    bool has_step_left;    /* the last such task has stopped before the next step */

    uint32_t applied; /* steps in the replica: those committed, and at most one without its hash */

    /* Written by its tasks. */
    int err;
    struct leaves_sum sums[TREE_PARTS_MAX];
    bool is_finite;
    char bad[NN_NAME_MAX];
    uint64_t hash;
    struct mail_queue kept; /* the step's total */
    uint32_t series_taken;
    struct replica_step series[TRAINING_RUN_MAX];

    struct timing leaf, wait, update, series_step;
    uint32_t timed_threads; /* of those in `leaf` */
    uint64_t leaves;
};

static void timing_add(struct timing *timing, uint64_t ns)
{
    timing->ns[timing->count++ % TIMING_SAMPLES] = ns + 1;
}

/* 0: there is no measurement. */
static uint64_t timing_median(struct timing *timing)
{
    const uint32_t count = timing->count < TIMING_SAMPLES ? timing->count : TIMING_SAMPLES;

    qsort(timing->ns, count, sizeof *timing->ns, compare_u64);
    return count > 0 ? timing->ns[(count - 1) / 2] : 0;
}

static bool fits(const struct exchange_config *config)
{
    return !config->order &&
           config->cuts[config->group.size] ==
               (config->follows ? 0 : schedule_leaves_max(exchange_schedule(config)));
}

/* The last step of an epoch may have fewer leaves; the last ranks then have less to do. */
static uint32_t cut_at(const struct exchange_config *config, uint32_t rank, uint32_t leaves)
{
    return config->cuts[rank] < leaves ? config->cuts[rank] : leaves;
}

static bool samples(const struct exchange_config *config, uint32_t idx, struct slice *out)
{
    const struct schedule *schedule = exchange_schedule(config);
    const uint64_t step = config->step + idx;

    if (idx >= config->count)
        return false;
    const uint32_t leaves = schedule_step(schedule, step).leaves;
    const uint32_t first = cut_at(config, config->group.rank, leaves);
    const uint32_t end = cut_at(config, config->group.rank + 1, leaves);

    *out = (struct slice){0, 0};
    if (first < end) {
        const struct slice last = schedule_leaf(schedule, step, end - 1);

        out->position = schedule_leaf(schedule, step, first).position;
        out->count = (uint32_t)(last.position + last.count - out->position);
    }
    return true;
}

static void open_all_reduce(struct exchange *exchange)
{
    struct all_reduce *self = (struct all_reduce *)exchange;
    const struct exchange_config *config = &exchange->config;
    const struct collective_config collective = {config->group, config->message, config->context,
                                                 NULL};

    free(config->workers->floats);
    *config->workers = (struct worker_set){.floats = NULL};
    self->buckets_count = replica_buckets(config->replica, self->buckets);
    self->task_buckets = config->group.size > 1 ? 1 : self->buckets_count;
    self->started_ns = exchange->now_ns;
    outcome_check(&exchange->outcome, collective_open(&self->collective, &collective));
}

static void close_all_reduce(struct exchange *exchange)
{
    struct all_reduce *self = (struct all_reduce *)exchange;

    collective_free(self->collective);
    mail_free_all(&self->kept);
}

static size_t vector_len(const struct exchange *exchange)
{
    return nn_model_parameters(exchange->run->model) * sizeof(float);
}

static void start_update(struct all_reduce *self)
{
    const struct exchange *exchange = &self->exchange;
    const uint32_t next = self->applied + 1;

    self->defers_hash =
        !exchange->config.follows && next < exchange->config.count && next < exchange->runs_held;
    self->state = STEP_UPDATING;
    exchange_add_task(&self->exchange, (struct exchange_task){.kind = EXCHANGE_TASK_UPDATE});
}

static void follow(struct all_reduce *self, const uint8_t *total, size_t len)
{
    struct exchange *exchange = &self->exchange;

    assert(self->state == STEP_NEW);
    if (len != vector_len(exchange)) {
        outcome_set(&exchange->outcome, EXCHANGE_BAD_MESSAGE);
        return;
    }
    memcpy(replica_gradient(exchange->config.replica, 0), total, len);
    self->work.step = exchange->outcome.step = exchange->config.step + self->applied;
    self->at = schedule_step(&exchange->run->schedule, self->work.step);
    start_update(self);
}

static void on_message(struct exchange *exchange, const uint8_t *bytes, size_t len)
{
    struct all_reduce *self = (struct all_reduce *)exchange;

    if (exchange->config.follows)
        follow(self, bytes, len);
    else
        outcome_check(&exchange->outcome, collective_on_message(self->collective, bytes, len));
}

static void start_step(struct all_reduce *self)
{
    struct exchange *exchange = &self->exchange;
    const struct exchange_config *config = &exchange->config;
    const uint32_t *own = &self->cuts[config->group.rank];
    const uint64_t step = config->step + self->applied;
    struct slice own_samples = {0, 0};

    assert(self->applied < config->count);
    exchange->outcome.step = step;
    self->at = schedule_step(&exchange->run->schedule, step);
    for (uint32_t rank = 0; rank <= config->group.size; rank++)
        self->cuts[rank] = cut_at(config, rank, self->at.leaves);
    self->work =
        (struct replica_work){.step = step,
                              .share = {own[0], own[1] - own[0]},
                              .overlap = config->group.size > 1,
                              .hash = self->applied > exchange->committed ? &self->hash : NULL};
    self->subtrees_count = tree_parts(self->at.leaves, self->work.share, self->subtrees);
    self->state = STEP_REDUCING;
    self->computed = self->contributed = 0;
    self->busy_ns = exchange->now_ns - self->started_ns; /* waiting for samples counts */
    samples(config, self->applied, &own_samples);
    const double task_samples =
        (double)own_samples.count * self->task_buckets / self->buckets_count;

    for (uint32_t i = 0; i < self->buckets_count; i += self->task_buckets)
        exchange_add_task(exchange,
                          (struct exchange_task){EXCHANGE_TASK_GRADIENT, i, task_samples});
}

/* How many steps the next task can take by itself; 0: the next step is exchanged. */
static uint32_t steps_of_series(const struct all_reduce *self)
{
    const struct exchange *exchange = &self->exchange;
    const struct exchange_config *config = &exchange->config;
    const uint32_t end = min32(config->count, exchange->runs_held);

    if (config->group.size > 1 || config->keeps_totals || self->has_step_left)
        return 0;
    return min32(end - self->applied, replica_steps_at_once(config->replica));
}

static void start_series(struct all_reduce *self, uint32_t count)
{
    struct exchange *exchange = &self->exchange;
    const double batch = schedule_gradient_max(&exchange->run->schedule);

    exchange->outcome.step = exchange->config.step + self->applied;
    self->work =
        (struct replica_work){.step = exchange->outcome.step,
                              .hash = self->applied > exchange->committed ? &self->hash : NULL};
    self->series_count = count;
    self->state = STEP_IN_SERIES;
    exchange_add_task(exchange, (struct exchange_task){EXCHANGE_TASK_GRADIENT, 0, count * batch});
}

static void start_next(struct all_reduce *self)
{
    const uint32_t count = steps_of_series(self);

    self->has_step_left = false;
    if (count > 0)
        start_series(self, count);
    else
        start_step(self);
}

/* The loss travels with the last bucket. */
static void contribute(struct all_reduce *self)
{
    const struct exchange_config *config = &self->exchange.config;
    const struct vector_range bucket = self->buckets[self->contributed++];
    const bool is_last = self->contributed == self->buckets_count;
    struct partial parts[TREE_PARTS_MAX];
    struct collective_block block = {NULL, replica_gradient(config->replica, 0) + bucket.first,
                                     bucket.count};
    const struct collective_call sum = {.schedule = config->group.schedule,
                                        .layout = config->layout,
                                        .blocks = &block,
                                        .cuts = self->cuts,
                                        .parts = parts,
                                        .parts_count = self->subtrees_count,
                                        .loss = is_last ? &self->loss : NULL};

    for (size_t i = 0; i < sum.parts_count; i++)
        parts[i] =
            (struct partial){self->subtrees[i], replica_gradient(config->replica, i) + bucket.first,
                             is_last ? self->sums[i].loss : 0};
    outcome_check(&self->exchange.outcome, collective_start(self->collective, &sum));
}

/* One chunk at a time, because a bucket is larger than a queue in shared memory. */
static void send_chunks(struct all_reduce *self)
{
    struct exchange *exchange = &self->exchange;
    const struct exchange_config *config = &exchange->config;

    while (exchange->outcome.status == EXCHANGE_RUNNING && config->has_capacity(config->context)) {
        if (collective_advance(self->collective))
            outcome_check(&exchange->outcome, collective_status(self->collective));
        else if (self->contributed < self->computed)
            contribute(self);
        else
            return;
    }
}

static void advance(struct exchange *exchange)
{
    struct all_reduce *self = (struct all_reduce *)exchange;
    const struct exchange_config *config = &exchange->config;

    assert(exchange->outcome.status == EXCHANGE_RUNNING);
    if (self->state == STEP_NEW && !config->follows && exchange->runs_held > self->applied)
        start_next(self);
    exchange->awaits_samples = self->state == STEP_NEW;
    if (self->state != STEP_REDUCING)
        return;
    collective_set_packer(self->collective, exchange->packer);
    send_chunks(self);
    if (exchange->outcome.status == EXCHANGE_RUNNING && self->contributed == self->buckets_count &&
        !collective_is_pending(self->collective)) {
        timing_add(&self->wait, exchange->now_ns - self->computed_ns);
        start_update(self);
    }
}

static void run(struct exchange *exchange, struct exchange_task task)
{
    struct all_reduce *self = (struct all_reduce *)exchange;
    struct replica *replica = exchange->config.replica;

    if (task.kind == EXCHANGE_TASK_UPDATE) {
        if (exchange->config.keeps_totals) {
            mail_add_copy(&self->kept, 0, (const uint8_t *)replica_gradient(replica, 0),
                          vector_len(exchange));
        }
        self->is_finite =
            isfinite(self->loss) && replica_apply(replica, self->work.step, self->bad);
        if (!self->defers_hash)
            self->hash = replica_hash(replica);
        return;
    }
    if (self->state == STEP_IN_SERIES) {
        if (self->work.hash)
            *self->work.hash = replica_hash(replica);
        self->series_taken =
            replica_train(replica, self->work.step, self->series_count, self->series);
        return;
    }
    for (uint32_t i = 0; i < self->task_buckets && self->err == 0; i++)
        if (replica_compute(replica, &self->work, task.bucket + i, self->sums) < 0)
            self->err = COLLECTIVE_ENOMEM;
}

static void time_leaves(struct all_reduce *self)
{
    const struct exchange *exchange = &self->exchange;
    const uint32_t lanes = exchange_lanes(exchange), leaves = self->work.share.count;
    /* A short step would make the node look faster than it is. */
    const bool is_short =
        self->at.slice.count != schedule_step(&exchange->run->schedule, 0).slice.count;

    if (leaves == 0 || is_short || exchange_pace(exchange).is_trial)
        return;
    if (self->timed_threads != exchange_pace(exchange).threads)
        self->leaf.count = 0;
    self->timed_threads = exchange_pace(exchange).threads;
    timing_add(&self->leaf, self->busy_ns / ((leaves + lanes - 1) / lanes));
}

static void on_backward_done(struct all_reduce *self)
{
    struct exchange *exchange = &self->exchange;

    self->computed_ns = exchange->now_ns;
    self->leaves += self->work.share.count;
    time_leaves(self);
    for (size_t i = 0; i < self->subtrees_count; i++) {
        if (!self->sums[i].finite || !isfinite(self->sums[i].loss)) {
            exchange->outcome.bad = self->sums[i].bad;
            outcome_set(&exchange->outcome, EXCHANGE_BAD_GRADIENT);
            return;
        }
    }
}

/* Commits the last step that was applied, whose hash is in self->hash. */
static void commit(struct all_reduce *self)
{
    struct exchange *exchange = &self->exchange;

    assert(self->applied == exchange->committed + 1);
    exchange->reports[exchange->committed++].hash = self->hash;
    exchange->reached = exchange->committed;
    if (exchange->committed == exchange->config.count)
        outcome_set(&exchange->outcome, EXCHANGE_DONE);
}

static void on_updated(struct all_reduce *self)
{
    struct exchange *exchange = &self->exchange;
    struct exchange_outcome *outcome = &exchange->outcome;
    const double loss = self->loss / (double)self->at.slice.count;

    assert(self->state == STEP_UPDATING);
    if (!self->is_finite) {
        outcome->has_diverged = true;
        text_format(outcome->text, sizeof outcome->text, "%s%sloss %g", self->bad,
                    self->bad[0] ? ", " : "", loss);
        outcome_set(outcome, EXCHANGE_BAD_WEIGHTS);
        return;
    }
    exchange->reports[self->applied++] =
        (struct step_report){.loss = loss, .taken_ns = exchange->now_ns - self->started_ns};
    self->started_ns = exchange->now_ns;
    self->state = STEP_NEW;
    mail_move_all(&exchange->totals, &self->kept);
    exchange->awaits_total = exchange->config.follows;
    if (!self->defers_hash)
        commit(self);
}

/* In a short series, copying the state takes most of the time.  That part is left out. */
static uint64_t series_step_ns(const struct all_reduce *self, uint64_t busy_ns)
{
    const struct device_costs costs = replica_report(self->exchange.config.replica).costs;
    const double expected_ns = (double)(costs.series_ns + self->series_taken * costs.step_ns);

    return (uint64_t)((double)costs.step_ns * (double)busy_ns / fmax(expected_ns, 1));
}

/* The optimizer's time is part of the leaves' time. */
static void time_series(struct all_reduce *self, uint64_t busy_ns)
{
    const struct exchange *exchange = &self->exchange;
    const uint64_t passes =
        ceil_div(schedule_leaves_max(&exchange->run->schedule), exchange_lanes(exchange));

    self->timed_threads = exchange_pace(exchange).threads;
    timing_add(&self->leaf, busy_ns / self->series_taken / passes);
    timing_add(&self->series_step, series_step_ns(self, busy_ns));
    timing_add(&self->update, 0);
    timing_add(&self->wait, 0);
}

static void on_series_done(struct all_reduce *self, uint64_t busy_ns)
{
    struct exchange *exchange = &self->exchange;

    if (self->work.hash)
        commit(self);
    self->state = STEP_NEW;
    self->has_step_left = self->series_taken < self->series_count;
    if (self->series_taken == 0)
        return;
    for (uint32_t i = 0; i < self->series_taken; i++) {
        const struct schedule_step at =
            schedule_step(&exchange->run->schedule, self->work.step + i);

        exchange->reports[self->applied++] = (struct step_report){
            .loss = self->series[i].loss / (double)at.slice.count,
            .taken_ns = (exchange->now_ns - self->started_ns) / self->series_taken};
        self->hash = self->series[i].hash;
        self->leaves += at.leaves;
        commit(self);
    }
    self->started_ns = exchange->now_ns;
    time_series(self, busy_ns);
}

static void on_done(struct exchange *exchange, struct exchange_task task, uint64_t busy_ns)
{
    struct all_reduce *self = (struct all_reduce *)exchange;

    if (task.kind == EXCHANGE_TASK_UPDATE) {
        if (!exchange_pace(exchange).is_trial)
            timing_add(&self->update, busy_ns);
        on_updated(self);
        return;
    }
    if (self->state == STEP_IN_SERIES) {
        on_series_done(self, busy_ns);
        return;
    }
    assert(self->state == STEP_REDUCING);
    assert(task.bucket == self->computed);
    if (task.bucket == 0 && self->work.hash)
        commit(self);
    self->busy_ns += busy_ns;
    self->computed += self->task_buckets;
    outcome_check(&exchange->outcome, self->err);
    if (self->computed == self->buckets_count && self->err == 0)
        on_backward_done(self);
}

static void settle(struct exchange *exchange)
{
    struct all_reduce *self = (struct all_reduce *)exchange;

    if (self->applied == exchange->committed)
        return;
    self->hash = replica_hash(exchange->config.replica);
    commit(self);
}

static void measure(struct exchange *exchange, struct status *status)
{
    struct all_reduce *self = (struct all_reduce *)exchange;

    status->threads = self->timed_threads;
    status->leaf_ns = timing_median(&self->leaf);
    status->wait_ns = timing_median(&self->wait);
    status->apply_ns = timing_median(&self->update);
    status->series_step_ns = timing_median(&self->series_step);
    status->leaves = self->leaves;
}

const struct exchange_type exchange_all_reduce = {.size = sizeof(struct all_reduce),
                                                  .fits = fits,
                                                  .samples = samples,
                                                  .open = open_all_reduce,
                                                  .close = close_all_reduce,
                                                  .on_message = on_message,
                                                  .advance = advance,
                                                  .run = run,
                                                  .on_done = on_done,
                                                  .settle = settle,
                                                  .measure = measure};
