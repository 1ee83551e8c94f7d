/* SPDX-License-Identifier: MIT */
/* sim_remote FIRST COUNT: a host and a machine behind a link of a known rate.  A seed takes one of
 * the stories below, and draws the link's delay.  A single seed prints its events. */
#include "world.h"

#include <cluster/util/text.h>

#include <stdio.h>
#include <stdlib.h>

enum { HOST, REMOTE };
enum { STEPS = 12, BATCH = 4, SLOW_BPS = 300000, TUNNEL_BPS = 1000000, FAST_BPS = 100000000 };

static const struct story {
    const char *name;
    uint64_t bits_per_second;
    bool is_relayed;
    bool is_late; /* the remote member arrives during the run, and needs a snapshot */
    bool is_idle; /* the remote member is too slow for a share */
    bool is_home; /* likewise of the remote member */
    bool releases_idle, host_fails_to_save;
    bool ends_without_it;
} stories[] = {{"a direct link", TUNNEL_BPS, .is_relayed = false},
               {"a tunnel", TUNNEL_BPS, .is_relayed = true},
               {"a newcomer", TUNNEL_BPS, .is_late = true},
               {"a newcomer behind a tunnel", TUNNEL_BPS, .is_relayed = true, .is_late = true},
               {"idle on a fast link", FAST_BPS, .is_idle = true},
               {"idle on a slow link", SLOW_BPS, .is_idle = true, .ends_without_it = true},
               {"idle behind a tunnel", SLOW_BPS, .is_relayed = true, .is_idle = true,
                .ends_without_it = true},
               {"idle and released", FAST_BPS, .is_idle = true, .releases_idle = true,
                .ends_without_it = true},
               {"idle at home", SLOW_BPS, .is_idle = true, .is_home = true, .releases_idle = true},
               {"idle, but needed to save", SLOW_BPS, .is_idle = true, .releases_idle = true,
                .host_fails_to_save = true}};

static const struct story *story;
static uint64_t finished_ns; /* of the host's script */

static void open_script(struct machine *machine, uint64_t instance)
{
    const bool is_remote = machine == &world.machines[REMOTE];
    struct script *script = &machine->script;

    script_open(script, &world.plan, instance, 0);
    script->sample_ns = is_remote && story->is_idle ? 4 * second : second / 2;
    script->can_save = true;
    script->fails_to_save = !is_remote && story->host_fails_to_save;
    script->participant.is_home = is_remote == story->is_home;
    world.job->ending.releases_idle = story->releases_idle;
}

/* Over the link's true rate. */
static double measured_ratio(const struct machine *machine)
{
    return 8 * (double)machine->script.participant.rate.bytes_per_s /
           (double)story->bits_per_second;
}

static void after_turn(struct machine *machine)
{
    const bool is_host = machine == &world.machines[HOST];

    require(measured_ratio(machine) < 1.3, "a member has overrated its link");
    if (is_host && finished_ns == 0 && machine->script.trainer.goal == GOAL_FINISH)
        finished_ns = world.now;
}

/* As under a ticket, nothing limits the path between the host's member and the coordinator. */
static void set_up(void)
{
    const struct pass_settings pass = {
        .samples = (uint64_t)STEPS * BATCH, .epochs = 1, .batch = BATCH, .micro_batch = 1};
    const struct rdt_link_config link = {.rate_bps = story->bits_per_second,
                                         .delay_ns = (1 + draw(20)) * millisecond};

    world.plan = (struct script_plan){.model = {.count = SCRIPT_FLOATS_MAX,
                                                .mode = ELASTIC_AUTO,
                                                .codec = CODEC_F32,
                                                .description = "model: marks"},
                                      .passes = {pass, pass}};
    world.nodes = story->is_late ? 1 : 2;
    world.use_all = !story->is_idle;
    rdt_link_set(world.machines[REMOTE].link, &link);
    world_set_uplink(&world.machines[REMOTE], &link);
    world.machines[HUB].start_ns = second;
    for (uint32_t i = HOST; i <= REMOTE; i++) {
        world.machines[i].start_ns = (i == REMOTE && story->is_late ? 10 : 2) * second;
        world.machines[i].is_behind_nat = story->is_relayed;
    }
}

static void simulate(uint64_t seed, bool verbose)
{
    static const struct world_hooks hooks = {.open_script = open_script, .after_turn = after_turn};

    story = &stories[seed % (sizeof stories / sizeof *stories)];
    finished_ns = 0;
    world_open(seed, &hooks, verbose);
    text_format(world.label, sizeof world.label, " (%s)", story->name);
    set_up();
    world_run();
    for (uint32_t i = story->is_late ? REMOTE : HOST; i <= REMOTE && !story->is_idle; i++) {
        const double ratio = measured_ratio(&world.machines[i]);

        if (verbose)
            fprintf(stderr, "m%u has measured %.2f of the rate\n", i, ratio);
        require(ratio > 0.6, "a member has underrated its link");
    }
    require(world.code == EXIT_DONE && world.results_saved == 1, "the result was not saved once");
    if (story->ends_without_it)
        require(world.end_ns < finished_ns + second / 2, "the run has waited for an idle member");
    require(script_has_finished(&world.machines[REMOTE].script) != story->ends_without_it,
            "the wrong members have the result");
    world_close();
}

int main(int argc, char **argv)
{
    require(argc == 3, "usage: sim_remote FIRST COUNT");
    const uint64_t first = strtoull(argv[1], NULL, 10), count = strtoull(argv[2], NULL, 10);

    for (uint64_t seed = first; seed < first + count; seed++)
        simulate(seed, count == 1);
    return 0;
}
