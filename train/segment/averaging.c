/* SPDX-License-Identifier: MIT */
/*
 * DESIGN: rounds that end in a reduce-scatter and an all-gather of encoded updates.  Worker j owns
 * slice j, adds the decoded updates in the order of the workers, and encodes the total, so nothing
 * depends on the ranks.  An update is the gradient of one step, or the weight delta of local steps.
 *
 * A worker with local steps stands at the shared weights minus its residual: it keeps the progress
 * that it has not sent.  Overlap follows from that.  A round's delta stays in the residual and is
 * sent during the next round.  Only half of the residual is sent then, because a full correction
 * that comes one round late makes the workers oscillate around their mean (compare the mixing
 * factor of Streaming DiLoCo, arXiv 2501.18512).
 */
#include <train/optimizers.h>
#include <train/segment/chunks.h>
#include <train/segment/shares.h>
#include <train/segment/steps.h>

#include <math.h>

enum { DIVERGENCE_STRIDE = 17 }; /* it is estimated from a sample of the weights */

/* Adam takes shorter steps on a worker's noisier gradients, so their mean lags behind synchronous
 * training.  `auto` makes up for that, except in the exchange that gives the evaluated weights. */
static const double auto_outer_lr = 1.5;

struct averaging {
    enum { ROUND_NEW, ROUND_COMPUTING, ROUND_EXCHANGING, ROUNDS_DONE } phase;
    uint32_t round;
    struct shares shares;
    uint32_t worker, local_step; /* of the next gradient */
    uint32_t reduced, received;  /* chunks of the exchange in flight */
    uint32_t results;            /* workers whose losses are in the reports */
    bool overlapped;             /* the exchange in flight */
    uint64_t hash;
    double spread, norm; /* sums of squares: of the updates around their mean, of the weights */
    size_t stride;
    float *vectors; /* (own workers, stride): local weights, then the update */
    float *total;   /* (parameters) */
    float *inner;   /* optimizer state that is not kept */
    double *losses; /* (own workers, rounds) */
};

static bool has_local_steps(const struct segment *segment)
{
    return segment->config.mode.exchange == EXCHANGE_DELTAS;
}

static float *vector_of(const struct segment *segment, uint32_t worker)
{
    const struct averaging *self = segment->own;

    return self->vectors + (worker - segment->workers.span.first) * self->stride;
}

static double *losses_of(const struct segment *segment, uint32_t worker)
{
    const struct averaging *self = segment->own;

    return self->losses +
           (size_t)(worker - segment->workers.span.first) * shares_rounds(&segment->config);
}

static void open_averaging(struct segment *segment)
{
    struct averaging *self = segment->own = steps_zeros(segment, sizeof *self);
    const size_t len = segment->parameters * sizeof(float), workers = segment->workers.span.count;

    if (!self)
        return;
    self->stride = (segment->parameters + 15) / 16 * 16;
    self->vectors = steps_zeros(segment, workers * self->stride * sizeof(float));
    self->total = steps_zeros(segment, len);
    self->inner = steps_zeros(segment, nn_optim_vectors(&segment->run->optim) * len);
    self->losses = steps_zeros(segment, workers * shares_rounds(&segment->config) * sizeof(double));
    self->hash = steps_weights_hash(segment);
}

/* ---------- one exchange ---------- */

/* A round has up to two exchanges.   */
static struct mail_key key_of(const struct segment *segment, enum mail_kind kind, uint32_t chunk,
                              uint32_t worker)
{
    const struct averaging *self = segment->own;

    return (struct mail_key){kind, chunk, worker, 2 * self->round + self->overlapped};
}

static void push(struct segment *segment, uint32_t worker, uint32_t chunk)
{
    const struct averaging *self = segment->own;
    const struct bucket range = chunks_range(segment, chunk);
    const struct mail_header header = {.key = key_of(segment, MAIL_PUSH, chunk, worker)};
    const uint32_t rank = steps_rank_of(segment, chunk / segment->owner_chunks);
    const float fraction = self->overlapped ? 0.5f : 1;
    float values[SEGMENT_CHUNK], *residual;

    if (segment->layout.residual == 0) {
        chunks_send(segment, rank, header, vector_of(segment, worker) + range.first, NULL);
        return;
    }
    residual = steps_worker_state(segment, worker) + range.first;
    for (size_t i = 0; i < range.count; i++)
        values[i] = fraction * residual[i];
    chunks_send(segment, rank, header, values, values);
    chunks_add(residual, -1, values, range.count);
}

static void start_exchange(struct segment *segment, bool overlapped)
{
    struct averaging *self = segment->own;
    const struct span own = segment->workers.span;

    self->overlapped = overlapped;
    self->reduced = self->received = 0;
    segment->awaits_mail = true;
    segment->exchanges++;
    for (uint32_t chunk = 0; chunk < segment->chunks; chunk++)
        for (uint32_t worker = own.first; worker < own.first + own.count; worker++)
            push(segment, worker, chunk);
}

/* Deltas count by their samples.  With overlap they span rounds, and count equally. */
static float weight_of(const struct segment *segment, uint32_t worker)
{
    const struct averaging *self = segment->own;
    const struct segment_config *config = &segment->config;

    if (!has_local_steps(segment))
        return 1;
    if (config->settings.overlap)
        return 1 / (float)config->mode.workers;
    return (float)self->shares.samples[worker].count /
           (float)shares_round_slice(config, self->round).count;
}

static double sampled_squares(const float *values, size_t count)
{
    double sum = 0;

    for (size_t i = 0; i < count; i += DIVERGENCE_STRIDE)
        sum += (double)values[i] * (double)values[i];
    return sum;
}

/* false: an update is missing. */
static bool reduce(struct segment *segment, uint32_t chunk)
{
    struct averaging *self = segment->own;
    const struct mode *mode = &segment->config.mode;
    const struct bucket range = chunks_range(segment, chunk);
    const struct mail_header header = {.key = key_of(segment, MAIL_PULL, chunk, 0)};
    float values[SEGMENT_CHUNK], total[SEGMENT_CHUNK];
    double squares = 0;

    for (uint32_t worker = 0; worker < mode->workers; worker++)
        if (!mailbox_peek(&segment->mailbox, key_of(segment, MAIL_PUSH, chunk, worker)))
            return false;
    memset(total, 0, range.count * sizeof *total);
    for (uint32_t worker = 0; worker < mode->workers; worker++) {
        if (!chunks_take(segment, key_of(segment, MAIL_PUSH, chunk, worker), values))
            return false;
        chunks_add(total, weight_of(segment, worker), values, range.count);
        squares += sampled_squares(values, range.count) / mode->workers;
    }
    self->spread += (squares - sampled_squares(total, range.count)) * (self->overlapped ? 4 : 1);
    self->norm += sampled_squares(segment->state + range.first, range.count);
    if (mode->codec == CODEC_TOPK) {
        const uint32_t owner = chunk / segment->owner_chunks;
        const size_t offset =
            range.first - chunks_range(segment, owner * segment->owner_chunks).first;

        chunks_send_with_residual(segment, CHUNKS_ALL_RANKS, header, total,
                                  steps_worker_state(segment, owner) + segment->layout.residual +
                                      offset);
    } else {
        chunks_send(segment, CHUNKS_ALL_RANKS, header, total, NULL);
    }
    return true;
}

/* Local steps do not read the shared weights, so the total can be applied whenever it is there. */
static void advance_exchange(struct segment *segment)
{
    struct averaging *self = segment->own;
    const struct segment_config *config = &segment->config;
    const struct span own = segment->workers.span;
    struct nn_optim optim = config->update;
    const struct nn_update update = {
        .step = segment->step + 1,
        .samples = has_local_steps(segment) ? 1 : shares_round_slice(config, self->round).count,
        .weights = segment->state,
        .grad_sum = self->total,
        .state = segment->state + segment->parameters};

    while (self->reduced < own.count * segment->owner_chunks &&
           reduce(segment, own.first * segment->owner_chunks + self->reduced))
        self->reduced++;
    for (; self->received < segment->chunks; self->received++)
        if (!chunks_take(segment, key_of(segment, MAIL_PULL, self->received, 0),
                         self->total + chunks_range(segment, self->received).first))
            return;
    segment->awaits_mail = false;
    if (config->settings.kind == STRATEGY_AUTO && config->mode.workers > 1 && self->overlapped &&
        optimizer_is_normalized(&segment->run->optim))
        optim.lr = auto_outer_lr;
    if (!leaves_try(config->leaves, &optim, update))
        steps_end(segment, SEGMENT_BAD_WEIGHTS);
}

/* ---------- one round ---------- */

/* Whether nothing is left to overlap before this step.  With fixed settings that must not depend on
 * where segments end.  An adaptive run may reset its workers after any segment. */
static bool is_drained(const struct segment *segment, uint32_t idx)
{
    const struct segment_config *config = &segment->config;

    if (!config->settings.overlap || !has_local_steps(segment))
        return true;
    if (strategy_is_adaptive(&config->settings))
        return idx == 0 || idx == config->count;
    return (config->step + idx) % schedule_epoch_steps(&segment->run->schedule) == 0;
}

static void start_round(struct segment *segment)
{
    struct averaging *self = segment->own;
    const struct span own = segment->workers.span;
    const uint32_t idx = shares_first_step(&segment->config, self->round);

    segment->step = segment->config.step + idx;
    self->worker = own.first;
    self->phase = ROUND_COMPUTING;
    for (uint32_t worker = own.first; worker < own.first + own.count; worker++) {
        float *vector = vector_of(segment, worker);

        segment->ready += self->shares.samples[worker].count;
        if (self->shares.samples[worker].count == 0) {
            memset(vector, 0, segment->parameters * sizeof *vector);
        } else if (has_local_steps(segment)) {
            memcpy(vector, segment->state, segment->parameters * sizeof *vector);
            chunks_add(vector, -1, steps_worker_state(segment, worker), segment->layout.residual);
        }
    }
    if (!is_drained(segment, idx))
        start_exchange(segment, true);
    /* The delta is these weights minus the final ones, which finish_worker subtracts. */
    for (uint32_t i = own.first; has_local_steps(segment) && i < own.first + own.count; i++)
        chunks_add(steps_worker_state(segment, i), 1, vector_of(segment, i),
                   segment->layout.residual);
}

static void finish_worker(struct segment *segment)
{
    struct averaging *self = segment->own;
    float *vector = vector_of(segment, self->worker);

    if (segment->layout.residual > 0) {
        chunks_add(steps_worker_state(segment, self->worker), has_local_steps(segment) ? -1 : 1,
                   vector, segment->parameters);
    } else if (has_local_steps(segment)) {
        for (size_t i = 0; i < segment->parameters; i++)
            vector[i] = segment->state[i] - vector[i];
    }
    self->worker++;
    self->local_step = 0;
}

/* The rate follows the run's batches, and Adam's bias correction the worker's own steps. */
static void local_update(struct segment *segment, const struct leaves_work *work)
{
    const struct averaging *self = segment->own;
    const uint32_t scale = segment->config.mode.batch_scale;
    struct nn_optim optim = segment->run->optim;
    struct nn_update update = {.step = self->local_step + 1,
                               .samples = work->batch.count,
                               .weights = vector_of(segment, self->worker),
                               .grad_sum = segment->gradient,
                               .state = self->inner};

    if (segment->layout.inner > 0) {
        float *state = steps_worker_state(segment, self->worker);

        /* The count stops at 2^24, long after the correction has reached 1. */
        update.step = (uint64_t)fminf(fmaxf(++state[segment->layout.floats - 1], 1), 0x1p24f);
        update.state = state + segment->layout.residual + segment->layout.total_residual;
    } else if (self->local_step == 0) {
        memset(self->inner, 0, nn_optim_vectors(&optim) * segment->parameters * sizeof(float));
    }
    optim.lr = nn_optim_rate(&optim, work->step + 1) * sqrt(scale);
    optim.rate = NN_RATE_CONSTANT;
    optim.warmup = 0;
    leaves_apply(segment->config.leaves, &optim, update);
}

static void compute(struct segment *segment)
{
    struct averaging *self = segment->own;
    const struct schedule *schedule = &segment->run->schedule;
    const uint64_t scale = segment->config.mode.batch_scale;
    const struct slice all = shares_round_slice(&segment->config, self->round);
    const struct slice own = self->shares.samples[self->worker];
    const bool is_balanced = shares_are_balanced(&segment->config);
    /* A larger share means more local steps, not larger ones. */
    const uint64_t covered =
        is_balanced ? (uint64_t)own.count * segment->config.mode.workers : all.count;
    const uint32_t wanted = (uint32_t)((covered - 1) / (scale * schedule->batch) + 1);
    const uint32_t steps = wanted < own.count ? wanted : own.count;
    const bool is_local = has_local_steps(segment);
    float *vector = vector_of(segment, self->worker);
    const struct leaves_work work = {.weights = is_local ? vector : segment->state,
                                     .step = segment->epoch * schedule_epoch_batches(schedule) +
                                             all.position / schedule->batch +
                                             self->local_step * scale * all.count / covered,
                                     .batch = schedule_part(own, steps, self->local_step)};

    losses_of(segment, self->worker)[self->round] +=
        steps_gradient(segment, self->worker, work, is_local ? segment->gradient : vector);
    if (is_local)
        local_update(segment, &work);
    if (++self->local_step == steps)
        finish_worker(segment);
}

static void finish_computing(struct segment *segment)
{
    struct averaging *self = segment->own;
    const struct span own = segment->workers.span;
    const uint32_t rounds = shares_rounds(&segment->config);

    self->phase = ROUND_EXCHANGING;
    if (is_drained(segment, shares_first_step(&segment->config, self->round + 1)))
        start_exchange(segment, false);
    for (uint32_t i = own.first; self->round + 1 == rounds && i < own.first + own.count; i++)
        chunks_send_bytes(segment, CHUNKS_ALL_RANKS,
                          (struct mail_header){.key = {MAIL_RESULT, 0, i, 0}},
                          losses_of(segment, i), rounds * sizeof(double));
}

static void finish_round(struct segment *segment)
{
    struct averaging *self = segment->own;
    const uint32_t last = shares_first_step(&segment->config, self->round + 1) - 1;

    for (uint32_t i = shares_first_step(&segment->config, self->round); i < last; i++)
        segment->reports[i].hash = self->hash;
    segment->reports[last].hash = self->hash = steps_weights_hash(segment);
    self->phase = ++self->round == shares_rounds(&segment->config) ? ROUNDS_DONE : ROUND_NEW;
}

static void collect_losses(struct segment *segment)
{
    struct averaging *self = segment->own;
    const struct segment_config *config = &segment->config;
    const uint32_t rounds = shares_rounds(config);
    double losses[TRAINING_RUN_MAX];

    for (; self->results < config->mode.workers; self->results++) {
        if (!chunks_take_bytes(segment, (struct mail_key){MAIL_RESULT, 0, self->results, 0}, losses,
                               rounds * sizeof *losses))
            return;
        for (uint32_t round = 0; round < rounds; round++)
            for (uint32_t i = shares_first_step(config, round);
                 i < shares_first_step(config, round + 1); i++)
                segment->reports[i].loss += losses[round] / shares_round_slice(config, round).count;
    }
    if (has_local_steps(segment) && self->spread > 0 && self->norm > 0)
        segment->divergence = sqrt(self->spread / self->norm);
    steps_end(segment, SEGMENT_DONE);
}

static void advance(struct segment *segment)
{
    struct averaging *self = segment->own;

    while (segment->outcome == SEGMENT_RUNNING) {
        if (segment->awaits_mail)
            advance_exchange(segment);
        if (segment->awaits_mail || segment->ready > 0 || segment->outcome != SEGMENT_RUNNING)
            return;
        switch (self->phase) {
        case ROUND_NEW:
            if (!shares_next(&self->shares, segment, self->round))
                return;
            start_round(segment);
            break;
        case ROUND_COMPUTING:
            finish_computing(segment);
            break;
        case ROUND_EXCHANGING:
            finish_round(segment);
            break;
        case ROUNDS_DONE:
            collect_losses(segment);
            return;
        }
    }
}

const struct exchange exchange_averaging = {shares_samples, open_averaging, advance, compute};
