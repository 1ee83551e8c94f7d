/* SPDX-License-Identifier: MIT */
/* sim_costs FIRST COUNT: how fast an elastic group is when its samples have costs.  A seed takes
 * one of the stories below, and draws the costs and the noise.  A single seed prints its events. */
#include "world.h"

#include <cluster/util/text.h>

#include <math.h>
#include <stdio.h>
#include <stdlib.h>

enum {
    STEPS = 40,
    SETTLED_STEP = 6,
    MEASURED_STEP = 10,
    EVENT_STEP = 20,
    ARRIVAL_STEP = 1,
    NOISE_PERCENT = 4
};

/* Times are in those of a mean sample on the first member. */
static const struct story {
    const char *name;
    uint32_t batch, members;
    double slowness, fixed; /* of the last member */
    double speed_up_min;    /* over the first member alone, from SETTLED_STEP on */
    enum { NOTHING, ARRIVAL, LONG_SAMPLE, HANG } event;
    uint32_t one_way_ms;
} stories[] = {{"two members", 8, 2, 1, 0, 1.9, NOTHING, 10},
               {"four members", 32, 4, 1, 0, 3.8, NOTHING, 10},
               {"a slow member", 32, 2, 3, 0, 1.28, NOTHING, 10},
               /* The best shares are 28 and 4. */
               {"a large fixed cost", 32, 2, 1, 24, 1.08, NOTHING, 10},
               {"a newcomer", 8, 2, 1, 0, 1.9, ARRIVAL, 10},
               {"more members than samples", 2, 4, 1, 0, 1.3, NOTHING, 10},
               {"a long sample", 8, 2, 1, 0, 1.3, LONG_SAMPLE, 10},
               {"a hung member", 8, 2, 1, 0, 1.3, HANG, 10},
               {"four distant members", 32, 4, 1, 0, 3.7, NOTHING, 400},
               {"a long sample far away", 8, 2, 1, 0, 1.3, LONG_SAMPLE, 400},
               /* Its probe lasts longer than its donor would wait for a request. */
               {"a distant newcomer", 8, 2, 1, 0, 1.9, ARRIVAL, 50}};

static const uint64_t sample_ns = 1875000000;

static const struct story *story;
static float costs[SCRIPT_MARKS_MAX];

static struct observed {
    uint64_t began_ns[STEPS + 1]; /* the last is of the second pass */
    uint64_t first_step;          /* in which the last member had a share */
    uint32_t misses;
    bool has_struck;
} observed;

static struct machine *last_member(void)
{
    return &world.machines[story->members - 1];
}

static void open_script(struct machine *machine, uint64_t instance)
{
    const bool is_last = machine == last_member();

    script_open(&machine->script, &world.plan, instance, 0);
    machine->script.sample_ns = (uint64_t)((is_last ? story->slowness : 1) * (double)sample_ns);
    machine->script.fixed_ns = (uint64_t)((is_last ? story->fixed : 0) * (double)sample_ns);
}

static void on_event(const struct event *event)
{
    require(!strstr(event->text, "reason=silent"), event->text);
    observed.misses += event->kind == EVENT_STANDBY && strstr(event->text, "held up");
}

/* The shares of equal members in a large batch hardly vary by themselves. */
static void check_fixed_cost(const struct script *script)
{
    const struct elastic_times *times = &script->trainer.times;
    const double error_ns = fabs((double)times->leaf_ns - (double)script->fixed_ns);

    require(times->is_leaf_measured, "the fixed cost was not measured");
    require(error_ns < 0.15 * elastic_cost_ns(times, times->task_cost), "the fixed cost is wrong");
}

static void after_script(struct machine *machine)
{
    struct script *script = &machine->script;
    const uint64_t step = script->task.step;

    if (script->task.kind != GRADWIRE_TASK_COMPUTE)
        return;
    const uint64_t noise_ns = (script->ready_ns - world.now) * NOISE_PERCENT / 100;

    script->ready_ns += noise_ns * draw(101) / 100 - noise_ns / 2;
    if (script->task.is_rehearsal)
        return;
    if (step == MEASURED_STEP && story->batch >= 8 * story->members && story->slowness == 1 &&
        story->fixed == 0)
        check_fixed_cost(script);
    if (observed.began_ns[step] == 0)
        observed.began_ns[step] = world.now;
    if (machine == last_member() && step < observed.first_step)
        observed.first_step = step;
    if (story->event == ARRIVAL && step == ARRIVAL_STEP)
        last_member()->start_ns = world.now + draw(4000) * millisecond;
    if (story->event == HANG && machine == last_member() && step == EVENT_STEP &&
        !observed.has_struck) {
        observed.has_struck = true;
        world_strike(last_member(), MISHAP_HANG, world.now + 100 * second);
    }
}

static void set_up(void)
{
    const struct pass_settings pass = {
        .samples = story->batch, .epochs = 1, .batch = story->batch, .micro_batch = 1};

    world_draw_costs(costs, SCRIPT_MARKS_MAX);
    if (story->event == LONG_SAMPLE)
        costs[(size_t)EVENT_STEP * story->batch] = 100;
    world.plan = (struct script_plan){.model = {.count = SCRIPT_FLOATS_MAX,
                                                .mode = ELASTIC_SYNC,
                                                .codec = STRATEGY_CODEC_AUTO,
                                                .description = "model: marks"},
                                      .passes = {pass, pass},
                                      .costs = {costs, costs},
                                      .lists_tensors = true};
    world.plan.passes[0].samples *= STEPS;
    if (story->members <= story->batch && draw(2)) /* otherwise local steps would use them all */
        world.plan.model.mode = ELASTIC_AUTO;
    world.nodes = story->members - (story->event == ARRIVAL);
    world.limit_ns = 2 * sample_ns * story->batch * STEPS;
    for (uint32_t i = 0; i < MACHINES; i++) {
        /* Without jitter the round trip never changes, which must not look like silence. */
        const struct rdt_link_config link = {.delay_ns = story->one_way_ms * millisecond};

        rdt_link_set(world.machines[i].link, &link);
        if (i < world.nodes || i == HUB)
            world.machines[i].start_ns = second;
    }
}

static double speed_up(uint32_t first_step, uint32_t end_step)
{
    double alone_ns = 0;

    for (uint32_t i = first_step * story->batch; i < end_step * story->batch; i++)
        alone_ns += (double)costs[i] * (double)sample_ns;
    return alone_ns / (double)(observed.began_ns[end_step] - observed.began_ns[first_step]);
}

/* It follows the step after the one in which it arrives, and works in the next. */
static void check_newcomer(void)
{
    const uint32_t first_step = ARRIVAL_STEP + 2;

    require(observed.first_step == first_step, "the newcomer got its share late");
    require(speed_up(ARRIVAL_STEP, first_step) > 0.96, "the group waited for the newcomer");
    require(speed_up(first_step, SETTLED_STEP) > 1.75, "the newcomer's first shares were unfair");
}

static void simulate(uint64_t seed, bool verbose)
{
    static const struct world_hooks hooks = {
        .open_script = open_script, .on_event = on_event, .after_script = after_script};

    story = &stories[seed % (sizeof stories / sizeof *stories)];
    observed = (struct observed){.first_step = UINT64_MAX};
    world_open(seed, &hooks, verbose);
    text_format(world.label, sizeof world.label, " (%s)", story->name);
    set_up();
    world_run();
    if (verbose)
        fprintf(stderr, "%s: a speed-up of %.3f\n", story->name, speed_up(SETTLED_STEP, STEPS));
    require(world_counts_like_one_process(&world.machines[0].script),
            "a sample did not count once");
    require(observed.misses == (story->event == HANG), "a deadline was wrong");
    require(speed_up(SETTLED_STEP, STEPS) >= story->speed_up_min, "the group was too slow");
    if (story->event == ARRIVAL)
        check_newcomer();
    world_close();
}

int main(int argc, char **argv)
{
    require(argc == 3, "usage: sim_costs FIRST COUNT");
    const uint64_t first = strtoull(argv[1], NULL, 10), count = strtoull(argv[2], NULL, 10);

    for (uint64_t seed = first; seed < first + count; seed++)
        simulate(seed, count == 1);
    return 0;
}
