/* SPDX-License-Identifier: MIT */

/* One switch, with an uplink and a downlink for each machine, and a source of garbage.  Nodes may
 * share a machine, and machines may reach the switch through the link of their zone. */

#include "state.h"
#include "variation.h"

#include <stdlib.h>
#include <string.h>

static const uint64_t silence_ns = 2500000000; /* rdt's default for dead_ns */

enum { UNLUCKY_DATAGRAMS = 8, FIRST_PORT = 9000 };

/* The first node on the machine of that node, or the coordinator itself. */
static uint32_t first_on_host(const struct plan *plan, uint32_t idx)
{
    for (uint32_t i = 0; idx < plan->processes && plan->node[idx].host > 0 && i < idx; i++)
        if (plan->node[i].host == plan->node[idx].host)
            return i;
    return idx;
}

static struct rdt_link *open_link(const struct plan *plan, struct rdt_link_config config,
                                  const char *variation)
{
    struct rdt_link *link;

    if (rdt_link_open(&link, &config, 0) < 0)
        abort();
    variation_apply(link, config, variation, plan->epoch_ns);
    return link;
}

static void share_link(struct world *world, struct rdt_link *link, enum hop hop, uint32_t place)
{
    world->shared[world->shared_count++] = (struct shared_link){link, hop, place};
}

static void open_node_links(struct world *world, uint32_t idx)
{
    const struct rdt_link_config loopback = {.delay_ns = 10000};
    const struct plan *plan = world->plan;
    const struct plan_node *node = &plan->node[idx];
    struct machine *machine = &world->machines[idx];

    if (first_on_host(plan, idx) == idx) {
        machine->up = open_link(plan, node->up, node->up_variation);
        machine->down = open_link(plan, node->down, node->down_variation);
    }
    if (node->host == 0)
        return;
    if (machine->up) {
        share_link(world, machine->up, HOP_HOST_UP, node->host);
        share_link(world, machine->down, HOP_HOST_DOWN, node->host);
    }
    machine->up = open_link(plan, loopback, NULL);
    machine->down = open_link(plan, loopback, NULL);
}

void network_open(struct world *world)
{
    const struct plan *plan = world->plan;

    for (uint32_t i = 0; i < plan->processes; i++)
        open_node_links(world, i);
    world->coordinator->up = open_link(plan, plan->coordinator_link, NULL);
    world->coordinator->down = open_link(plan, plan->coordinator_link, NULL);
    for (uint32_t i = 0; i < PLAN_ZONES_MAX; i++) {
        if (plan->zone_links[i].rate_bps == 0)
            continue;
        share_link(world, open_link(plan, plan->zone_links[i], NULL), HOP_ZONE_UP, i + 1);
        share_link(world, open_link(plan, plan->zone_links[i], NULL), HOP_ZONE_DOWN, i + 1);
    }
    world->garbage_left = world->plan->garbage;
    world->garbage_next = world->plan->epoch_ns + world->plan->coordinator_start_ns + 1;
}

static void close_link(struct tally *tally, struct rdt_link *link)
{
    struct rdt_link_stats stats = {.size = sizeof stats};

    rdt_link_stats(link, &stats);
    tally->lost += stats.lost;
    tally->duplicated += stats.duplicated;
    tally->reordered += stats.reordered;
    tally->corrupted += stats.corrupted;
    tally->queue_dropped += stats.queue_dropped;
    rdt_link_free(link);
}

void network_close(struct world *world)
{
    for (uint32_t i = 0; i <= world->plan->processes; i++) {
        close_link(world->tally, world->machines[i].up);
        close_link(world->tally, world->machines[i].down);
    }
    for (uint32_t i = 0; i < world->shared_count; i++)
        close_link(world->tally, world->shared[i].link);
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

struct rdt_addr network_addr(const struct plan *plan, uint32_t idx)
{
    const uint32_t host = first_on_host(plan, idx);

    return rdt_addr_v4(10, 0, (uint8_t)(host / 250), (uint8_t)(host % 250 + 1),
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

/* The host or zone that such a link would belong to.  0: the machine has none. */
static uint32_t place_of(const struct machine *machine, enum hop hop)
{
    const struct plan_node *nodes = machine->world->plan->node;

    if (machine == machine->world->coordinator)
        return 0;
    return hop == HOP_HOST_UP || hop == HOP_HOST_DOWN ? nodes[machine->idx].host
                                                      : nodes[machine->idx].zone;
}

/* The first shared link on the way after `passed`.  NULL: there is none. */
static const struct shared_link *next_link(const struct machine *from, const struct machine *to,
                                           enum hop passed)
{
    const struct world *world = from->world;
    const struct shared_link *next = NULL;

    for (const struct shared_link *at = world->shared; at < world->shared + world->shared_count;
         at++) {
        const bool is_up = at->hop == HOP_HOST_UP || at->hop == HOP_ZONE_UP;
        const uint32_t inside = place_of(is_up ? from : to, at->hop);
        const uint32_t outside = place_of(is_up ? to : from, at->hop);

        if (at->hop > passed && inside == at->place && outside != at->place &&
            (!next || at->hop < next->hop))
            next = at;
    }
    return next;
}

static void forward(struct world *world, const struct rdt_arrival *arrival, enum hop passed)
{
    const struct machine *from = &world->machines[arrival->from.port - FIRST_PORT];
    const struct machine *to = &world->machines[arrival->local.port - FIRST_PORT];
    const struct shared_link *next = next_link(from, to, passed);

    if (!next) {
        rdt_link_put(to->down, arrival, world->now);
        machine_schedule(to);
        return;
    }
    if (next->hop == HOP_HOST_UP)
        world->meter.host_bytes[next->place - 1] += arrival->len;
    if (next->hop == HOP_ZONE_UP)
        world->meter.zone_bytes[next->place - 1] += arrival->len;
    rdt_link_put(next->link, arrival, world->now);
    timers_set(&world->uplinks, world->plan->processes + 1 + (uint32_t)(next - world->shared),
               rdt_link_deadline(next->link));
}

void network_switch(struct world *world, uint32_t slot)
{
    const uint32_t machines = world->plan->processes + 1;
    const struct shared_link from =
        slot < machines ? (struct shared_link){.link = world->machines[slot].up, .hop = HOP_UPLINK}
                        : world->shared[slot - machines];
    struct rdt_arrival arrival;

    while (rdt_link_next(from.link, world->now, &arrival))
        forward(world, &arrival, from.hop);
    timers_set(&world->uplinks, slot, rdt_link_deadline(from.link));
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
    struct rdt_arrival arrival = {.local = network_addr(world->plan, world->coordinator->idx)};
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
        arrival.from = network_addr(
            world->plan, (uint32_t)(plan_random(&world->random) % world->plan->processes));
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
