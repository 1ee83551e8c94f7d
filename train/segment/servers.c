/* SPDX-License-Identifier: MIT */
/*
 * DESIGN: parameter servers.  Each owns a slice of the weights and of the optimizer's state.  A
 * worker pushes the gradient of a whole batch, and pulls new weights with its next batch.  The
 * first server applies gradients as they arrive, and the others follow its order.  Which worker
 * gets which batch and weights follows from that order alone, so one byte per step reproduces the
 * run.  In the end the servers send their slices to all ranks, each of which is then a backup of
 * all of them.
 */
#include <train/optimizers.h>
#include <train/segment/chunks.h>
#include <train/segment/steps.h>

#include <math.h>

enum { NONE = INT32_MAX };

static const double moving_rate = 0.1; /* nn's default */

/* Of a step, as on the wire. */
struct result {
    double loss;
    uint32_t worker, staleness;
};

struct servers {
    /* This rank as a server. */
    struct span chunks;
    uint32_t applied, assigned; /* batches */
    struct assignment {
        uint32_t batch;   /* NONE: the worker is idle */
        uint32_t version; /* of the weights that it has */
        uint32_t clock;   /* its gradients applied */
    } assignments[STRATEGY_SERVED_MAX];
    float *mirrors; /* (workers, parameters): their weights, which a lossy codec makes differ */

    /* Its workers. */
    uint32_t batches[STRATEGY_SERVED_MAX]; /* ready to compute, or NONE */
    uint32_t pulled[STRATEGY_SERVED_MAX];  /* chunks */
    float *weights;                        /* (own workers, parameters) */

    uint32_t gathered; /* chunks of the final state */
    uint64_t first_hash;
    struct result results[TRAINING_RUN_MAX];
};

static bool samples(const struct segment_config *config, uint32_t idx, struct slice *out)
{
    *out = steps_slice(config, 0, config->count);
    return idx == 0;
}

/* Servers are the first ranks.  A replay may have fewer ranks; the last then has the rest. */
static uint32_t rank_of_chunk(const struct segment *segment, uint32_t chunk)
{
    const uint32_t server = chunk / segment->owner_chunks;

    return server < segment->config.size ? server : segment->config.size - 1;
}

static bool is_lossy(const struct segment *segment)
{
    return segment->config.mode.codec != CODEC_F32;
}

/* All ranks hold the first weights, so worker i starts on batch i without a pull. */
static void open_servers(struct segment *segment)
{
    struct servers *self = segment->own = steps_zeros(segment, sizeof *self);
    const struct segment_config *config = &segment->config;
    const struct span own = segment->workers.span;
    const size_t count = segment->parameters;

    if (!self)
        return;
    for (uint32_t chunk = segment->chunks; chunk-- > 0;)
        if (rank_of_chunk(segment, chunk) == config->rank)
            self->chunks = (struct span){chunk, self->chunks.count + 1};
    const size_t mirrors = is_lossy(segment) && self->chunks.count > 0 ? config->mode.workers : 0;

    self->weights = steps_zeros(segment, own.count * count * sizeof(float));
    self->mirrors = steps_zeros(segment, mirrors * count * sizeof(float));
    if (!self->weights || !self->mirrors)
        return;
    for (size_t i = 0; i < mirrors * self->chunks.count; i++) {
        const struct bucket range =
            chunks_range(segment, self->chunks.first + (uint32_t)(i / mirrors));

        memcpy(self->mirrors + i % mirrors * count + range.first, segment->state + range.first,
               range.count * sizeof(float));
    }
    for (uint32_t i = 0; i < config->mode.workers; i++)
        self->assignments[i].batch = i < config->count ? self->assigned++ : NONE;
    for (uint32_t i = 0; i < own.count; i++) {
        self->batches[i] = self->assignments[own.first + i].batch;
        memcpy(self->weights + i * count, segment->state, count * sizeof(float));
    }
    self->first_hash = steps_weights_hash(segment);
}

/* ---------- as a server ---------- */

static void send_weights(struct segment *segment, struct mail_key key)
{
    const struct servers *self = segment->own;
    const struct bucket range = chunks_range(segment, key.chunk);
    const uint32_t rank = steps_rank_of(segment, key.worker);
    const float *weights = segment->state + range.first;
    float change[SEGMENT_CHUNK], *mirror;

    if (!is_lossy(segment)) {
        chunks_send(segment, rank, (struct mail_header){.key = key}, weights, NULL);
        return;
    }
    mirror = self->mirrors + key.worker * segment->parameters + range.first;
    for (size_t i = 0; i < range.count; i++)
        change[i] = weights[i] - mirror[i];
    chunks_send(segment, rank, (struct mail_header){.key = key}, change, change);
    chunks_add(mirror, 1, change, range.count);
}

/* Stale synchronous parallel (Ho et al., 2013): a worker waits while it is too far ahead. */
static void assign_batches(struct segment *segment)
{
    struct servers *self = segment->own;
    const struct segment_config *config = &segment->config;
    const uint32_t lead_max =
        config->settings.kind == STRATEGY_ASYNC ? UINT32_MAX : config->settings.staleness;
    uint32_t slowest = UINT32_MAX;

    for (uint32_t i = 0; i < config->mode.workers; i++)
        slowest = self->assignments[i].clock < slowest ? self->assignments[i].clock : slowest;
    for (uint32_t i = 0; i < config->mode.workers && self->assigned < config->count; i++) {
        struct assignment *next = &self->assignments[i];

        if (next->batch != NONE || next->clock - slowest > lead_max)
            continue;
        next->batch = self->assigned++;
        next->version = self->applied;
        for (uint32_t k = 0; k < self->chunks.count; k++)
            send_weights(segment,
                         (struct mail_key){MAIL_PULL, self->chunks.first + k, i, next->batch});
    }
}

/* When its gradient became complete here; UINT64_MAX: it is not. */
static uint64_t arrival_of(const struct segment *segment, uint32_t worker)
{
    const struct servers *self = segment->own;
    const uint32_t batch = self->assignments[worker].batch;
    uint64_t arrival = 0;

    for (uint32_t i = self->chunks.count; i-- > 0;) {
        const struct mail *mail = mailbox_peek(
            &segment->mailbox, (struct mail_key){MAIL_PUSH, self->chunks.first + i, worker, batch});

        if (!mail || batch == NONE)
            return UINT64_MAX;
        arrival = mail->arrival > arrival ? mail->arrival : arrival;
    }
    return arrival;
}

/* Whose gradient can be applied now, or NONE. */
static uint32_t next_in_order(struct segment *segment)
{
    const struct servers *self = segment->own;
    const struct segment_config *config = &segment->config;
    struct mail_key key = {MAIL_ORDER, 0, NONE, self->applied};
    uint64_t earliest = UINT64_MAX;

    if (config->order) {
        const uint32_t worker = config->order[self->applied];

        if (worker < config->mode.workers && self->assignments[worker].batch != NONE)
            return arrival_of(segment, worker) < UINT64_MAX ? worker : NONE;
        steps_end(segment, SEGMENT_BAD_MAIL);
        return NONE;
    }
    for (uint32_t i = 0; i < config->mode.workers; i++) {
        const uint64_t arrival = arrival_of(segment, i);

        if (arrival < earliest &&
            (config->rank == 0 ||
             chunks_take_bytes(segment, (struct mail_key){MAIL_ORDER, 0, i, key.index}, &key, 0))) {
            earliest = arrival;
            key.worker = i;
        }
    }
    if (config->rank == 0 && key.worker != NONE)
        for (uint32_t rank = 1; rank <= rank_of_chunk(segment, segment->chunks - 1); rank++)
            chunks_send_bytes(segment, rank, (struct mail_header){.key = key}, "", 0);
    return key.worker;
}

/* The rate is divided by the staleness (Zhang et al., arXiv 1511.05950), or by its square root. */
static struct nn_optim optim_for(const struct segment *segment, uint32_t staleness)
{
    struct nn_optim optim = segment->config.update;
    const double delay = staleness > 1 ? staleness : 1;

    optim.lr /= optimizer_is_normalized(&optim) ? sqrt(delay) : delay;
    optim.moving_rate = moving_rate / delay;
    optim.parts = segment->chunks;
    return optim;
}

static void apply(struct segment *segment, uint32_t worker)
{
    struct servers *self = segment->own;
    struct assignment *done = &self->assignments[worker];
    struct mail_key key = {MAIL_PUSH, self->chunks.first, worker, done->batch};
    const struct mail_header header = mailbox_peek(&segment->mailbox, key)->header;
    const uint32_t staleness = self->applied - done->version;
    struct nn_optim optim = optim_for(segment, staleness);
    const struct nn_update update = {
        .step = segment->config.step + self->applied + 1,
        .samples = steps_slice(&segment->config, done->batch, done->batch + 1).count,
        .clip = header.clip,
        .weights = segment->state,
        .grad_sum = segment->gradient,
        .state = segment->state + segment->parameters};

    segment->step = update.step - 1;
    for (; key.chunk < self->chunks.first + self->chunks.count; key.chunk++) {
        optim.part = key.chunk;
        if (chunks_take(segment, key, segment->gradient + chunks_range(segment, key.chunk).first) &&
            !nn_optim_try(&optim, segment->run->model, &update))
            steps_end(segment, SEGMENT_BAD_WEIGHTS);
    }
    self->results[self->applied++] = (struct result){header.loss, worker, staleness};
    done->batch = NONE;
    done->clock++;
}

static void send_state(struct segment *segment)
{
    const struct servers *self = segment->own;

    for (uint32_t vector = 0; vector <= nn_optim_vectors(&segment->config.update); vector++) {
        for (uint32_t i = self->chunks.first; i < self->chunks.first + self->chunks.count; i++) {
            const struct bucket range = chunks_range(segment, i);

            chunks_send_bytes(segment, CHUNKS_ALL_RANKS,
                              (struct mail_header){.key = {MAIL_STATE, i, vector, 0}},
                              segment->state + vector * segment->parameters + range.first,
                              range.count * sizeof(float));
        }
    }
    if (segment->config.rank == 0)
        chunks_send_bytes(segment, CHUNKS_ALL_RANKS, (struct mail_header){.key.kind = MAIL_RESULT},
                          self->results, self->applied * sizeof *self->results);
}

static void serve(struct segment *segment)
{
    const struct servers *self = segment->own;

    while (self->applied < segment->config.count && segment->outcome == SEGMENT_RUNNING) {
        const uint32_t worker = next_in_order(segment);

        if (worker == NONE)
            return;
        apply(segment, worker);
        assign_batches(segment);
        if (self->applied == segment->config.count)
            send_state(segment);
    }
}

/* ---------- as workers ---------- */

static void pull(struct segment *segment, uint32_t idx)
{
    struct servers *self = segment->own;
    float change[SEGMENT_CHUNK];

    while (self->batches[idx] == NONE) {
        const struct mail_key key = {MAIL_PULL, self->pulled[idx],
                                     segment->workers.span.first + idx, MAIL_ANY};
        const struct mail *mail = mailbox_peek(&segment->mailbox, key);
        const uint32_t batch = mail ? mail->header.key.index : 0;
        const struct bucket range = chunks_range(segment, key.chunk);
        float *weights = self->weights + idx * segment->parameters + range.first;

        if (batch >= segment->config.count)
            steps_end(segment, SEGMENT_BAD_MAIL);
        if (segment->outcome != SEGMENT_RUNNING ||
            !chunks_take(segment, key, is_lossy(segment) ? change : weights))
            return;
        if (is_lossy(segment))
            chunks_add(weights, 1, change, range.count);
        if (++self->pulled[idx] == segment->chunks) {
            self->pulled[idx] = 0;
            self->batches[idx] = batch;
        }
    }
}

/* Of this rank's workers, the one with the oldest batch. */
static uint32_t next_to_compute(const struct segment *segment)
{
    const struct servers *self = segment->own;
    uint32_t next = 0;

    for (uint32_t i = 1; i < segment->workers.span.count; i++)
        next = self->batches[i] < self->batches[next] ? i : next;
    return next;
}

static void compute(struct segment *segment)
{
    struct servers *self = segment->own;
    const uint32_t idx = next_to_compute(segment), batch = self->batches[idx];
    const uint32_t worker = segment->workers.span.first + idx;
    const struct leaves_work work = {.weights = self->weights + idx * segment->parameters,
                                     .step = segment->config.step + batch,
                                     .batch = steps_slice(&segment->config, batch, batch + 1)};
    struct mail_header header = {.key = {MAIL_PUSH, 0, worker, batch}};

    segment->step = work.step;
    header.loss = steps_gradient(segment, worker, work, segment->gradient) / work.batch.count;
    header.clip = nn_optim_clip(&segment->config.update, segment->run->model, work.batch.count,
                                segment->gradient);
    for (; header.key.chunk < segment->chunks; header.key.chunk++) {
        const size_t first = chunks_range(segment, header.key.chunk).first;
        const uint32_t rank = rank_of_chunk(segment, header.key.chunk);

        if (segment->config.mode.codec == CODEC_TOPK)
            chunks_send_with_residual(segment, rank, header, segment->gradient + first,
                                      steps_worker_state(segment, worker) + first);
        else
            chunks_send(segment, rank, header, segment->gradient + first, NULL);
    }
    self->batches[idx] = NONE;
    segment->exchanges++;
}

static void gather(struct segment *segment)
{
    struct servers *self = segment->own;
    const uint32_t count = segment->config.count,
                   vectors = 1 + nn_optim_vectors(&segment->config.update);

    for (; self->gathered < vectors * segment->chunks; self->gathered++) {
        const struct mail_key key = {MAIL_STATE, self->gathered / vectors, self->gathered % vectors,
                                     0};
        const struct bucket range = chunks_range(segment, key.chunk);

        if (!chunks_take_bytes(segment, key,
                               segment->state + key.worker * segment->parameters + range.first,
                               range.count * sizeof(float)))
            return;
    }
    if (!chunks_take_bytes(segment, (struct mail_key){.kind = MAIL_RESULT}, self->results,
                           count * sizeof *self->results))
        return;
    for (uint32_t i = 0; i < count; i++) {
        struct step_report *report = &segment->reports[i];

        report->loss = self->results[i].loss;
        report->hash = i + 1 < count ? self->first_hash : steps_weights_hash(segment);
        report->note.worker = (uint16_t)self->results[i].worker;
        report->note.staleness = (uint16_t)self->results[i].staleness;
    }
    steps_end(segment, SEGMENT_DONE);
}

static void advance(struct segment *segment)
{
    const struct servers *self = segment->own;
    uint32_t batch;

    if (self->chunks.count > 0)
        serve(segment);
    for (uint32_t i = 0; i < segment->workers.span.count; i++)
        pull(segment, i);
    batch = self->batches[next_to_compute(segment)];
    segment->awaits_mail = batch == NONE;
    segment->ready = batch == NONE ? 0 : steps_slice(&segment->config, batch, batch + 1).count;
    gather(segment);
}

const struct exchange exchange_servers = {samples, open_servers, advance, compute};
