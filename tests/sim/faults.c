/* SPDX-License-Identifier: MIT */

/* What the plan does to members in mid-run. */

#include "state.h"

static const uint64_t hang_extra_ns = 6000000000;

static bool is_training(const struct world *world)
{
    return machine_is_alive(world->coordinator) &&
           coord_lifecycle(world->coord)->phase > LIFECYCLE_GATHER;
}

static enum plan_moment moment_of(enum message_kind kind)
{
    static const enum plan_moment moments[MSG_KIND_END] = {
        [MSG_CHUNK] = PLAN_COLLECTIVE, [MSG_FETCH] = PLAN_SNAPSHOT,
        [MSG_STATE] = PLAN_LOAD,       [MSG_EVAL] = PLAN_EVALUATION,
        [MSG_HALT] = PLAN_REGROUPING,  [MSG_HISTORY] = PLAN_REGROUPING,
        [MSG_VIEW] = PLAN_REGROUPING,  [MSG_PIECE] = PLAN_LOAD};

    return moments[kind];
}

void faults_on_message(struct machine *node, enum message_kind kind)
{
    struct world *world = node->world;

    if (moment_of(kind) == PLAN_ANY_TIME || !is_training(world))
        return;
    for (uint32_t i = 0; i < world->plan->faults; i++) {
        const struct plan_fault *plan = &world->plan->fault[i];
        struct fault *fault = &world->faults[i];

        if (plan->moment != moment_of(kind) || world->steps < plan->step ||
            fault->seen++ != plan->skip)
            continue;
        fault->victim = plan->spares_receiver ? NULL : node;
        fault->at_ns = world->now + plan->delay_ns;
        world->planned_ns = world->now;
    }
}

static bool is_awake(const struct machine *node)
{
    return machine_is_alive(node) && node->frozen_until <= node->world->now;
}

/* The first node from `place` on whose process runs; NULL: there is none. */
static struct machine *pick(const struct world *world, uint32_t place, const struct machine *except)
{
    for (uint32_t i = 0; i < world->plan->processes; i++) {
        struct machine *node = &world->machines[(place + i) % world->plan->processes];

        if (node != except && is_awake(node))
            return node;
    }
    return NULL;
}

static bool cut(struct world *world, const struct plan_fault *plan, struct fault *fault)
{
    const bool with_coordinator = plan->kind == PLAN_CUT_COORDINATOR ||
                                  (plan->kind == PLAN_CUT_ONE_WAY && plan->victim % 3 == 0);
    const struct machine *other =
        with_coordinator ? world->coordinator : pick(world, plan->victim, fault->victim);

    fault->from = plan->victim % 2 ? other : fault->victim;
    fault->to = plan->victim % 2 ? fault->victim : other;
    fault->until_ns = world->now + plan->length_ns;
    if (plan->kind == PLAN_CUT_ONE_WAY && fault->from == world->coordinator)
        fault->victim->deaf_until = fault->until_ns;
    return other != NULL;
}

/* false: it could not happen. */
static bool happen(struct world *world, const struct plan_fault *plan, struct fault *fault)
{
    struct machine *node = fault->victim;

    switch (plan->kind) {
    case PLAN_KILL:
        machine_kill(node);
        break;
    case PLAN_RESTART:
        machine_start(node);
        break;
    case PLAN_LEAVE:
        node->left = true;
        member_stop(&node->member, world->now);
        network_send(node);
        break;
    case PLAN_FREEZE:
        node->frozen_until = world->now + plan->length_ns;
        node->member.watch.stalled_ns += plan->length_ns;
        node->frozen_for_cpu_ns += world->plan->freezes_for_cpu ? plan->length_ns : 0;
        break;
    case PLAN_PARTITION:
        node->dark_until = world->now + plan->length_ns;
        break;
    case PLAN_HANG:
        node->member.hung_until_ns = world->now + plan->length_ns + hang_extra_ns;
        break;
    case PLAN_CUT_COORDINATOR:
    case PLAN_CUT_PAIR:
    case PLAN_CUT_ONE_WAY:
        return cut(world, plan, fault);
    case PLAN_SPEED:
        node->member.sample_ns *= plan->factor;
        break;
    case PLAN_LOSE_ALL:
        for (node = world->machines; node < world->coordinator; node++)
            if (machine_is_alive(node))
                machine_start(node);
        break;
    case PLAN_FAULT_KINDS:
        break;
    }
    return true;
}

void faults_apply(struct world *world)
{
    for (uint32_t i = 0; i < world->plan->faults && is_training(world); i++) {
        const struct plan_fault *plan = &world->plan->fault[i];
        struct fault *fault = &world->faults[i];

        if (plan->moment == PLAN_ANY_TIME && fault->at_ns == 0 && world->steps >= plan->step)
            fault->at_ns = world->now + plan->delay_ns + 1;
        if (fault->done || fault->at_ns == 0 || world->now < fault->at_ns)
            continue;
        fault->done = plan->period_ns == 0;
        fault->at_ns += plan->period_ns;
        if (!fault->victim)
            fault->victim = pick(world, plan->victim, NULL);
        if (!fault->victim || !is_awake(fault->victim) || !happen(world, plan, fault))
            continue;
        if (plan->kind <= PLAN_LEAVE || plan->kind == PLAN_LOSE_ALL)
            world->lost_ns = world->now;
        world->tally->faults[plan->kind][plan->moment]++;
        struct event event;

        event_format(&event, EVENT_NOTE, "%s", plan_fault_names[plan->kind]);
        verdict_on_event(fault->victim, &event, world->now);
    }
}

bool faults_cut(const struct machine *from, const struct machine *to)
{
    const struct world *world = from->world;

    for (uint32_t i = 0; i < world->plan->faults; i++) {
        const struct fault *fault = &world->faults[i];
        const bool both_ways = world->plan->fault[i].kind != PLAN_CUT_ONE_WAY;

        if (world->now < fault->until_ns && ((fault->from == from && fault->to == to) ||
                                             (both_ways && fault->from == to && fault->to == from)))
            return true;
    }
    return false;
}
