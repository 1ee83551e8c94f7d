/* SPDX-License-Identifier: MIT */
#include <train/exchange/exchange.h>

#include <train/exchange/common.h>

#include <stdlib.h>

static const struct exchange_type *const types[EXCHANGE_KINDS] = {
    [EXCHANGE_ALL_REDUCE] = &exchange_all_reduce,
    [EXCHANGE_GRADIENTS] = &exchange_averaging,
    [EXCHANGE_DELTAS] = &exchange_averaging,
    [EXCHANGE_SERVERS] = &exchange_servers};

bool exchange_fits(const struct exchange_config *config)
{
    const uint64_t steps_left = schedule_steps(exchange_schedule(config)) - config->step;

    return config->count > 0 && config->count <= TRAINING_RUN_MAX && config->count <= steps_left &&
           mode_fits(&config->mode, &config->settings) &&
           (!config->follows || mode_can_be_followed(&config->mode, &config->settings)) &&
           types[config->mode.exchange]->fits(config);
}

struct exchange *exchange_open(const struct exchange_config *config, uint64_t now_ns)
{
    assert(exchange_fits(config));
    const struct exchange_type *type = types[config->mode.exchange];
    struct exchange *exchange = calloc(1, type->size);

    if (!exchange)
        return NULL;
    exchange->type = type;
    exchange->config = *config;
    exchange->run = replica_settings(config->replica);
    exchange->now_ns = now_ns;
    exchange->awaits_samples = true;
    exchange->awaits_total = config->follows;
    exchange->outcome.step = config->step;
    type->open(exchange);
    return exchange;
}

void exchange_close(struct exchange *exchange)
{
    if (!exchange)
        return;
    exchange->type->close(exchange);
    mail_free_all(&exchange->totals);
    free(exchange);
}
