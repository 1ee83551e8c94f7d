/* SPDX-License-Identifier: MIT */

/* One switch, with an uplink and a downlink for each machine, and a source of garbage. */

#include "state.h"
#include "variation.h"

#include <stdlib.h>
#include <string.h>

static const uint64_t silence_ns = 2500000000; /* rdt's default for dead_ns */

enum { UNLUCKY_DATAGRAMS = 8, FIRST_PORT = 9000 };

void network_open(struct world *world)
{
    const struct plan *plan = world->plan;

    for (uint32_t i = 0; i <= plan->processes; i++) {
        const bool is_node = i < plan->processes;

        if (rdt_link_open(&world->machines[i].up,
                          is_node ? &plan->node[i].up : &plan->coordinator_link, 0) < 0 ||
            rdt_link_open(&world->machines[i].down,
                          is_node ? &plan->node[i].down : &plan->coordinator_link, 0) < 0)
            abort();
    }
    for (uint32_t i = 0; i < plan->processes; i++) {
        const struct plan_node *node = &plan->node[i];

        variation_apply(world->machines[i].up, node->up, node->up_variation, plan->epoch_ns);
        variation_apply(world->machines[i].down, node->down, node->down_variation, plan->epoch_ns);
    }
    world->garbage_left = world->plan->garbage;
    world->garbage_next = world->plan->epoch_ns + world->plan->coordinator_start_ns + 1;
}

void network_close(struct world *world)
{
    for (uint32_t i = 0; i <= world->plan->processes; i++) {
        struct rdt_link *links[] = {world->machines[i].up, world->machines[i].down};

        for (int way = 0; way < 2; way++) {
            struct rdt_link_stats stats = {.size = sizeof stats};

            rdt_link_stats(links[way], &stats);
            world->tally->lost += stats.lost;
            world->tally->duplicated += stats.duplicated;
            world->tally->reordered += stats.reordered;
            world->tally->corrupted += stats.corrupted;
            world->tally->queue_dropped += stats.queue_dropped;
            rdt_link_free(links[way]);
        }
    }
}

/* ---------- blackouts ---------- */

static bool is_dark(const struct world *world, uint32_t idx)
{
    uint64_t at = world->now - world->plan->epoch_ns;

    if (world->now < world->machines[idx].dark_until)
        return true;
    for (uint32_t i = 0; i < world->plan->blackouts; i++) {
        const struct plan_blackout *blackout = &world->plan->blackout[i];

        if (blackout->node == idx && at >= blackout->from_ns && at < blackout->until_ns)
            return true;
    }
    return false;
}

void network_change(struct world *world)
{
    for (uint32_t i = 0; i < world->plan->processes; i++) {
        bool dark = is_dark(world, i);

        world->tally->blackouts += dark && !world->machines[i].dark;
        world->machines[i].dark = dark;
        if (world->plan->slow_until > 0) {
            struct rdt_link_config link = world->plan->node[i].up;

            if (world->steps >= world->plan->slow_from && world->steps < world->plan->slow_until)
                link.delay_ns += 100000000;
            rdt_link_set(world->machines[i].up, &link);
        }
    }
}

/* ---------- datagrams ---------- */

static bool is_dropped(const struct plan_drop *drop, uint64_t number)
{
    return drop->first != 0 && number >= drop->first && number - drop->first < drop->count;
}

/* With bursts of loss as long as these, a peer that is heard of no more has not always died. */
static void judge(struct world *world, const struct quiet *quiet)
{
    if (quiet->heard && world->now - quiet->since_ns >= silence_ns &&
        quiet->datagrams >= UNLUCKY_DATAGRAMS)
        world->unlucky = true;
}

void network_judge(struct world *world)
{
    for (uint32_t i = 0; i < world->plan->processes; i++) {
        judge(world, &world->machines[i].quiet_up);
        judge(world, &world->machines[i].quiet_down);
    }
}

static void heard(struct world *world, struct quiet *quiet)
{
    judge(world, quiet);
    *quiet = (struct quiet){.heard = true, .since_ns = world->now};
}

struct rdt_addr network_addr(uint32_t idx)
{
    return rdt_addr_v4(10, 0, (uint8_t)(idx / 250), (uint8_t)(idx % 250 + 1),
                       (uint16_t)(FIRST_PORT + idx));
}

/* NULL: none, as for an answer to garbage. */
static struct machine *machine_at(const struct world *world, const struct rdt_addr *addr)
{
    const uint32_t idx = (uint32_t)addr->port - FIRST_PORT;

    return idx <= world->plan->processes ? &world->machines[idx] : NULL;
}

/* NULL between two nodes. */
static struct quiet *quiet_of(struct machine *from, struct machine *to)
{
    if (from == from->world->coordinator)
        return &to->quiet_down;
    return to == to->world->coordinator ? &from->quiet_up : NULL;
}

static bool cannot_reach(const struct machine *node, const struct machine *other)
{
    return other->idx < 32 && node->world->plan->node[node->idx].unreachable >> other->idx & 1;
}

static struct machine *uplink_owner(struct machine *from)
{
    const struct world *world = from->world;

    return world->plan->shared_medium && from != world->coordinator ? world->machines : from;
}

static void send(struct machine *from, struct machine *to, const struct rdt_arrival *datagram)
{
    struct world *world = from->world;
    struct quiet *quiet = quiet_of(from, to);
    const bool up = from != world->coordinator;
    const uint64_t number = up ? ++world->sent_up : ++world->sent_down;

    world->tally->datagrams++;
    world->meter.node_bytes += up ? datagram->len : 0;
    if (quiet) {
        quiet->datagrams += to->member.running;
        world->meter.coordinator_bytes += datagram->len;
    }
    if (is_dropped(up ? &world->plan->drop_up : &world->plan->drop_down, number))
        world->tally->dropped++;
    else if (!quiet && (cannot_reach(from, to) || cannot_reach(to, from)))
        world->tally->unreachable++;
    else if (!from->dark && !to->dark && !faults_cut(from, to))
        rdt_link_put(uplink_owner(from)->up, datagram, world->now);
}

void network_send(struct machine *from)
{
    static uint8_t buf[TRAIN_MAX];
    struct world *world = from->world;
    struct rdt_train train;

    while (rdt_next_train(from->member.ep, world->now, buf, sizeof buf, &train)) {
        struct machine *to = machine_at(world, &train.to);

        for (size_t at = 0; to && at < train.len; at += train.segment_len) {
            size_t left = train.len - at;
            struct rdt_arrival datagram = {.from = from->member.addr, .local = train.to};

            datagram.bytes = buf + at;
            datagram.len = left < train.segment_len ? left : train.segment_len;
            send(from, to, &datagram);
        }
    }
    timers_set(&world->uplinks, uplink_owner(from)->idx, rdt_link_deadline(uplink_owner(from)->up));
}

void network_switch(struct machine *from)
{
    struct world *world = from->world;
    struct rdt_arrival arrival;

    while (rdt_link_next(from->up, world->now, &arrival)) {
        const struct machine *to = &world->machines[arrival.local.port - FIRST_PORT];

        rdt_link_put(to->down, &arrival, world->now);
        machine_schedule(to);
    }
    timers_set(&world->uplinks, from->idx, rdt_link_deadline(from->up));
}

static void keep_sample(struct world *world, struct machine *to, const struct rdt_arrival *arrival)
{
    if (arrival->len < 8 || arrival->len > sizeof world->sample ||
        plan_random(&world->random) % 4 != 0)
        return;
    memcpy(world->sample, arrival->bytes, arrival->len);
    world->sample_arrival = *arrival;
    world->sample_to = to;
}

static void report_exit(const struct machine *to, const struct rdt_arrival *arrival)
{
    const struct world *world = to->world;
    const struct machine *from = &world->machines[arrival->from.port - FIRST_PORT];

    if (!world->plan->reports_exits || !from->member.running || from->stalled)
        return;
    rdt_input_unreachable(from->member.ep, &arrival->local, arrival->bytes, arrival->len,
                          world->now);
    machine_schedule(from);
}

void network_deliver(struct machine *to)
{
    struct world *world = to->world;
    struct rdt_arrival arrival;

    while (rdt_link_next(to->down, world->now, &arrival)) {
        struct quiet *quiet = quiet_of(&world->machines[arrival.from.port - FIRST_PORT], to);
        const uint64_t seen[] = {world->now, arrival.from.port,
                                 nn_hash64(arrival.bytes, arrival.len)};

        if (!to->member.running) {
            report_exit(to, &arrival);
            continue;
        }
        keep_sample(world, to, &arrival);
        world_fold(world, seen, sizeof seen);
        if (member_arrival(&to->member, &arrival, world->now) && quiet)
            heard(world, quiet);
    }
}

/* ---------- garbage ---------- */

static void damage(struct world *world, struct rdt_arrival *arrival)
{
    uint8_t *bytes = arrival->bytes;
    size_t flips = plan_random(&world->random) % 5;

    for (size_t i = 0; i < flips; i++) {
        /* In distinct bytes: two flips of one bit would be none. */
        size_t part = arrival->len / 4;
        size_t at = (i % 4) * part + plan_random(&world->random) % part;

        bytes[at] ^= (uint8_t)(1u << plan_random(&world->random) % 8);
    }
    if (flips > 0)
        world->tally->damaged++;
    else
        world->tally->repeated++;
}

void network_throw_garbage(struct world *world)
{
    uint8_t bytes[2048];
    struct rdt_arrival arrival = {.local = network_addr(world->coordinator->idx)};
    struct machine *to = world->coordinator;

    if (world->garbage_left == 0 || world->now < world->garbage_next)
        return;
    world->garbage_left--;
    world->garbage_next = world->now + 7000000;
    if (plan_random(&world->random) % 2 && world->sample_to) {
        to = world->sample_to;
        arrival = world->sample_arrival;
        memcpy(bytes, world->sample, arrival.len);
        arrival.bytes = bytes;
        damage(world, &arrival);
    } else {
        arrival.bytes = bytes;
        arrival.from =
            network_addr((uint32_t)(plan_random(&world->random) % world->plan->processes));
        arrival.from.port = (uint16_t)plan_random(&world->random);
        arrival.len = plan_random(&world->random) % 1500;
        for (size_t i = 0; i < arrival.len; i++)
            bytes[i] = (uint8_t)plan_random(&world->random);
        world->tally->garbage++;
    }
    if (!to->member.running || to->stalled)
        return;
    member_arrival(&to->member, &arrival, world->now);
    member_turn(&to->member, world->now);
    network_send(to);
}
