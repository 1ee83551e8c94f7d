/* SPDX-License-Identifier: MIT */
/*
 * Commits the endpoint's reservation as its connections need it.
 *
 * DESIGN: a new slot gets all that its connection can ever use: its queues, a block of working
 * memory, space for its events, and its part of the pool.  The system can therefore refuse only a
 * new connection, and never a packet of one that is open.
 */
#include "../util/reservation.h"
#include "config.h"
#include "endpoint.h"

enum {
    GROWTH_DIVISOR = 8,       /* a step adds an eighth, so that few handshakes make system calls */
    POOL_STEP_BYTES = 4 << 20 /* each step of the pool touches a few pages */
};

static uint64_t pool_len_for(const struct rdt_endpoint *ep, uint32_t slots)
{
    const uint64_t full_len = (uint64_t)ep->env.pool.blocks_max * POOL_BLOCK_MIN;
    const uint64_t absent_slots = ep->env.config.connections_max - slots;
    const uint64_t len = full_len - absent_slots * ep->growth.pool_bytes_each;

    return cc_least((len + POOL_STEP_BYTES - 1) / POOL_STEP_BYTES * POOL_STEP_BYTES, full_len);
}

static bool commit_slots(struct rdt_endpoint *ep, uint32_t slots)
{
    const struct conn_env *env = &ep->env;
    const size_t blocks = cc_least(slots, env->lender.capacity);
    const size_t events = config_events(&env->config, slots);

    return reservation_commit(ep->conn_memory, slots * ep->conn_stride) &&
           reservation_commit(env->lender.memory, blocks * env->lender.block_bytes) &&
           reservation_commit(env->events.ring, events * sizeof *env->events.ring) &&
           reservation_commit(env->pool.region, pool_len_for(ep, slots));
}

bool endpoint_grow(struct rdt_endpoint *ep)
{
    const struct rdt_config *config = &ep->env.config;
    const uint32_t wanted = ep->growth.slots + ep->growth.slots / GROWTH_DIVISOR + 1;
    const bool is_reserved = !config->allocator.alloc;
    const uint32_t slots =
        is_reserved && wanted < config->connections_max ? wanted : config->connections_max;

    if (is_reserved && !commit_slots(ep, slots))
        return false;
    events_extend(&ep->env.events, (uint32_t)config_events(config, slots));
    pool_extend(&ep->env.pool, pool_len_for(ep, slots));
    ep->growth.slots = slots;
    return true;
}
