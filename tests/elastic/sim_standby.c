/* SPDX-License-Identifier: MIT */
/*
 * sim_standby FIRST COUNT: a member that is not the main one waits on standby in a loop, and must
 * leave that loop with the state that the others had at its end.  A seed takes one of the stories
 * below, and draws the mode, the members and the links.  A single seed prints its events.
 */
#include "world.h"

#include <stdlib.h>

enum { WAITER, HOME, OTHER, LATECOMER };
enum { PASS_STEPS = 160, BATCH = 6, SAMPLE_MS = 40, SLOW_SAMPLE_MS = 1500 };

static struct story {
    bool uses_barrier;
    uint64_t steps, fault_step;
    void (*strike)(void);
} story;

static struct machine *const waiter = &world.machines[WAITER];

static void open_script(struct machine *machine, uint64_t instance)
{
    struct script *script = &machine->script;

    script_open(script, &world.plan, instance, 0);
    script->sample_ns = machine->sample_ns;
    script->uses_barrier = story.uses_barrier;
    script->can_save = world.plan.blank.loops == 0;
    script->participant.is_home = machine == &world.machines[HOME];
    script->participant.ends_passes = true;
    script->participant.refresh_ns = 60 * second;
}

static void after_script(struct machine *machine)
{
    const uint64_t steps = progress_steps(&machine->script.trainer.progress, 0);

    if (story.steps < story.fault_step && steps >= story.fault_step)
        world.fault_ns = world.now;
    story.steps = steps > story.steps ? steps : story.steps;
}

static void strike(void)
{
    world.fault_ns = UINT64_MAX;
    story.strike();
}

static void begin(uint64_t seed, bool verbose)
{
    static const struct world_hooks hooks = {
        .open_script = open_script, .strike = strike, .after_script = after_script};
    const struct pass_settings pass = {
        .samples = (uint64_t)PASS_STEPS * BATCH, .epochs = 1, .batch = BATCH, .micro_batch = 1};

    world_open(seed, &hooks, verbose);
    story = (struct story){.uses_barrier = draw(2)};
    world.plan = (struct script_plan){.model = {.count = SCRIPT_MARKS_MAX + 100,
                                                .mode = (enum elastic_mode)draw(ELASTIC_MODES),
                                                .codec = CODEC_F32},
                                      .passes = {pass, pass}};
    world.plan.lists_tensors = draw(2);
    world.nodes = 2 + draw(2);
    struct rdt_link_config link = {.delay_ns = draw(3000000), .seed = seed};

    link.loss = 0.01 * draw(2);
    for (uint32_t i = 0; i < MACHINES; i++) {
        struct machine *machine = &world.machines[i];

        rdt_link_set(machine->link, &link);
        machine->sample_ns = (i == WAITER ? SLOW_SAMPLE_MS : SAMPLE_MS) * millisecond;
        if (i < world.nodes || i == HUB)
            machine->start_ns = second + (HUB - i) * millisecond;
    }
}

static void plan_fault(void (*fault)(void), uint64_t step)
{
    story.strike = fault;
    story.fault_step = step;
}

static void complete(void)
{
    const struct script *script = &waiter->script;

    world_run();
    require(world.code == EXIT_DONE, "the run has failed");
    require(script->ends_seen > 0, "the member has not left its loop");
    require(script->ends_missed == 0, "the member has left a loop with a later state");
}

static void complete_like_home(void)
{
    complete();
    require(waiter->script.end_hashes[0] == world.machines[HOME].script.end_hashes[0],
            "the first loop has ended with different weights");
}

/* ---------- the stories ---------- */

static void hang_waiter(void)
{
    world_strike(waiter, MISHAP_HANG, world.now + 25 * second);
}

static void hangs_over_the_end_of_a_loop(void)
{
    waiter->sample_ns = SAMPLE_MS * millisecond;
    world.plan.model.mode = ELASTIC_SYNC;
    plan_fault(hang_waiter, PASS_STEPS - 5 - draw(20));
    complete_like_home();
}

static void cut_off_waiter(void)
{
    world_strike(waiter, MISHAP_OUTAGE, world.now + 20 * second);
}

static void is_cut_off_over_the_end_of_a_loop(void)
{
    waiter->sample_ns = SAMPLE_MS * millisecond;
    world.plan.model.mode = ELASTIC_SYNC;
    plan_fault(cut_off_waiter, PASS_STEPS - 5 - draw(20));
    complete_like_home();
}

static void start_latecomer(void)
{
    world.machines[LATECOMER].start_ns = world.now;
}

static void could_get_a_donor_that_joined_later(void)
{
    plan_fault(start_latecomer, PASS_STEPS + 1);
    complete_like_home();
}

static void drain_the_others(void)
{
    for (uint32_t i = HOME; i < world.nodes; i++)
        world_strike(&world.machines[i], MISHAP_DRAIN, 0);
}

static void takes_over(void)
{
    plan_fault(drain_the_others, 2 * PASS_STEPS - 20);
    complete_like_home();
}

/* Each time that it is measured again, it moves on to a later loop. */
static void waits_in_short_loops(void)
{
    static const float zeros[2 * (SCRIPT_MARKS_MAX + 100)];

    story.uses_barrier = false;
    world.plan.passes[0].samples = (uint64_t)(3 + draw(20)) * BATCH;
    world.plan.blank = (struct script_blank){
        .loops = 60, .state = zeros, .state_floats = sizeof zeros / sizeof *zeros};
    complete();
}

/* It follows the group with a lag, or is overtaken. */
static void waits_behind_a_slow_link(void)
{
    const struct rdt_link_config link = {.delay_ns = (1 + draw(100)) * millisecond,
                                         .rate_bps = 200000 + draw(1000000),
                                         .seed = world.seed};

    rdt_link_set(waiter->link, &link);
    waiter->sample_ns = SAMPLE_MS * millisecond;
    world.plan.model.mode = ELASTIC_SYNC;
    waits_in_short_loops();
}

int main(int argc, char **argv)
{
    static void (*const stories[])(void) = {complete_like_home,
                                            hangs_over_the_end_of_a_loop,
                                            is_cut_off_over_the_end_of_a_loop,
                                            could_get_a_donor_that_joined_later,
                                            takes_over,
                                            waits_in_short_loops,
                                            waits_behind_a_slow_link};

    require(argc == 3, "usage: sim_standby FIRST COUNT");
    const uint64_t first = strtoull(argv[1], NULL, 10), count = strtoull(argv[2], NULL, 10);

    for (uint64_t seed = first; seed < first + count; seed++) {
        begin(seed, count == 1);
        stories[seed % (sizeof stories / sizeof *stories)]();
        world_close();
    }
    return 0;
}
