/* SPDX-License-Identifier: MIT */
#include <train/segment/segment.h>

#include <train/segment/steps.h>

#include <stdlib.h>

enum { STATE_VECTORS_MAX = 3 };

static const struct exchange *exchange_of(const struct segment_config *config)
{
    return config->mode.exchange == EXCHANGE_SERVERS ? &exchange_servers : &exchange_averaging;
}

bool segment_samples(const struct segment_config *config, uint32_t idx, struct slice *out)
{
    return exchange_of(config)->samples(config, idx, out);
}

static bool open_workers(struct segment *segment)
{
    const struct segment_config *config = &segment->config;
    const uint32_t *own = &config->cuts[config->rank];
    const size_t floats = (own[1] - own[0]) * segment->layout.floats;

    segment->workers = (struct worker_set){.span = {own[0], own[1] - own[0]},
                                           .workers = config->mode.workers,
                                           .worker_floats = segment->layout.floats,
                                           .floats = calloc(floats + 1, sizeof(float))};
    if (!segment->workers.floats)
        return false;
    if (!config->mode.reset)
        memcpy(segment->workers.floats, config->workers->floats, floats * sizeof(float));
    return true;
}

void segment_open(struct segment *segment, const struct segment_config *config)
{
    const struct leaves_config *run = leaves_config(config->leaves);
    const struct mode *mode = &config->mode;
    const size_t parameters = nn_model_parameters(run->model);
    const uint32_t owners = mode->servers > 0 ? mode->servers : mode->workers;
    const uint32_t owner_chunks = (uint32_t)(parameters / owners / SEGMENT_CHUNK + 1);

    *segment = (struct segment){
        .config = *config,
        .step = config->step,
        .state_floats = parameters * (1 + nn_optim_vectors(&config->update)),
        .run = run,
        .parameters = parameters,
        .layout = strategy_worker_layout(&config->settings, mode->workers, parameters,
                                         nn_optim_vectors(&run->optim)),
        .epoch = schedule_step(&run->schedule, config->step).epoch,
        .chunks = owners * owner_chunks,
        .owner_chunks = owner_chunks};
    segment->state = steps_zeros(segment, segment->state_floats * sizeof(float));
    segment->gradient = steps_zeros(segment, parameters * sizeof(float));
    segment->reports = steps_zeros(segment, config->count * sizeof *segment->reports);
    if (!open_workers(segment) ||
        !mailbox_open(&segment->mailbox, segment->chunks, mode->workers + STATE_VECTORS_MAX))
        segment->outcome = SEGMENT_NO_MEMORY;
    if (segment->outcome != SEGMENT_RUNNING)
        return;
    memcpy(segment->state, config->state, segment->state_floats * sizeof(float));
    for (uint32_t i = 0; i < config->count; i++)
        segment->reports[i].note = (struct step_note){.mode = *mode, .continues = i > 0};
    exchange_of(config)->open(segment);
}

void segment_close(struct segment *segment)
{
    for (uint32_t i = 0; i < segment->blocks_count; i++)
        free(segment->blocks[i]);
    free(segment->workers.floats);
    mailbox_close(&segment->mailbox);
    mail_free_all(&segment->inbox);
    mail_free_all(&segment->outbox);
    memset(segment, 0, sizeof *segment);
}

void segment_advance(struct segment *segment)
{
    nn_thread_init();
    while (segment->outcome == SEGMENT_RUNNING && segment->inbox.head)
        if (!mailbox_put(&segment->mailbox, mail_pop(&segment->inbox)))
            segment->outcome = SEGMENT_BAD_MAIL;
    if (segment->outcome == SEGMENT_RUNNING)
        exchange_of(&segment->config)->advance(segment);
}

void segment_compute(struct segment *segment, uint64_t samples)
{
    const uint64_t until = segment->samples + samples;

    nn_thread_init();
    while (segment->outcome == SEGMENT_RUNNING && segment->ready > 0 && segment->samples < until)
        exchange_of(&segment->config)->compute(segment);
}
