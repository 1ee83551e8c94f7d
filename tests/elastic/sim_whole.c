/* SPDX-License-Identifier: MIT */
/*
 * sim_whole FIRST COUNT: members ask for whole batches in the middle of a pass.  A seed draws the
 * mode, the members, the links, who asks and who is killed.  A single seed prints its events.
 */
#include "world.h"

#include <stdlib.h>

enum { PASS_STEPS = 40, BATCH = 8, MICRO_BATCH = 2, SAMPLE_MS = 40 };

static struct story {
    bool do_all_ask; /* otherwise only the first member does, and it is not killed */
    uint64_t fault_step;
    bool has_fault_begun;
    bool was_asked[SCRIPT_PASSES];
} story;

static float costs[SCRIPT_MARKS_MAX];

static void open_script(struct machine *machine, uint64_t instance)
{
    script_open(&machine->script, &world.plan, instance, 0);
    machine->script.sample_ns = SAMPLE_MS * millisecond;
    machine->script.asks_for_whole = story.do_all_ask || machine == world.machines;
    machine->script.participant.seed = instance;
}

static void after_script(struct machine *machine)
{
    const struct script *script = &machine->script;
    const struct progress *progress = &script->trainer.progress;

    if (script->task.kind != GRADWIRE_TASK_COMPUTE || script->task.is_rehearsal)
        return;
    story.was_asked[progress->passes] |= progress->settings.is_whole;
    require(!progress->settings.is_whole || script->task.weight == 1, "a step was divided");
    if (script->task.step >= story.fault_step && !story.has_fault_begun) {
        story.has_fault_begun = true;
        world.fault_ns = world.now + draw(200) * millisecond;
    }
}

static void replace_last_member(void)
{
    struct machine *last = &world.machines[world.nodes - 1];

    world.fault_ns = UINT64_MAX;
    world_strike(last, MISHAP_KILL, 0);
    last->start_ns = world.now + second;
}

static void set_up(uint64_t seed)
{
    const struct pass_settings pass = {.samples = (uint64_t)PASS_STEPS * BATCH,
                                       .epochs = 1,
                                       .batch = BATCH,
                                       .micro_batch = MICRO_BATCH};
    const struct rdt_link_config link = {.delay_ns = draw(3000000), .loss = 0.05, .seed = seed};

    story = (struct story){.do_all_ask = draw(2)};
    world.plan = (struct script_plan){.model = {.count = SCRIPT_MARKS_MAX + 100,
                                                .mode = draw(3) ? ELASTIC_SYNC : ELASTIC_LOCAL,
                                                .codec = CODEC_F32},
                                      .passes = {pass, pass},
                                      .whole_step = 1 + draw(PASS_STEPS / 2)};
    world.plan.lists_tensors = draw(2);
    if (draw(4) == 0) {
        world_draw_costs(costs, SCRIPT_MARKS_MAX);
        world.plan.costs[0] = world.plan.costs[1] = costs;
    }
    story.fault_step = world.plan.whole_step + draw(2) * draw(PASS_STEPS);
    world.nodes = 2 + draw(3);
    world.use_all = !story.do_all_ask || draw(2);
    for (uint32_t i = 0; i < MACHINES; i++) {
        rdt_link_set(world.machines[i].link, &link);
        if (i < world.nodes || i == HUB)
            world.machines[i].start_ns = second + i * millisecond;
    }
}

static void check_result(void)
{
    const struct machine *main = world.machines;

    require(world.code == EXIT_DONE, "the run has failed");
    while (!main->worker || !main->script.participant.is_main)
        main++;
    const bool is_sync = world.plan.model.mode == ELASTIC_SYNC;
    const bool is_exact = is_sync && story.do_all_ask && !world.plan.costs[0];

    require(story.was_asked[0], "the batches were never whole");
    require(script_has_used_every_sample(&main->script), "a sample was lost, or used twice");
    require(!is_sync || world_counts_like_one_process(&main->script), "a dropped step has counted");
    require(!is_exact || world_equals_one_process(&main->script),
            "the weights differ from those of one process");
    for (const struct machine *at = world.machines; at < world.machines + HUB; at++)
        require(!at->worker || !at->script.participant.is_released ||
                    at->script.participant.seed == main->script.participant.seed,
                "the members have different seeds");
}

int main(int argc, char **argv)
{
    static const struct world_hooks hooks = {
        .open_script = open_script, .strike = replace_last_member, .after_script = after_script};

    require(argc == 3, "usage: sim_whole FIRST COUNT");
    const uint64_t first = strtoull(argv[1], NULL, 10), count = strtoull(argv[2], NULL, 10);

    for (uint64_t seed = first; seed < first + count; seed++) {
        world_open(seed, &hooks, count == 1);
        set_up(seed);
        world_run();
        check_result();
        world_close();
    }
    return 0;
}
