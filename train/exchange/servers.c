/* SPDX-License-Identifier: MIT */
/*
 * DESIGN: parameter servers.  Each owns a slice of the weights and of the optimizer's state.  A
 * worker pushes the gradient of a whole batch, and pulls new weights with its next batch.  The
 * first server applies gradients as they arrive, and the others follow its order.  Which worker
 * gets which batch and weights follows from that order alone, so one number per step reproduces the
 * run.  In the end the servers send their slices to all ranks, each of which is then a backup of
 * all of them.
 */
#include <train/exchange/mailbox.h>
#include <train/exchange/segment_tasks.h>
#include <train/staleness.h>

enum { NONE = INT32_MAX, STATE_VECTORS_MAX = 3 };

/* Of a step, as on the wire. */
struct result {
    double loss;
    uint32_t worker, staleness;
};

struct servers {
    struct segment segment;
    struct mailbox mailbox;
    struct served_model served;
    uint32_t chunks_count, server_chunks; /* in all; consecutive ones of each server */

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

static bool fits(const struct exchange_config *config)
{
    return config->group.schedule == ROUTE_MESH && segment_fits(config);
}

static bool samples(const struct exchange_config *config, uint32_t idx, struct slice *out)
{
    *out = segment_slice(config, 0, config->count);
    return idx == 0;
}

/* The same ranges as nn_optim's `part` of `parts`. */
static struct vector_range chunk_range(const struct segment *segment, uint32_t chunk)
{
    return encoding_chunk(segment->parameters, segment->config->mode.servers, chunk);
}

static uint32_t rank_of_worker(const struct segment *segment, uint32_t worker)
{
    uint32_t rank = 0;

    while (segment->config->cuts[rank + 1] <= worker)
        rank++;
    return rank;
}

/* Servers are the first ranks.  A replay may have fewer ranks; the last then has the rest. */
static uint32_t rank_of_chunk(const struct segment *segment, uint32_t chunk)
{
    const uint32_t server = chunk / ((const struct servers *)segment)->server_chunks;

    return server < segment->config->group.size ? server : segment->config->group.size - 1;
}

static bool is_lossy(const struct segment *segment)
{
    return segment->config->mode.codec != CODEC_F32;
}

/* All ranks hold the first state, so worker i starts on batch i without a pull. */
static void prepare(struct segment *segment)
{
    struct servers *self = (struct servers *)segment;
    const struct exchange_config *config = segment->config;
    const struct span own = segment->workers.span;
    const size_t count = segment->parameters;

    self->server_chunks = encoding_chunks(count, config->mode.servers);
    self->chunks_count = config->mode.servers * self->server_chunks;
    mailbox_open(&self->mailbox, segment, self->chunks_count,
                 config->mode.workers + STATE_VECTORS_MAX);
    for (uint32_t chunk = self->chunks_count; chunk-- > 0;)
        if (rank_of_chunk(segment, chunk) == config->group.rank)
            self->chunks = (struct span){chunk, self->chunks.count + 1};
    const size_t mirrors = is_lossy(segment) && self->chunks.count > 0 ? config->mode.workers : 0;

    self->weights = segment_zeros(segment, own.count * count * sizeof(float));
    self->mirrors = segment_zeros(segment, mirrors * count * sizeof(float));
    self->served = (struct served_model){.mode = &config->mode,
                                         .optim = &config->update,
                                         .parameters = count,
                                         .state = segment->state};
    if (!segment_is_running(segment))
        return;
    for (size_t i = 0; i < mirrors * self->chunks.count; i++) {
        const struct vector_range range =
            chunk_range(segment, self->chunks.first + (uint32_t)(i / mirrors));
        const uint32_t worker = (uint32_t)(i % mirrors);

        staleness_look_ahead(&self->served, range, config->step, worker,
                             self->mirrors + worker * count + range.first);
    }
    for (uint32_t i = 0; i < config->mode.workers; i++)
        self->assignments[i].batch = i < config->count ? self->assigned++ : NONE;
    for (uint32_t i = 0; i < own.count; i++) {
        self->batches[i] = self->assignments[own.first + i].batch;
        staleness_look_ahead(&self->served, (struct vector_range){0, count}, config->step,
                             own.first + i, self->weights + i * count);
    }
    self->first_hash = segment_weights_hash(segment);
}

/* ---------- as a server ---------- */

/* With a lossy codec it sends what the worker's weights lack. */
static void send_weights(struct segment *segment, struct mail_key key)
{
    struct servers *self = (struct servers *)segment;
    const struct vector_range range = chunk_range(segment, key.chunk);
    const uint32_t in_flight = key.index - self->applied; /* the earlier batches */
    float values[ENCODING_CHUNK], *mirror = NULL;
    uint8_t bytes[ENCODING_LEN_MAX];

    staleness_look_ahead(&self->served, range, segment->config->step + self->applied, in_flight,
                         values);
    if (is_lossy(segment)) {
        mirror = self->mirrors + key.worker * segment->parameters + range.first;
        for (size_t i = 0; i < range.count; i++)
            values[i] -= mirror[i];
    }
    const size_t len = encoding_write(&segment->pulls, range, values, bytes);

    mailbox_send(&self->mailbox, rank_of_worker(segment, key.worker),
                 (struct mail_header){.key = key}, bytes, len);
    if (mirror && encoding_read(&segment->pulls, range, bytes, len, values))
        element_add_scaled(mirror, 1, values, range.count);
}

/* Stale synchronous parallel (Ho et al., 2013): a worker waits while it is too far ahead. */
static void assign_batches(struct segment *segment)
{
    struct servers *self = (struct servers *)segment;
    const struct exchange_config *config = segment->config;
    const uint32_t lead_max =
        strategy_traits(config->settings.kind)->options & STRATEGY_TAKES_STALENESS
            ? config->settings.staleness
            : UINT32_MAX;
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
    const struct servers *self = (const struct servers *)segment;
    const uint32_t batch = self->assignments[worker].batch;
    uint64_t arrival = 0;

    for (uint32_t i = self->chunks.count; i-- > 0;) {
        const struct mail *mail = mailbox_peek(
            &self->mailbox, (struct mail_key){MAIL_PUSH, self->chunks.first + i, worker, batch});

        if (!mail || batch == NONE)
            return UINT64_MAX;
        arrival = mail->arrival > arrival ? mail->arrival : arrival;
    }
    return arrival;
}

/* Whose gradient can be applied now, or NONE. */
static uint32_t next_in_order(struct segment *segment)
{
    struct servers *self = (struct servers *)segment;
    const struct exchange_config *config = segment->config;
    struct mail_key key = {MAIL_ORDER, 0, NONE, self->applied};
    uint64_t earliest = UINT64_MAX;

    if (config->order) {
        const uint32_t worker = config->order[self->applied];

        if (worker < config->mode.workers && self->assignments[worker].batch != NONE)
            return arrival_of(segment, worker) < UINT64_MAX ? worker : NONE;
        outcome_set(&segment->outcome, EXCHANGE_BAD_MESSAGE);
        return NONE;
    }
    for (uint32_t i = 0; i < config->mode.workers; i++) {
        const uint64_t arrival = arrival_of(segment, i);

        if (arrival < earliest &&
            (config->group.rank == 0 ||
             mailbox_take(&self->mailbox, (struct mail_key){MAIL_ORDER, 0, i, key.index}, &key,
                          0))) {
            earliest = arrival;
            key.worker = i;
        }
    }
    if (config->group.rank == 0 && key.worker != NONE)
        for (uint32_t rank = 1; rank <= rank_of_chunk(segment, self->chunks_count - 1); rank++)
            mailbox_send(&self->mailbox, rank, (struct mail_header){.key = key}, "", 0);
    return key.worker;
}

static void apply(struct segment *segment, uint32_t worker)
{
    struct servers *self = (struct servers *)segment;
    struct assignment *done = &self->assignments[worker];
    struct mail_key key = {MAIL_PUSH, self->chunks.first, worker, done->batch};
    const struct mail_header header = mail_header_of(mailbox_peek(&self->mailbox, key));
    const uint32_t staleness = self->applied - done->version;
    const uint64_t step = segment->config->step + self->applied + 1;
    struct stale_update stale = staleness_update(&self->served, staleness);
    const struct nn_update update = {
        .step = step,
        .samples = segment_slice(segment->config, done->batch, done->batch + 1).count,
        .clip = header.clip * stale.gradient_factor,
        .weights = segment->state,
        .grad_sum = segment->gradient,
        .state = segment->state + segment->parameters};

    assert(done->version <= self->applied);
    segment->outcome.step = update.step - 1;
    stale.optim.parts = self->chunks_count;
    for (; key.chunk < self->chunks.first + self->chunks.count; key.chunk++) {
        const struct vector_range range = chunk_range(segment, key.chunk);

        stale.optim.part = key.chunk;
        if (mailbox_take_encoded(&self->mailbox, key, range, segment->gradient + range.first) &&
            !nn_optim_try(&stale.optim, segment->exchange.run->model, &update))
            outcome_set(&segment->outcome, EXCHANGE_BAD_WEIGHTS);
    }
    self->results[self->applied++] = (struct result){header.loss, worker, staleness};
    done->batch = NONE;
    done->clock++;
}

static void send_state(struct segment *segment)
{
    struct servers *self = (struct servers *)segment;

    for (uint32_t vector = 0; vector <= nn_optim_vectors(&segment->config->update); vector++) {
        for (uint32_t i = self->chunks.first; i < self->chunks.first + self->chunks.count; i++) {
            const struct vector_range range = chunk_range(segment, i);

            mailbox_send(&self->mailbox, MAIL_ALL_RANKS,
                         (struct mail_header){.key = {MAIL_STATE, i, vector, 0}},
                         segment->state + vector * segment->parameters + range.first,
                         range.count * sizeof(float));
        }
    }
    if (segment->config->group.rank == 0)
        mailbox_send(&self->mailbox, MAIL_ALL_RANKS, (struct mail_header){.key.kind = MAIL_RESULT},
                     self->results, self->applied * sizeof *self->results);
}

static void serve(struct segment *segment)
{
    const struct servers *self = (const struct servers *)segment;

    while (self->applied < segment->config->count && segment_is_running(segment)) {
        const uint32_t worker = next_in_order(segment);

        if (worker == NONE)
            return;
        apply(segment, worker);
        assign_batches(segment);
        if (self->applied == segment->config->count)
            send_state(segment);
    }
}

/* ---------- as workers ---------- */

static void pull(struct segment *segment, uint32_t idx)
{
    struct servers *self = (struct servers *)segment;
    float change[ENCODING_CHUNK];

    while (self->batches[idx] == NONE) {
        const struct mail_key key = {MAIL_PULL, self->pulled[idx],
                                     segment->workers.span.first + idx, MAIL_ANY};
        const struct mail *mail = mailbox_peek(&self->mailbox, key);
        const uint32_t batch = mail ? mail_header_of(mail).key.index : 0;
        const struct vector_range range = chunk_range(segment, key.chunk);
        float *weights = self->weights + idx * segment->parameters + range.first;

        if (batch >= segment->config->count)
            outcome_set(&segment->outcome, EXCHANGE_BAD_MESSAGE);
        if (!segment_is_running(segment) ||
            !mailbox_take_encoded(&self->mailbox, key, range, is_lossy(segment) ? change : weights))
            return;
        if (is_lossy(segment))
            element_add_scaled(weights, 1, change, range.count);
        if (++self->pulled[idx] == self->chunks_count) {
            self->pulled[idx] = 0;
            self->batches[idx] = batch;
        }
    }
}

/* Of this rank's workers, the one with the oldest batch. */
static uint32_t next_to_compute(const struct segment *segment)
{
    const struct servers *self = (const struct servers *)segment;
    uint32_t next = 0;

    for (uint32_t i = 1; i < segment->workers.span.count; i++)
        next = self->batches[i] < self->batches[next] ? i : next;
    return next;
}

static void push(struct segment *segment, struct mail_header header)
{
    struct servers *self = (struct servers *)segment;
    const struct vector_range range = chunk_range(segment, header.key.chunk);
    const float *gradient = segment->gradient + range.first;
    uint8_t bytes[ENCODING_LEN_MAX];
    size_t len;

    if (codec_is_sparse(segment->pushes.codec.kind)) {
        float *residual = segment_worker_state(segment, header.key.worker) + range.first;

        element_add_scaled(residual, 1, gradient, range.count);
        len = encoding_write_residual(&segment->pushes, range, 1, residual, bytes);
    } else {
        len = encoding_write(&segment->pushes, range, gradient, bytes);
    }
    mailbox_send(&self->mailbox, rank_of_chunk(segment, header.key.chunk), header, bytes, len);
}

static void compute(struct segment *segment)
{
    struct servers *self = (struct servers *)segment;
    const uint32_t idx = next_to_compute(segment), batch = self->batches[idx];
    const uint32_t worker = segment->workers.span.first + idx;
    const struct leaves_work work = {.weights = self->weights + idx * segment->parameters,
                                     .step = segment->config->step + batch,
                                     .batch = segment_slice(segment->config, batch, batch + 1)};
    struct mail_header header = {.key = {MAIL_PUSH, 0, worker, batch}};

    assert(batch < segment->config->count);
    segment->outcome.step = work.step;
    header.loss = segment_gradient(segment, worker, work, segment->gradient) / work.batch.count;
    header.clip = nn_optim_clip(&segment->config->update, segment->exchange.run->model,
                                work.batch.count, segment->gradient);
    for (; header.key.chunk < self->chunks_count; header.key.chunk++)
        push(segment, header);
    self->batches[idx] = NONE;
    segment->exchanges++;
}

static void gather(struct segment *segment)
{
    struct servers *self = (struct servers *)segment;
    const uint32_t count = segment->config->count,
                   vectors = 1 + nn_optim_vectors(&segment->config->update);

    for (; self->gathered < vectors * self->chunks_count; self->gathered++) {
        const struct mail_key key = {MAIL_STATE, self->gathered / vectors, self->gathered % vectors,
                                     0};
        const struct vector_range range = chunk_range(segment, key.chunk);

        if (!mailbox_take(&self->mailbox, key,
                          segment->state + key.worker * segment->parameters + range.first,
                          range.count * sizeof(float)))
            return;
    }
    if (!mailbox_take(&self->mailbox, (struct mail_key){.kind = MAIL_RESULT}, self->results,
                      count * sizeof *self->results))
        return;
    for (uint32_t i = 0; i < count; i++) {
        struct step_report *report = &segment->exchange.reports[i];

        report->loss = self->results[i].loss;
        report->hash = i + 1 < count ? self->first_hash : segment_weights_hash(segment);
        report->note.worker = (uint16_t)self->results[i].worker;
        report->note.staleness = (uint16_t)self->results[i].staleness;
    }
    outcome_set(&segment->outcome, EXCHANGE_DONE);
}

static void advance(struct segment *segment)
{
    struct servers *self = (struct servers *)segment;
    uint32_t batch;

    mailbox_receive(&self->mailbox);
    if (self->chunks.count > 0)
        serve(segment);
    for (uint32_t i = 0; i < segment->workers.span.count; i++)
        pull(segment, i);
    batch = self->batches[next_to_compute(segment)];
    segment->awaits_mail = batch == NONE;
    segment->ready = batch == NONE ? 0 : segment_slice(segment->config, batch, batch + 1).count;
    gather(segment);
}

static void run(struct exchange *exchange, struct exchange_task task)
{
    struct segment *segment = (struct segment *)exchange;

    nn_thread_init();
    if (task.kind == EXCHANGE_TASK_PREPARE && segment_prepare(segment))
        prepare(segment);
    if (task.kind == EXCHANGE_TASK_MESSAGES)
        advance(segment);
    while (segment_should_compute(segment))
        compute(segment);
}

static void close_servers(struct exchange *exchange)
{
    mailbox_close(&((struct servers *)exchange)->mailbox);
    segment_close(exchange);
}

const struct exchange_type exchange_servers = {.size = sizeof(struct servers),
                                               .fits = fits,
                                               .samples = samples,
                                               .open = segment_open,
                                               .close = close_servers,
                                               .on_message = segment_on_message,
                                               .advance = segment_advance,
                                               .run = run,
                                               .on_done = segment_on_done,
                                               .measure = segment_measure};
