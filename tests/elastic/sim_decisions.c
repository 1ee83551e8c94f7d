/* SPDX-License-Identifier: MIT */
/* sim_decisions FIRST COUNT: every decision of a run with random settings and mishaps, written as
 * JSON and read back, must replay to the identical result.  A single seed prints its log. */
#include "world.h"

#include <coordinator/store/decision_json.h>

#include <stdio.h>
#include <stdlib.h>

enum { BATCH = 12, STEPS = 60, MISHAPS_MAX = 3 };

static float costs[SCRIPT_MARKS_MAX];
static uint32_t mishaps;
static uint64_t announced_views, logged_views, trials, reviews;

static void open_script(struct machine *machine, uint64_t instance)
{
    script_open(&machine->script, &world.plan, instance, 0);
    machine->script.sample_ns = machine->sample_ns;
    machine->script.participant.is_home = machine == world.machines && world.seed % 2 == 0;
    machine->script.participant.refresh_ns = 20 * second;
}

static void on_event(const struct event *event)
{
    announced_views += event->kind == EVENT_PLAN;
}

static void on_record(const struct record *record)
{
    struct logged_decision read;
    char why[DECISION_WHY_MAX];

    if (record->kind != RECORD_DECISION)
        return;
    char *line = decision_json_format(record->decision);

    if (world.verbose)
        fputs(line, stdout);
    require(decision_json_parse(line, strlen(line), &read, why), why);
    plan_choose(&read.policy, &read.input, &read.decision);
    decision_log_trim(&read);
    char *replayed = decision_json_format(&read);

    require(strcmp(line, replayed) == 0, "the replay differs from the decision");
    logged_views += read.is_installed;
    trials += !read.is_installed && read.input.is_trial;
    reviews += !read.is_installed && !read.input.is_trial;
    free(replayed);
    free(line);
}

/* The first member is spared, so that the run can always finish. */
static void strike(void)
{
    struct machine *machine = &world.machines[1 + draw(world.nodes)];

    world.fault_ns = ++mishaps < MISHAPS_MAX ? world.now + (1 + draw(3)) * second : UINT64_MAX;
    if (world.is_over || world.job->life.step == 0 || world.job->life.step > STEPS)
        return;
    if (!machine->worker)
        machine->start_ns = world.now + millisecond;
    else
        world_strike(machine, (enum mishap)draw(MISHAPS), world.now + 4 * second);
}

static void set_up(void)
{
    const struct pass_settings pass = {
        .samples = (uint64_t)STEPS * BATCH, .epochs = 1, .batch = BATCH, .micro_batch = 2};
    const enum elastic_mode mode = draw(2) ? ELASTIC_AUTO : (enum elastic_mode)draw(ELASTIC_MODES);

    world.plan = (struct script_plan){
        .model = {.count = SCRIPT_FLOATS_MAX, .mode = mode, .codec = STRATEGY_CODEC_AUTO},
        .passes = {pass, pass}};
    world.plan.passes[1].batch = BATCH * (1 + draw(2));
    world.plan.model.optimizer = (enum elastic_optimizer)draw(ELASTIC_OPTIMIZERS);
    if (draw(2))
        script_plan_state_parameters(&world.plan);
    if (draw(3) == 0) {
        world_draw_costs(costs, SCRIPT_MARKS_MAX);
        world.plan.costs[0] = world.plan.costs[1] = costs;
    }
    world.nodes = 1 + draw(4);
    world.use_all = draw(4) == 0;
    for (uint32_t i = 0; i <= world.nodes; i++) {
        const struct rdt_link_config link = {.delay_ns = millisecond,
                                             .rate_bps = UINT64_C(1000000) << draw(9)};

        rdt_link_set(world.machines[i].link, &link);
        world.machines[i].sample_ns = (15 * millisecond) << draw(4);
        world.machines[i].start_ns = i < world.nodes ? second : UINT64_MAX;
    }
    world.machines[HUB].start_ns = second;
    world.fault_ns = 4 * second;
    mishaps = 0;
}

int main(int argc, char **argv)
{
    static const struct world_hooks hooks = {
        .open_script = open_script, .strike = strike, .on_event = on_event, .on_record = on_record};

    require(argc == 3, "usage: sim_decisions FIRST COUNT");
    const uint64_t first = strtoull(argv[1], NULL, 10), count = strtoull(argv[2], NULL, 10);

    for (uint64_t seed = first; seed < first + count; seed++) {
        world_open(seed, &hooks, count == 1);
        set_up();
        world_run();
        require(logged_views > 0 && logged_views == announced_views, "a view is not in the log");
        world_close();
    }
    require(count == 1 || (trials > 0 && reviews > 0), "no trial or no review was logged");
    return 0;
}
