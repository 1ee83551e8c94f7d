/* SPDX-License-Identifier: MIT */
#include "state.h"

#include <coordinator/train/contributions.h>

#include <assert.h>
#include <inttypes.h>
#include <stdarg.h>
#include <stdlib.h>
#include <string.h>

enum { TURNS_MAX = 1000000 /* for each machine */ };

/* Nothing takes longer than this, however bad the links: a run that does hangs. */
static const uint64_t patience = 400ull * 1000000000;

void world_fail(struct world *world, const char *format, ...)
{
    va_list args;

    if (!world->outcome->ok)
        return;
    world->outcome->ok = false;
    va_start(args, format);
    vsnprintf(world->outcome->why, sizeof world->outcome->why, format, args);
    va_end(args);
}

void world_fold(struct world *world, const void *bytes, size_t len)
{
    const uint8_t *at = bytes;
    uint64_t trace = world->outcome->trace;

    for (; len >= 8; len -= 8, at += 8) {
        uint64_t word;

        memcpy(&word, at, 8);
        trace = (trace ^ word) * UINT64_C(0x9e3779b97f4a7c15);
        trace ^= trace >> 29;
    }
    for (; len > 0; len--, at++)
        trace = (trace ^ *at) * UINT64_C(0x100000001b3);
    world->outcome->trace = trace;
}

static uint64_t since_start(const struct world *world)
{
    return world->now - world->plan->epoch_ns;
}

/* ---------- the plan ---------- */

static void apply_starts(struct world *world)
{
    uint64_t at = since_start(world);

    if (!world->coord && at >= world->plan->coordinator_start_ns && world->now >= world->back_at)
        machine_start(world->coordinator);
    for (uint32_t i = 0; i < world->plan->processes; i++)
        if (!world->machines[i].started && at >= world->plan->node[i].start_ns &&
            world->steps >= world->plan->node[i].start_step)
            machine_start(&world->machines[i]);
}

static void apply_early_kills(struct world *world)
{
    for (uint32_t i = 0; i < world->plan->processes; i++) {
        if (world->machines[i].killed || since_start(world) < world->plan->node[i].kill_ns)
            continue;
        world->machines[i].killed = true;
        if (world->back_at ||
            (world->coord && coord_lifecycle(world->coord)->phase > LIFECYCLE_GATHER) ||
            !world->machines[i].member.running)
            continue;
        world->tally->killed_early++;
        machine_kill(&world->machines[i]);
    }
}

static bool is_stalled(const struct world *world, uint32_t idx)
{
    const struct plan_node *node = &world->plan->node[idx];

    if (world->now < world->machines[idx].frozen_until)
        return true;
    return since_start(world) >= node->stall_from_ns &&
           since_start(world) - node->stall_from_ns < node->stall_ns;
}

static void apply_stalls(struct world *world)
{
    for (uint32_t i = 0; i < world->plan->processes; i++) {
        bool stalled = is_stalled(world, i);

        world->tally->stalls +=
            stalled && !world->machines[i].stalled && world->machines[i].member.running;
        world->machines[i].stalled = stalled;
    }
}

static void apply_end(struct world *world)
{
    if (world->plan->end == PLAN_STOP && world->plan->end_step == 0 && world->coord &&
        since_start(world) >= world->plan->end_ns)
        world->end_due = true;
    if (!world->end_due || world->end_done)
        return;
    world->end_done = true;
    world->tally->stops_early += world->steps == 0;
    if (!machine_is_alive(world->coordinator))
        return;
    member_stop(&world->coordinator->member, world->now);
    network_send(world->coordinator);
}

/* ---------- time ---------- */

static void sooner(uint64_t *at, uint64_t other)
{
    if (other < *at)
        *at = other;
}

static void sooner_future(const struct world *world, uint64_t *at, uint64_t other)
{
    if (other > world->now)
        sooner(at, other);
}

/* The planned moment `after`, if it is still to come. */
static void sooner_planned(const struct world *world, uint64_t *at, uint64_t after)
{
    if (after != PLAN_NEVER && after > since_start(world))
        sooner(at, world->plan->epoch_ns + after);
}

static uint64_t next_planned(const struct world *world)
{
    const struct plan *plan = world->plan;
    uint64_t at = UINT64_MAX;

    sooner_planned(world, &at, plan->coordinator_start_ns);
    if (plan->end == PLAN_STOP && plan->end_step == 0)
        sooner_planned(world, &at, plan->end_ns);
    for (uint32_t i = 0; i < plan->processes; i++) {
        const struct plan_node *node = &plan->node[i];

        sooner_planned(world, &at, node->start_ns);
        sooner_planned(world, &at, node->kill_ns);
        sooner_planned(world, &at, node->stall_from_ns);
        sooner_planned(world, &at, node->stall_from_ns + node->stall_ns);
        sooner_future(world, &at, world->machines[i].frozen_until);
        sooner_future(world, &at, world->machines[i].dark_until);
    }
    for (uint32_t i = 0; i < plan->blackouts; i++) {
        sooner_planned(world, &at, plan->blackout[i].from_ns);
        sooner_planned(world, &at, plan->blackout[i].until_ns);
    }
    sooner_future(world, &at, world->crash_at);
    sooner_future(world, &at, world->back_at);
    if (world->garbage_left > 0)
        sooner(&at, world->garbage_next);
    for (uint32_t i = 0; i < plan->faults; i++)
        sooner_future(world, &at, world->faults[i].at_ns);
    return at;
}

/* This is linear in the machines, so it runs only when something is due or a step was recorded. */
static void apply_plan(struct world *world)
{
    if (world->now < world->planned_ns)
        return;
    world->planned_ns = UINT64_MAX;
    apply_starts(world);
    apply_early_kills(world);
    faults_apply(world);
    apply_stalls(world);
    network_change(world);
    network_throw_garbage(world);
    apply_end(world);
    restart_apply(world);
    sooner(&world->planned_ns, next_planned(world));
    for (uint32_t i = 0; i <= world->plan->processes; i++)
        machine_schedule(&world->machines[i]);
}

static void turn(struct world *world, struct machine *machine)
{
    struct sim_member *member = &machine->member;

    network_deliver(machine);
    if (member->running)
        member_turn(member, world->now);
    if (member->watch.fault)
        world_fail(world, "%s: %s", member->name, member->watch.fault);
    apply_plan(world); /* a fault may strike before the answer leaves */
    if (member->running && !machine->stalled) {
        network_send(machine);
        if (member_is_done(member, world->now))
            machine_kill(machine);
    }
    machine_schedule(machine);
}

/* ---------- one run ---------- */

/* A run that takes longer counts as hung.  One of full size also gets the time of its samples. */
static uint64_t time_limit_ns(const struct world *world)
{
    const struct plan *plan = world->plan;
    const double samples = (double)world->problem->steps * world->problem->coord.schedule.batch;

    if (!plan->full_size)
        return patience;
    return patience + (uint64_t)(samples * plan->node[0].sample_ns / plan->nodes);
}

static void run(struct world *world)
{
    const uint64_t limit_ns = time_limit_ns(world);
    uint64_t turns = 0;

    while ((!world->coord || world->coordinator->member.running) && world->outcome->ok) {
        uint64_t next = world->planned_ns;

        sooner(&next, timers_next(&world->uplinks));
        sooner(&next, timers_next(&world->turns));
        if (next > world->now)
            world->now = next;
        apply_plan(world);
        if (timers_next(&world->uplinks) <= world->now)
            network_switch(world, timers_next_slot(&world->uplinks));
        else if (timers_next(&world->turns) <= world->now)
            turn(world, &world->machines[timers_next_slot(&world->turns)]);
        if (since_start(world) > limit_ns || ++turns > (uint64_t)TURNS_MAX * world->plan->processes)
            world_fail(world,
                       "hangs: %" PRIu64 " steps after %.1f virtual seconds and %" PRIu64 " turns",
                       world->steps, (double)since_start(world) / 1e9, turns);
    }
}

static struct time_range estimate_alone(struct coord *coord)
{
    const struct contributions *all = coord ? coord_contributions(coord) : NULL;
    const struct coord_node *baseline = all ? contributions_baseline(all) : NULL;

    return baseline ? contributions_alone(all, baseline) : (struct time_range){0, 0};
}

void world_run(const struct plan *plan, const struct problem *problem,
               const struct world_files *files, bool verbose, struct tally *tally,
               struct world_outcome *outcome)
{
    const uint32_t count = plan->processes + 1;
    void *turns = malloc(timers_bytes(count)),
         *uplinks = malloc(timers_bytes(count + SHARED_LINKS_MAX));
    struct machine *machines = calloc(count, sizeof *machines);
    struct world world = {.plan = plan,
                          .problem = problem,
                          .files = files,
                          .verbose = verbose,
                          .tally = tally,
                          .outcome = outcome,
                          .now = plan->epoch_ns,
                          .random = plan->seed ^ UINT64_C(0x5eed),
                          .machines = machines};

    if (!turns || !uplinks || !machines)
        abort();
    *outcome = (struct world_outcome){.ok = true};
    timers_init(&world.turns, turns, count);
    timers_init(&world.uplinks, uplinks, count + SHARED_LINKS_MAX);
    for (uint32_t i = 0; i < count; i++) {
        machines[i].world = &world;
        machines[i].idx = i;
        snprintf(machines[i].name, sizeof machines[i].name, "n%" PRIu32, i);
    }
    world.coordinator = &machines[plan->processes];
    snprintf(world.coordinator->name, sizeof world.coordinator->name, "coordinator");
    network_open(&world);
    run(&world);
    network_judge(&world);
    tally->unlucky += world.unlucky;
    verdict(&world);
    tally->virtual_ms += since_start(&world) / 1000000;
    outcome->taken_ns = since_start(&world);
    outcome->alone = estimate_alone(world.coord);
    outcome->zone_bytes = world.meter.zone_bytes[0];
    outcome->sent_up = world.sent_up;
    outcome->sent_down = world.sent_down;
    for (uint32_t i = 0; i < count; i++) {
        outcome->chunk_bytes += machines[i].chunk_bytes;
        if (machines[i].chunk_bytes > outcome->chunk_bytes_max)
            outcome->chunk_bytes_max = machines[i].chunk_bytes;
        machine_close(&machines[i]);
    }
    restart_close(&world);
    network_close(&world);
    free(machines);
    free(uplinks);
    free(turns);
}
