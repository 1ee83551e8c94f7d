/* SPDX-License-Identifier: MIT */
#ifndef TRAIN_EXCHANGE_COMMON_H
#define TRAIN_EXCHANGE_COMMON_H

/* What every type of exchange needs. */

#include <train/exchange/exchange.h>

static inline const struct schedule *exchange_schedule(const struct exchange_config *config)
{
    return &replica_settings(config->replica)->schedule;
}

static inline struct span exchange_share(const struct exchange_config *config)
{
    const uint32_t *own = &config->cuts[config->group.rank];

    return (struct span){own[0], own[1] - own[0]};
}

/* The tasks change it, so read it only while none is in progress. */
static inline struct replica_pace exchange_pace(const struct exchange *exchange)
{
    return replica_pace(exchange->config.replica);
}

/* How many leaves a rank computes at once.  All threads work on one virtual worker. */
static inline uint32_t exchange_lanes(const struct exchange *exchange)
{
    return exchange->run->schedule.workers > 0 ? 1 : exchange_pace(exchange).threads;
}

static inline void exchange_add_task(struct exchange *exchange, struct exchange_task task)
{
    assert(exchange->tasks_count < EXCHANGE_TASKS_MAX);
    exchange->tasks[exchange->tasks_count++] = task;
}

/* Keeps the first status. */
static inline void outcome_set(struct exchange_outcome *outcome, enum exchange_status status)
{
    if (outcome->status == EXCHANGE_RUNNING)
        outcome->status = status;
}

/* Takes what a collective_* function has returned. */
static inline void outcome_check(struct exchange_outcome *outcome, int err)
{
    if (err < 0)
        outcome_set(outcome, err == COLLECTIVE_ENOMEM ? EXCHANGE_NO_MEMORY : EXCHANGE_BAD_MESSAGE);
}

#endif
