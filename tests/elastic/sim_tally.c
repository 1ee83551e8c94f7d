/* SPDX-License-Identifier: MIT */
/* sim_tally FIRST COUNT: the summary of a run, against the scripts' own counts and against a second
 * run in which the home member really is alone.  A single seed prints its events. */
#include "world.h"

#include <cluster/util/text.h>

#include <math.h>
#include <stdio.h>
#include <stdlib.h>

enum { STEPS = 40, SHORT_STEPS = 12, BATCH = 8, EVENT_STEP = 20 };

static const uint64_t sample_ns = 250000000;

enum trait {
    UNEVEN = 1,
    STATES_PREFIX = 2, /* the coordinator is given the fixed cost */
    SHORT = 4,
    NO_COSTS = 8,
    WHOLE_BATCH = 16, /* is one micro-batch */
    ONE_CPU = 32,     /* for both members */
    SLOW_HOME = 64
};

static const struct story {
    const char *name, *expected;
    enum { NOTHING, ARRIVAL, KILL, LEAVING, RESTART, LATE_START, EVALUATION, ROUNDS } event;
    uint32_t slowness;       /* of the second member */
    uint32_t prefix_samples; /* the fixed cost of a share */
    unsigned traits;
    enum tally_doubt doubt;
} stories[] = {
    {"equal members", "m1 computed 164 of 328 samples (50%) in 41 s", NOTHING, 1, 0, NO_COSTS,
     DOUBT_NONE},
    {"a shared prefix", "saved about", NOTHING, 1, 8, STATES_PREFIX, DOUBT_NONE},
    {"uneven samples", "saved about", NOTHING, 3, 0, UNEVEN, DOUBT_NONE},
    {"a newcomer", "it joined at step 2", ARRIVAL, 1, 0, 0, DOUBT_NONE},
    {"a killed member", "it was lost at step", KILL, 1, 0, 0, DOUBT_NONE},
    {"a member that leaves", "it left at step", LEAVING, 1, 0, 0, DOUBT_NONE},
    {"a useless member", "m1 stood by: it needs", ARRIVAL, 12, 0, 0, DOUBT_NONE},
    {"no saving", "saved little or no time", ARRIVAL, 12, 0, UNEVEN, DOUBT_NONE},
    {"a restart", "resumed at step", RESTART, 1, 0, 0, DOUBT_NONE},
    {"a late start", "lost about", LATE_START, 1, 0, 0, DOUBT_NONE},
    {"an evaluation", "saved about", EVALUATION, 1, 0, 0, DOUBT_NONE},
    {"rounds", "saved about", ROUNDS, 1, 2, 0, DOUBT_NONE},
    {"a hidden fixed cost", "saved about", NOTHING, 1, 8, 0, DOUBT_NONE},
    {"only a fixed cost", "saved little or no time", NOTHING, 1, 100, 0, DOUBT_NONE},
    {"a short run", "a saving is not certain", NOTHING, 1, 100, SHORT, DOUBT_FIXED_COST},
    {"full micro-batches", "saved about", NOTHING, 1, 2, SHORT | NO_COSTS, DOUBT_NONE},
    {"small local steps", "the loss may differ", ROUNDS, 1, 8, NO_COSTS | WHOLE_BATCH, DOUBT_NONE},
    {"one CPU", "not certain (members shared", NOTHING, 1, 0, ONE_CPU, DOUBT_SHARED_MACHINE},
    {"an idle baseline", "computed too little", NOTHING, 1, 0, SLOW_HOME | SHORT,
     DOUBT_LITTLE_WORK}};

static const struct story *story;
static float costs[SCRIPT_MARKS_MAX];

static struct observed {
    bool is_alone, has_struck, has_expected;
    uint32_t lines, notes;
    struct tally tally;
} observed;

/* The second pass has one step. */
static uint64_t all_samples(void)
{
    return (uint64_t)((story->traits & SHORT ? SHORT_STEPS : STEPS) + 1) * BATCH;
}

static void open_script(struct machine *machine, uint64_t instance)
{
    struct script *script = &machine->script;
    const bool is_home = machine == world.machines;

    script_open(script, &world.plan, instance, 0);
    script->participant.is_home = is_home;
    script->sample_ns = sample_ns * (is_home ? 1 : story->slowness);
    if ((story->traits & ONE_CPU) && !observed.is_alone)
        script->sample_ns *= 2;
    if ((story->traits & SLOW_HOME) && is_home)
        script->sample_ns *= 20;
    script->fixed_ns = story->prefix_samples * script->sample_ns;
    script->evaluation_ns = story->event == EVALUATION ? 20 * second : 0;
}

static void on_event(const struct event *event)
{
    if (event->kind != EVENT_SUMMARY)
        return;
    observed.lines++;
    observed.has_expected |= strstr(event->text, story->expected) != NULL;
    observed.tally = world.job->tally;
}

static void on_message(const struct message *head)
{
    observed.notes += head->kind == MSG_GROUP_NOTE;
}

/* The simulated network routes by port, so the members can be given one address. */
static void move_to_one_machine(struct machine *machine)
{
    if (!(story->traits & ONE_CPU) || machine != &world.machines[HUB] || !world.job ||
        !observed.has_struck)
        return;
    for (const struct group_member *at = NULL; (at = table_next(&world.job->table, at));)
        at->member->peer = rdt_addr_v4(10, 0, 0, 1, at->member->peer.port);
}

static void after_script(struct machine *machine)
{
    if (machine->script.task.step != EVENT_STEP || observed.has_struck || observed.is_alone)
        return;
    observed.has_struck = true;
    world.fault_ns = world.now + 2 * sample_ns;
}

static void strike(void)
{
    world.fault_ns = UINT64_MAX;
    if (story->event == ARRIVAL || story->event == RESTART)
        world.machines[story->event == ARRIVAL ? 1 : HUB].start_ns = world.now + millisecond;
    if (story->event == KILL || story->event == LEAVING)
        world_strike(&world.machines[1], story->event == KILL ? MISHAP_KILL : MISHAP_SIGNAL, 0);
}

/* Returns how long the run took, and leaves the world open. */
static double run(uint64_t seed, bool is_alone, bool verbose)
{
    static const struct world_hooks hooks = {.open_script = open_script,
                                             .strike = strike,
                                             .on_event = on_event,
                                             .on_message = on_message,
                                             .after_script = after_script,
                                             .after_turn = move_to_one_machine};
    const struct pass_settings pass = {.samples = BATCH,
                                       .epochs = 1,
                                       .batch = BATCH,
                                       .micro_batch = story->traits & WHOLE_BATCH ? BATCH : 1};

    observed = (struct observed){.is_alone = is_alone};
    world_open(seed, &hooks, verbose);
    text_format(world.label, sizeof world.label, " (%s)", story->name);
    for (size_t i = 0; i < SCRIPT_MARKS_MAX; i++)
        costs[i] = 1;
    if (story->traits & UNEVEN)
        world_draw_costs(costs, SCRIPT_MARKS_MAX);
    world.plan = (struct script_plan){
        .model = {.count = SCRIPT_FLOATS_MAX,
                  .mode = story->event == ROUNDS ? ELASTIC_LOCAL : ELASTIC_SYNC,
                  .codec = STRATEGY_CODEC_AUTO},
        .passes = {pass, pass},
        .costs = {costs, costs}};
    world.plan.passes[0].samples = all_samples() - BATCH;
    if (story->traits & NO_COSTS)
        world.plan.costs[0] = world.plan.costs[1] = NULL;
    if (story->traits & STATES_PREFIX)
        world.directory.finetune.prefix_samples = story->prefix_samples;
    world.nodes = is_alone || story->event == ARRIVAL ? 1 : 2;
    world.limit_ns = 2000 * second;
    world.machines[HUB].start_ns = world.machines[0].start_ns = second;
    if (world.nodes == 2)
        world.machines[1].start_ns = story->event == LATE_START ? 60 * second : second;
    world_run();
    return (double)(world.end_ns - second);
}

static void check_samples(void)
{
    const struct tally *tally = &observed.tally;
    const uint64_t counted = tally->entries[0].work.samples + tally->entries[1].work.samples;
    const uint64_t own = tally->entries[tally->baseline].work.samples;

    require(tally->count == 2 && tally->entries[tally->baseline].is_home, "a member is missing");
    require(tally->samples == all_samples() - tally->first_step * BATCH, "the total is wrong");
    require(counted == tally->samples, "the parts do not add up");
    require(story->event != NOTHING || own + BATCH >= world.machines[0].script.computed,
            "the home member's part is wrong");
}

static void check_estimate(double alone_ns)
{
    const struct tally_alone *alone = &observed.tally.alone;

    require(alone->doubt == story->doubt, "the doubt is wrong");
    if (story->doubt == DOUBT_NONE)
        require(fabs(alone->likely_ns / alone_ns - 1) < 0.05, "the time alone is wrong");
    else
        require(isnan(alone->likely_ns), "it gives a figure that it cannot know");
    if (story->doubt != DOUBT_LITTLE_WORK)
        require(alone->least_ns < 1.05 * alone_ns && alone_ns < 1.05 * alone->most_ns,
                "the time alone is outside the range");
}

static void simulate(uint64_t seed, bool verbose)
{
    const struct tally *tally = &observed.tally;

    story = &stories[seed % (sizeof stories / sizeof *stories)];
    const double whole_alone_ns = run(seed, true, false);

    require(observed.lines + observed.notes == 0, "a single member got a summary");
    world_close();
    const double taken_ns = run(seed, false, verbose);
    const double alone_ns = whole_alone_ns * (double)tally->samples / (double)all_samples();

    if (verbose)
        fprintf(stderr, "%s: %.1f s, and %.1f s alone\n", story->name, taken_ns / 1e9,
                alone_ns / 1e9);
    require(observed.has_expected, story->expected);
    require(observed.notes > 0 || story->event == KILL, "the second member was sent no summary");
    check_samples();
    check_estimate(alone_ns);
    require(story->event == RESTART || fabs(tally->taken_ns / taken_ns - 1) < 0.05,
            "the time taken is wrong");
    world_close();
}

int main(int argc, char **argv)
{
    require(argc == 3, "usage: sim_tally FIRST COUNT");
    const uint64_t first = strtoull(argv[1], NULL, 10), count = strtoull(argv[2], NULL, 10);

    for (uint64_t seed = first; seed < first + count; seed++)
        simulate(seed, count == 1);
    return 0;
}
