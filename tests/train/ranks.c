/* SPDX-License-Identifier: MIT */
#include "ranks.h"

#include <assert.h>
#include <stdlib.h>
#include <string.h>

enum { INPUTS = 3, STATE_FLOATS_MAX = 128 };

const struct nn_optim ranks_optim = {.kind = NN_MOMENTUM, .lr = 0.01, .momentum = 0.5};

/* Kept from one group to the next, which a fuzzer opens thousands of times. */
static struct nn_model *model;
static struct nn_dataset *data;
static struct replica *replicas[RANKS_MAX];

static void open_replicas(void)
{
    static const char json[] = "{\"input\":[3],\"layers\":[{\"dense\":4},\"batch_norm\",{\"dense\":"
                               "2}],\"loss\":\"cross_entropy\"}";
    const struct schedule schedule = {.samples = RANKS_STEPS * RANKS_BATCH - 1,
                                      .batch = RANKS_BATCH,
                                      .leaf = RANKS_BATCH / 2,
                                      .epochs = 1};
    struct nn_error error;

    if (nn_model_open(&model, json, strlen(json), &error) < 0 ||
        nn_dataset_open(&data, schedule.samples, nn_sample_bytes(INPUTS, NN_U8, 0), NN_U8, 0) < 0)
        abort();
    for (uint64_t id = 0; id < schedule.samples; id++)
        nn_dataset_put(data, id, (uint8_t[INPUTS + 4]){(uint8_t)id, (uint8_t)(id * 37), 9, id % 2});
    const struct replica_config config = {.leaves = {.model = model,
                                                     .train = data,
                                                     .schedule = schedule,
                                                     .normalize = {0.01, 0, 1},
                                                     .optim = ranks_optim,
                                                     .threads = 1},
                                          .update = ranks_optim};

    for (uint32_t r = 0; r < RANKS_MAX; r++)
        if (replica_open(&replicas[r], &config, &error) < 0)
            abort();
}

static struct vector_range whole_state(void)
{
    const size_t floats = nn_model_parameters(model) * (1 + nn_optim_vectors(&ranks_optim));

    assert(floats <= STATE_FLOATS_MAX);
    return (struct vector_range){0, floats};
}

void ranks_open(struct ranks *ranks, uint32_t size)
{
    _Alignas(64) float state[STATE_FLOATS_MAX] = {0};

    assert(size <= RANKS_MAX);
    nn_thread_init();
    if (!model)
        open_replicas();
    nn_model_init(model, 1, state);
    *ranks = (struct ranks){.size = size};
    for (uint32_t r = 0; r < size; r++) {
        ranks->list[r] = (struct rank){.all = ranks, .replica = replicas[r]};
        replica_store(replicas[r], whole_state(), state);
    }
}

void ranks_close(struct ranks *ranks)
{
    for (uint32_t r = 0; r < ranks->size; r++) {
        exchange_close(ranks->list[r].exchange);
        free(ranks->list[r].workers.floats);
    }
    mail_free_all(&ranks->network);
}

static uint8_t *new_message(void *context, uint32_t rank, size_t len)
{
    const struct rank *from = context;
    struct route_ranks peers;
    bool is_peer = false;

    route_peers(&from->exchange->config.group, &peers);
    for (uint32_t i = 0; i < peers.count; i++)
        is_peer |= peers.ranks[i] == rank;
    assert(is_peer);
    return mail_add(&from->all->network, rank, len)->bytes;
}

static bool has_capacity(void *context)
{
    return !((const struct rank *)context)->all->is_congested;
}

struct exchange_config ranks_config(struct ranks *ranks, uint32_t rank,
                                    struct exchange_config config)
{
    config.replica = ranks->list[rank].replica;
    config.workers = &ranks->list[rank].workers;
    config.update = ranks_optim;
    config.group.rank = rank;
    config.group.size = ranks->size;
    config.has_all_samples = true;
    config.message = new_message;
    config.has_capacity = has_capacity;
    config.context = &ranks->list[rank];
    return config;
}

void ranks_start(struct ranks *ranks, const struct exchange_config *config)
{
    for (uint32_t r = 0; r < ranks->size; r++) {
        const struct exchange_config own = ranks_config(ranks, r, *config);

        exchange_close(ranks->list[r].exchange);
        ranks->list[r].exchange = exchange_open(&own, 0);
        ranks->list[r].exchange->runs_held = UINT32_MAX;
    }
}

bool ranks_step(struct ranks *ranks, uint32_t rank)
{
    struct exchange *exchange = ranks->list[rank].exchange;

    if (exchange->outcome.status == EXCHANGE_RUNNING)
        exchange->type->advance(exchange);
    const uint32_t count = exchange->tasks_count;

    exchange->tasks_count = 0;
    for (uint32_t i = 0; i < count; i++) {
        const struct exchange_task task = exchange->tasks[i];
        const uint64_t busy_ns = (uint64_t)task.samples * (1 + 3 * rank);

        exchange->type->run(exchange, task);
        exchange->now_ns += busy_ns;
        exchange->type->on_done(exchange, task, busy_ns);
        ranks->list[rank].samples += (uint64_t)task.samples;
    }
    return count > 0;
}

void ranks_settle(struct ranks *ranks, uint32_t rank)
{
    while (ranks_step(ranks, rank))
        continue;
}

void ranks_deliver(struct ranks *ranks, struct mail *mail)
{
    struct exchange *exchange = ranks->list[mail->rank].exchange;

    if (exchange->outcome.status == EXCHANGE_RUNNING)
        exchange->type->on_message(exchange, mail->bytes, mail->len);
    ranks_settle(ranks, mail->rank);
    free(mail);
}

uint64_t ranks_hash(const struct ranks *ranks, uint32_t rank)
{
    float state[STATE_FLOATS_MAX];

    replica_fetch(ranks->list[rank].replica, whole_state(), state);
    return nn_hash64(state, whole_state().count * sizeof *state);
}
