/* SPDX-License-Identifier: MIT */
/* sim_auto FIRST COUNT: mode auto on a fast link must stay in sync through a stall, and must leave
 * it when the link stays slow.  On a link that is slow from the start, it must exchange no
 * gradient.  A seed takes one of the stories below, and draws the members and the times.  A single
 * seed prints its events. */
#include "world.h"

#include <cluster/util/text.h>

#include <stdlib.h>

enum { BATCH = 12, STEPS = 160, STOP_STEP = 60, FIRST_STEP_MAX = 12, STALLED_STEPS_MAX = 3 };

enum story {
    PROBE_STALLS,
    EXCHANGES_STALL,
    SCRIPT_STALLS,
    LINK_STAYS_SLOW,
    LINK_STARTS_SLOW,
    STORIES
};

static const char *const names[STORIES] = {"the probe stalls", "exchanges stall", "a script stalls",
                                           "the link stays slow", "the link starts slow"};

static struct run {
    enum story story;
    uint64_t first_step, end_step; /* of the trouble */
    uint64_t stall_ns;
    bool has_struck, has_rounds, has_avoided_gradients;
} run;

static void open_script(struct machine *machine, uint64_t instance)
{
    script_open(&machine->script, &world.plan, instance, 0);
    machine->script.sample_ns = 20 * millisecond * world.nodes / 2;
    machine->script.may_stop = true;
    /* If only one member works, this slower one takes the place of the fastest. */
    if (run.story == LINK_STARTS_SLOW && machine == &world.machines[0]) {
        machine->script.participant.is_home = true;
        machine->script.sample_ns += machine->script.sample_ns / 10;
    }
}

static void on_event(const struct event *event)
{
    const bool is_local = event->kind == EVENT_PLAN && strstr(event->text, "mode=local");

    run.has_rounds |= is_local;
    if (event->kind == EVENT_PLAN && strstr(event->text, " step=0 "))
        run.has_avoided_gradients = is_local || strstr(event->text, " nodes=1 ");
}

/* A gradient then takes so long to reach a member.  0 restores the fast links. */
static void set_links(uint64_t gradient_ns)
{
    const uint64_t gradient_bits = 8 * sizeof(float) * SCRIPT_FLOATS_MAX;
    const struct rdt_link_config link = {
        .delay_ns = millisecond / 10,
        .rate_bps = gradient_ns > 0 ? gradient_bits * second / gradient_ns : 0};

    for (uint32_t i = 0; i < world.nodes; i++)
        rdt_link_set(world.machines[i].link, &link);
}

static void after_script(struct machine *machine)
{
    struct script *script = &machine->script;

    if (script->task.kind != GRADWIRE_TASK_COMPUTE || run.story == PROBE_STALLS ||
        run.story == LINK_STARTS_SLOW)
        return;
    const bool is_stalled = script->task.step >= run.first_step && script->task.step < run.end_step;

    run.has_struck |= is_stalled;
    if (run.story != SCRIPT_STALLS)
        set_links(is_stalled ? run.stall_ns : 0);
    else if (is_stalled && machine == &world.machines[0])
        script->ready_ns += run.stall_ns;
}

static void after_turn(struct machine *machine)
{
    if (run.story != PROBE_STALLS || run.has_struck || !machine->worker ||
        machine->script.participant.probe.sent == 0)
        return;
    run.has_struck = true;
    world_strike(machine, MISHAP_OUTAGE, world.now + run.stall_ns);
}

static void set_up(void)
{
    const struct pass_settings pass = {
        .samples = (uint64_t)STEPS * BATCH, .epochs = 4, .batch = BATCH, .micro_batch = 2};

    run = (struct run){.story = (enum story)(world.seed % STORIES)};
    run.first_step = draw(2) ? 1 : 1 + draw(FIRST_STEP_MAX);
    run.end_step = run.first_step + 1 + draw(STALLED_STEPS_MAX);
    run.stall_ns = (100 + draw(500)) * millisecond;
    if (run.story == LINK_STAYS_SLOW)
        run.end_step = UINT64_MAX;
    world.plan = (struct script_plan){.model = {.count = SCRIPT_FLOATS_MAX,
                                                .mode = ELASTIC_AUTO,
                                                .codec = STRATEGY_CODEC_AUTO,
                                                .description = "model: marks"},
                                      .passes = {pass, pass},
                                      .stop_step = STOP_STEP};
    world.nodes = 2 + draw(2);
    world.use_all = draw(2);
    set_links(0);
    if (run.story == LINK_STARTS_SLOW) {
        world.use_all = false;
        set_links(second / 2 + run.stall_ns);
        run.has_struck = true;
        if (draw(2)) { /* too short for rounds */
            world.plan.passes[0].epochs = 1;
            world.plan.passes[0].samples = (uint64_t)(STOP_STEP + 1) * BATCH;
        }
    }
    for (uint32_t i = 0; i < MACHINES; i++)
        if (i < world.nodes || i == HUB)
            world.machines[i].start_ns = second;
}

static void simulate(uint64_t seed, bool verbose)
{
    static const struct world_hooks hooks = {.open_script = open_script,
                                             .on_event = on_event,
                                             .after_script = after_script,
                                             .after_turn = after_turn};

    world_open(seed, &hooks, verbose);
    set_up();
    text_format(world.label, sizeof world.label, " (%s)", names[run.story]);
    world_run();
    require(world.code == EXIT_DONE, "the run has failed");
    require(run.has_struck, "nothing has stalled");
    if (run.story == LINK_STAYS_SLOW)
        require(run.has_rounds, "mode auto has stayed in sync");
    else if (run.story == LINK_STARTS_SLOW)
        require(run.has_avoided_gradients, "mode auto has exchanged a gradient");
    else
        require(!run.has_rounds, "mode auto has left sync");
    world_close();
}

int main(int argc, char **argv)
{
    require(argc == 3, "usage: sim_auto FIRST COUNT");
    const uint64_t first = strtoull(argv[1], NULL, 10), count = strtoull(argv[2], NULL, 10);

    for (uint64_t seed = first; seed < first + count; seed++)
        simulate(seed, count == 1);
    return 0;
}
