/* SPDX-License-Identifier: MIT */
/*
 * sim_home FIRST COUNT: the home member of an elastic group.  A seed takes one of the stories
 * below, and draws the mode, the members, the links and the times.  A single seed prints its
 * events.
 */
#include "world.h"

#include <stdlib.h>

enum { HOME, JOINER };
enum { PASS_STEPS = 160, STEPS = 2 * PASS_STEPS, BATCH = 6 };
enum { SAMPLE_MS = 40, SLOW_SAMPLE_MS = 1500, REFRESH_S = 4 };

/* For a change of view, which in local mode waits for a round. */
static const uint64_t slack_ns = 4000000000;

static struct story {
    bool has_no_home, home_cannot_save, home_fails_to_save, home_stops, uses_barrier, ends_passes;
    uint64_t evaluation_ns;
    uint64_t fault_step;
    void (*strike)(void);

    uint64_t steps;               /* the most that a member has taken */
    uint64_t home_steps, home_ns; /* its state, and when it got that or went on standby */
    uint64_t longest_gap_ns;      /* between two states on standby */
    uint64_t evaluation_end_ns, steps_during_evaluation; /* of the first */
    uint32_t refreshes;
    bool has_other_main;
} story;

static struct machine *const home = &world.machines[HOME];

/* ---------- hooks ---------- */

static void open_script(struct machine *machine, uint64_t instance)
{
    struct script *script = &machine->script;

    script_open(script, &world.plan, instance, 0);
    script->sample_ns = machine->sample_ns;
    script->evaluation_ns = story.evaluation_ns;
    script->uses_barrier = story.uses_barrier;
    script->can_save = machine != home || !story.home_cannot_save;
    script->fails_to_save = machine == home && story.home_fails_to_save;
    script->participant.is_home = machine == home && !story.has_no_home;
    script->participant.ends_passes = story.ends_passes;
    script->participant.refresh_ns = REFRESH_S * second;
}

static void watch_home(uint64_t steps)
{
    const struct participant *p = &home->script.participant;
    const bool is_on_standby = p->view_number != 0 && elastic_view_is_standby(&p->view);

    if (is_on_standby && world.now - story.home_ns > story.longest_gap_ns)
        story.longest_gap_ns = world.now - story.home_ns;
    story.refreshes += is_on_standby && steps > story.home_steps;
    if (!is_on_standby || steps > story.home_steps)
        story.home_ns = world.now;
    story.home_steps = steps;
    if (story.home_stops && story.refreshes >= 2 && home->script.is_waiting) {
        story.home_stops = false;
        trainer_stop(&home->script.trainer);
        home->script.ready_ns = world.now;
    }
}

static void after_script(struct machine *machine)
{
    const struct script *script = &machine->script;
    const uint64_t steps = progress_steps(&script->trainer.progress, 0);

    if (story.steps < story.fault_step && steps >= story.fault_step)
        world.fault_ns = world.now;
    story.steps = steps > story.steps ? steps : story.steps;
    if (machine == home)
        watch_home(steps);
    else
        story.has_other_main |= participant_is_main(&script->participant);
    if (script->evaluated[0] > 0 && story.evaluation_end_ns == 0)
        story.evaluation_end_ns = script->ready_ns;
    if (world.now < story.evaluation_end_ns)
        story.steps_during_evaluation = story.steps - PASS_STEPS;
}

static void strike(void)
{
    world.fault_ns = UINT64_MAX;
    story.strike();
}

/* ---------- what the stories share ---------- */

/* The home member starts last, and is too slow for a share. */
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
        machine->sample_ns = (i == HOME ? SLOW_SAMPLE_MS : SAMPLE_MS) * millisecond;
        if (i < world.nodes || i == HUB)
            machine->start_ns = second + (HUB - i) * millisecond;
    }
}

static void plan_fault(void (*fault)(void))
{
    story.strike = fault;
    story.fault_step = PASS_STEPS + draw(PASS_STEPS / 2);
}

/* Runs the story, and returns the script that has ended as the main one. */
static const struct script *complete(void)
{
    const struct machine *main = world.machines;

    world_run();
    require(world.code == EXIT_DONE, "the run has failed");
    while (!main->worker || !main->script.participant.is_main)
        main++;
    const struct script *result = &main->script;

    require(script_has_finished(result), "the main member has not finished");
    require(result->trainer.progress.is_stopped || script_has_used_every_sample(result),
            "the main member lacks samples");
    require(world.plan.model.mode != ELASTIC_SYNC || world_equals_one_process(result),
            "the weights differ from those of one process");
    for (const struct machine *at = world.machines; at < world.machines + HUB; at++) {
        const char *substitute = at->script.participant.result.substitute;
        const char name[] = {'m', (char)('0' + (main - world.machines)), ' '};

        if (at->worker && at->script.participant.is_released)
            require(result->participant.is_home ? !substitute[0]
                                                : memcmp(substitute, name, sizeof name) == 0,
                    "a member does not know which one has saved");
    }
    return result;
}

static void complete_at_home(void)
{
    require(complete() == &home->script, "the home member has not ended as the main one");
}

/* ---------- the stories ---------- */

static void stands_by(void)
{
    story.home_cannot_save = draw(2);
    complete_at_home();
    require(!story.has_other_main, "a different member has been the main one");
    require(story.refreshes >= 3, "the home member was not refreshed");
    require(story.longest_gap_ns <= REFRESH_S * second + slack_ns, "a refresh was late");
}

/* A snapshot takes longer than both the interval and the grace. */
static void has_slow_link(void)
{
    const struct rdt_link_config link = {.rate_bps = 200000, .seed = world.seed};

    world.plan.model.count = SCRIPT_FLOATS_MAX;
    world.grace_ns = second;
    rdt_link_set(home->link, &link);
    for (uint32_t i = HOME; i < world.nodes; i++)
        world.machines[i].sample_ns *= 2 * world.nodes; /* a refresh can take half a minute */
    complete_at_home();
    require(story.refreshes >= 2, "the home member was not refreshed");
}

static void lose_joiners(void)
{
    const uint64_t step_ns = SAMPLE_MS * millisecond * BATCH / (world.nodes - 1);

    require((story.steps - story.home_steps) * step_ns <= REFRESH_S * second + slack_ns,
            "too many steps are lost");
    for (uint32_t i = JOINER; i < world.nodes; i++)
        world_strike(&world.machines[i], MISHAP_KILL, 0);
    home->script.sample_ns = SAMPLE_MS * millisecond;
}

static void outlives_joiners(void)
{
    plan_fault(lose_joiners);
    complete_at_home();
}

static void end_home(void)
{
    static const enum mishap endings[] = {MISHAP_KILL, MISHAP_SIGNAL, MISHAP_DRAIN, MISHAP_CLOSE};

    world_strike(home, endings[draw(sizeof endings / sizeof *endings)], 0);
}

static void dies(void)
{
    story.evaluation_ns = millisecond;
    plan_fault(end_home);
    require(complete()->evaluated[1] == STEPS, "no member has taken the role during the run");
}

static void restart_home(void)
{
    end_home();
    home->start_ns = world.now + (100 + draw(5000)) * millisecond;
}

static void restarts(void)
{
    plan_fault(restart_home);
    complete_at_home();
}

static void restart_coordinator(void)
{
    world_strike(&world.machines[HUB], MISHAP_KILL, 0);
    world.machines[HUB].start_ns = world.now + second;
}

static void outlives_coordinator(void)
{
    plan_fault(restart_coordinator);
    complete_at_home();
}

static void interrupt_home(void)
{
    if (draw(2))
        world_strike(home, MISHAP_HANG, world.now + 4 * grace_ns);
    else
        world_strike(home, MISHAP_OUTAGE, world.now + grace_ns / 3);
}

static void is_away_at_the_end(void)
{
    home->sample_ns = (draw(2) ? SAMPLE_MS : SLOW_SAMPLE_MS) * millisecond;
    story.strike = interrupt_home;
    story.fault_step = STEPS - 30;
    complete_at_home();
}

static void fails_to_save(void)
{
    story.home_fails_to_save = true;
    require(complete()->results_saved == 1, "no different member has saved");
}

/* The evaluation takes longer than the others need for a pass. */
static void evaluates(void)
{
    home->sample_ns = SAMPLE_MS * millisecond;
    story.evaluation_ns = (50 + draw(50)) * second;
    const struct script *main = complete();

    require(story.has_no_home || main == &home->script, "the home member has lost its role");
    require(main->evaluated[0] == PASS_STEPS && main->evaluated[1] == STEPS,
            "the main member has not evaluated each pass");
    require(story.steps_during_evaluation > PASS_STEPS / 2, "the others have not gone on");
}

static void first_member_evaluates(void)
{
    story.has_no_home = true;
    evaluates();
}

static void hangs_in_its_evaluation(void)
{
    home->sample_ns = SAMPLE_MS * millisecond;
    world.grace_ns = second;
    story.evaluation_ns = 300 * second;
    require(complete() != &home->script, "the run has waited without limit");
}

static void stops_from_standby(void)
{
    story.home_stops = true;
    complete_at_home();
    require(home->script.trainer.progress.is_stopped && story.steps < STEPS, "the run has gone on");
}

static void keeps_the_only_share(void)
{
    world.plan.model.mode = ELASTIC_SYNC;
    world.plan.passes[0].micro_batch = world.plan.passes[1].micro_batch = BATCH;
    home->sample_ns = (SAMPLE_MS + 2) * millisecond;
    complete_at_home();
    require(home->script.computed >= (uint64_t)STEPS * BATCH,
            "a different member has had the share");
}

static void ends_passes_from_standby(void)
{
    story.ends_passes = true;
    story.evaluation_ns = draw(2) ? millisecond : (1 + draw(100)) * second;
    if (draw(3) == 0)
        world.plan.passes[0].micro_batch = world.plan.passes[1].micro_batch = BATCH;
    complete_at_home();
    require(home->script.evaluated[0] == PASS_STEPS && home->script.evaluated[1] == STEPS,
            "the home member has not evaluated each pass");
    require(home->script.computed < STEPS * BATCH / 10, "the home member has kept its share");
}

static void hang_home(void)
{
    world_strike(home, MISHAP_HANG, world.now + 400 * second);
}

static void fails_before_the_end_of_a_pass(void)
{
    story.ends_passes = true;
    world.grace_ns = second;
    story.strike = draw(2) ? hang_home : end_home;
    story.fault_step = PASS_STEPS - draw(3);
    if (draw(3) == 0)
        world.plan.passes[0].micro_batch = world.plan.passes[1].micro_batch = BATCH;
    require(complete() != &home->script, "the run has waited without limit");
}

int main(int argc, char **argv)
{
    static void (*const stories[])(void) = {stands_by,
                                            has_slow_link,
                                            outlives_joiners,
                                            dies,
                                            restarts,
                                            outlives_coordinator,
                                            is_away_at_the_end,
                                            fails_to_save,
                                            evaluates,
                                            first_member_evaluates,
                                            hangs_in_its_evaluation,
                                            stops_from_standby,
                                            keeps_the_only_share,
                                            ends_passes_from_standby,
                                            fails_before_the_end_of_a_pass};

    require(argc == 3, "usage: sim_home FIRST COUNT");
    const uint64_t first = strtoull(argv[1], NULL, 10), count = strtoull(argv[2], NULL, 10);

    for (uint64_t seed = first; seed < first + count; seed++) {
        begin(seed, count == 1);
        stories[seed % (sizeof stories / sizeof *stories)]();
        world_close();
    }
    return 0;
}
