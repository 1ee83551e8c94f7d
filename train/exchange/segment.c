/* SPDX-License-Identifier: MIT */
#include <train/exchange/segment.h>

#include <math.h>
#include <stdlib.h>

enum { CACHE_LINE = 64 };

static bool cuts_fit(const struct exchange_config *config)
{
    if (config->follows)
        return config->cuts[1] <= config->mode.workers;
    for (uint32_t rank = 0; rank < config->group.size; rank++)
        if (config->cuts[rank] >= config->cuts[rank + 1])
            return false;
    return config->cuts[config->group.size] == config->mode.workers;
}

bool segment_fits(const struct exchange_config *config)
{
    const struct worker_set *held = config->workers;
    const struct span own = exchange_share(config);
    const uint64_t epoch_steps = schedule_epoch_steps(exchange_schedule(config));

    if (!cuts_fit(config) || config->step % epoch_steps + config->count > epoch_steps)
        return false;
    return config->mode.reset || own.count == 0 ||
           (held->workers == config->mode.workers && span_contains(held->span, own));
}

void segment_close(struct exchange *exchange)
{
    struct segment *segment = (struct segment *)exchange;

    for (uint32_t i = 0; i < segment->blocks_count; i++)
        free(segment->blocks[i]);
    free(segment->workers.floats);
    mail_free_all(&segment->tasks.arrived);
    mail_free_all(&segment->tasks.unsent);
    mail_free_all(&segment->inbox);
    mail_free_all(&segment->outbox);
    mail_free_all(&segment->totals);
}

static void copy_workers(struct segment *segment)
{
    const struct exchange_config *config = segment->config;
    const struct span own = exchange_share(config);
    const size_t floats = own.count * segment->layout.floats;

    segment->workers = (struct worker_set){.span = own,
                                           .workers = config->mode.workers,
                                           .worker_floats = segment->layout.floats,
                                           .floats = calloc(floats + 1, sizeof(float))};
    if (!segment->workers.floats)
        outcome_set(&segment->outcome, EXCHANGE_NO_MEMORY);
    else if (!config->mode.reset && floats > 0)
        memcpy(segment->workers.floats, worker_set_state(config->workers, own.first),
               floats * sizeof(float));
}

static void choose_encodings(struct segment *segment)
{
    const struct nn_model *model = segment->exchange.run->model;
    const struct mode *mode = &segment->config->mode;
    struct vector_range *exact = segment_zeros(segment, nn_model_tensors(model) * sizeof *exact);
    struct encoding encoding = {.exact = exact};

    for (uint32_t i = 0; exact && mode->codec != CODEC_F32 && i < nn_model_tensors(model); i++) {
        const struct nn_tensor tensor = nn_model_tensor(model, i);

        if (tensor.moving)
            exact[encoding.exact_count++] = (struct vector_range){tensor.offset, tensor.count};
    }
    segment->pushes = segment->pulls = encoding;
    segment->pushes.codec = mode_codec(mode, &segment->config->settings, false);
    segment->pulls.codec = mode_codec(mode, &segment->config->settings, true);
}

bool segment_hands_over(const struct segment *segment)
{
    const struct exchange_config *config = segment->config;

    return strategy_traits(config->settings.kind)->tunes_rounds && segment->layout.inner > 0 &&
           mode_leaves_optimizer(&config->mode) && nn_optim_vectors(&config->update) == 0;
}

bool segment_prepare(struct segment *segment)
{
    const struct exchange_config *config = segment->config;
    const struct leaves_config *run = segment->exchange.run;
    const size_t parameters = nn_model_parameters(run->model);

    segment->parameters = parameters;
    segment->layout = strategy_worker_layout(&config->settings, config->mode.workers, parameters,
                                             nn_optim_vectors(&run->optim));
    segment->epoch = schedule_step(&run->schedule, config->step).epoch;
    segment->state_floats =
        parameters *
        (1 + nn_optim_vectors(segment_hands_over(segment) ? &run->optim : &config->update));
    segment->state = segment_zeros(segment, segment->state_floats * sizeof(float));
    segment->gradient = segment_zeros(segment, parameters * sizeof(float));
    copy_workers(segment);
    choose_encodings(segment);
    if (!segment_is_running(segment))
        return false;
    replica_fetch(config->replica, (struct vector_range){0, segment->state_floats}, segment->state);
    for (uint32_t i = 0; i < config->count; i++)
        segment->exchange.reports[i].note =
            (struct step_note){.mode = config->mode, .continues = i > 0};
    return true;
}

bool segment_is_running(const struct segment *segment)
{
    return segment->outcome.status == EXCHANGE_RUNNING;
}

bool segment_should_compute(const struct segment *segment)
{
    return segment_is_running(segment) && segment->ready > 0 && segment->samples < segment->until;
}

void *segment_zeros(struct segment *segment, size_t len)
{
    uint8_t *block = calloc(len + CACHE_LINE, 1);

    assert(segment->blocks_count < SEGMENT_BLOCKS_MAX);
    if (!block) {
        outcome_set(&segment->outcome, EXCHANGE_NO_MEMORY);
        return NULL;
    }
    segment->blocks[segment->blocks_count++] = block;
    return block + CACHE_LINE - (uintptr_t)block % CACHE_LINE;
}

struct slice segment_slice(const struct exchange_config *config, uint32_t first, uint32_t end)
{
    const struct schedule *schedule = exchange_schedule(config);
    const uint64_t position = schedule_step(schedule, config->step + first).slice.position;
    const struct slice last = schedule_step(schedule, config->step + end - 1).slice;

    assert(first < end);
    return (struct slice){position, (uint32_t)(last.position + last.count - position)};
}

float *segment_worker_state(const struct segment *segment, uint32_t worker)
{
    return worker_set_state(&segment->workers, worker);
}

void segment_on_computed(struct segment *segment, uint32_t worker, uint64_t samples, int err,
                         const struct leaves_sum *sum)
{
    assert(samples <= segment->ready);
    segment->samples += samples;
    segment->ready -= samples;
    if (err < 0) {
        outcome_set(&segment->outcome, EXCHANGE_NO_MEMORY);
    } else if (!sum->finite || !isfinite(sum->loss)) {
        segment->outcome.bad = sum->bad | worker;
        outcome_set(&segment->outcome, EXCHANGE_BAD_GRADIENT);
    }
}

double segment_gradient(struct segment *segment, uint32_t worker, struct leaves_work work,
                        float *out)
{
    struct leaves_sum sum = {.finite = true};

    work.epoch = segment->epoch;
    const int err = replica_batch_gradient(segment->config->replica, work, out, &sum);

    segment_on_computed(segment, worker, work.batch.count, err, &sum);
    return sum.loss;
}

uint64_t segment_weights_hash(const struct segment *segment)
{
    return nn_hash64(segment->state, segment->parameters * sizeof(float));
}
