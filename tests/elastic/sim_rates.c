/* SPDX-License-Identifier: MIT */
/* sim_rates FIRST COUNT: the rate that a member reports, against that of the simulated link, which
 * slows down and recovers.  A seed takes one of the stories below.  A single seed prints its
 * events. */
#include "world.h"

#include <cluster/util/text.h>

#include <stdio.h>
#include <stdlib.h>

enum { BATCH = 12, STEPS = 90, SAMPLE_MS = 100, PHASES = 3, PHASE_EXCHANGES = 7 };

static const uint64_t bits_per_s[PHASES] = {20000000, 2000000, 20000000};

static const struct story {
    const char *name;
    enum elastic_mode mode;
    enum codec_kind codec;
    uint32_t members;
} stories[] = {{"floats", ELASTIC_SYNC, CODEC_F32, 2},
               {"six bits", ELASTIC_AUTO, CODEC_ROT6, 2},
               {"four bits", ELASTIC_AUTO, CODEC_ROT4, 3},
               {"rounds", ELASTIC_LOCAL, CODEC_INT8, 2},
               {"rounds with four bits", ELASTIC_LOCAL, CODEC_INT4, 3}};

static const struct story *story;
static uint32_t phase;

static void set_links(void)
{
    const struct rdt_link_config link = {.delay_ns = millisecond, .rate_bps = bits_per_s[phase]};

    for (uint32_t i = 0; i < story->members; i++)
        rdt_link_set(world.machines[i].link, &link);
}

static void open_script(struct machine *machine, uint64_t instance)
{
    script_open(&machine->script, &world.plan, instance, 0);
    machine->script.sample_ns = SAMPLE_MS * millisecond;
}

static void after_script(struct machine *machine)
{
    const struct elastic_report *report = &machine->script.participant.reported;

    if (machine != world.machines || phase == PHASES ||
        report->history.position <= (phase + UINT64_C(1)) * PHASE_EXCHANGES)
        return;
    const double ratio = 8 * (double)report->times.rate_bps / (double)bits_per_s[phase];

    if (world.verbose)
        fprintf(stderr, "reported%s: %.2f of the rate\n", world.label, ratio);
    require(ratio > 0.6 && ratio < 1.4, "the reported rate is wrong");
    if (++phase < PHASES)
        set_links();
}

static void simulate(uint64_t seed, bool verbose)
{
    static const struct world_hooks hooks = {.open_script = open_script,
                                             .after_script = after_script};
    const struct pass_settings pass = {
        .samples = BATCH, .epochs = 1, .batch = BATCH, .micro_batch = 2};

    story = &stories[seed % (sizeof stories / sizeof *stories)];
    phase = 0;
    world_open(seed, &hooks, verbose);
    text_format(world.label, sizeof world.label, " (%s)", story->name);
    world.plan = (struct script_plan){.model = {.mode = story->mode, .codec = story->codec},
                                      .passes = {pass, pass},
                                      .lists_tensors = true};
    world.plan.passes[0].samples *= story->mode == ELASTIC_LOCAL ? STEPS : STEPS / 3;
    script_plan_state_parameters(&world.plan);
    world.nodes = story->members;
    world.use_all = true;
    set_links();
    world.machines[HUB].start_ns = second;
    for (uint32_t i = 0; i < story->members; i++)
        world.machines[i].start_ns = second;
    world_run();
    require(world.code == EXIT_DONE && phase == PHASES, "the run has ended early");
    world_close();
}

int main(int argc, char **argv)
{
    require(argc == 3, "usage: sim_rates FIRST COUNT");
    const uint64_t first = strtoull(argv[1], NULL, 10), count = strtoull(argv[2], NULL, 10);

    for (uint64_t seed = first; seed < first + count; seed++)
        simulate(seed, count == 1);
    return 0;
}
