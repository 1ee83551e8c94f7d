/* SPDX-License-Identifier: MIT */
/*
 * sim_endings FIRST COUNT: how short runs of an elastic group start and end.  A seed takes one of
 * the stories below, and draws the mode, the links and the times.  One of the stories repeats its
 * run with a fault after each message of the start and of the ending.  A single seed prints its
 * events.
 */
#include "world.h"

#include <cluster/util/text.h>

#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>

enum { STEPS = 40, BATCH = 6, LAST_STEPS = 4, EARLY_STEP = 10, FAULT_STEP = 25 };
enum { FIRST, SECOND, THIRD, STRAY };
enum stray { STRAY_OTHER_RUN, STRAY_OTHER_DATA, STRAY_OTHER_MODEL, STRAY_LEFTOVER, STRAYS };

/* For the views and transfers around a wait. */
static const uint64_t slack_ns = 8000000000;

static struct story {
    enum stray stray;
    uint64_t break_steps[HUB], epilogue_ns;
    const struct machine *busy; /* with that epilogue */
    bool cannot_save[HUB], fails_to_save[HUB];

    /* The fault comes after so many messages of the start and the ending, or else at a step. */
    uint32_t fault_message, messages;
    uint64_t fault_step;
    void (*strike)(void);
    struct machine *victim;
    enum mishap mishap;
    uint64_t fault_len_ns;

    uint64_t steps;       /* the most that a member of the run has taken */
    uint64_t finished_ns; /* when a script first came to its end after all steps */
    bool has_refused_stray, has_warned_members, has_named_holder, is_stranded, has_waited_for_main;
} story;

static struct machine *machine_at(uint32_t idx)
{
    return &world.machines[idx];
}

/* ---------- hooks ---------- */

/* It has trained alone, further than the run, and on the same data or on more. */
static void open_other_run(struct machine *machine, uint64_t instance)
{
    static struct script alone;

    machine->plan.passes[0].samples *= 1 + draw(2);
    script_open(&alone, &machine->plan, 0, 0);
    while (progress_steps(&alone.trainer.progress, 0) < STEPS - 1)
        script_run(&alone, 0);
    script_resume(&machine->script, &alone, instance);
    trainer_fini(&alone.trainer);
}

static void open_script(struct machine *machine, uint64_t instance)
{
    const ptrdiff_t idx = machine - world.machines;
    struct script *script = &machine->script;

    machine->plan = world.plan;
    for (uint32_t i = 0; idx == STRAY && story.stray == STRAY_OTHER_DATA && i < SCRIPT_PASSES; i++)
        machine->plan.passes[i].data_hash++;
    if (idx == STRAY && story.stray == STRAY_OTHER_MODEL)
        text_format(machine->plan.model.description, ELASTIC_DESCRIPTION_MAX, "model: another");
    if (idx == STRAY && story.stray == STRAY_OTHER_RUN)
        open_other_run(machine, instance);
    else
        script_open(script, &machine->plan, instance, 0);
    if (idx == STRAY && story.stray == STRAY_LEFTOVER)
        script->participant.group = 1;
    script->sample_ns = machine->sample_ns;
    script->pause_ns = 5 * millisecond;
    script->break_step = story.break_steps[idx];
    script->epilogue_ns = story.epilogue_ns;
    script->can_save = !story.cannot_save[idx];
    script->fails_to_save = story.fails_to_save[idx];
}

static void on_event(const struct event *event)
{
    story.has_warned_members |= event->kind == EVENT_WARNING_TEXT && strstr(event->text, "back");
    story.has_named_holder |= event->kind == EVENT_REWOUND && strstr(event->text, "is on m0");
    story.has_waited_for_main |= strstr(event->text, "the main member is still busy") != NULL;
    story.is_stranded |= event->kind == EVENT_STATE_MISSING;
}

static void on_message(const struct message *head)
{
    const bool is_between = story.steps > 0 && story.finished_ns == 0;

    if (is_between || head->kind == MSG_CHUNK || head->kind == MSG_METRICS || world.is_over)
        return;
    if (++story.messages == story.fault_message)
        world.fault_ns = world.now;
}

static void after_script(struct machine *machine)
{
    const struct trainer *t = &machine->script.trainer;
    const uint64_t steps = progress_steps(&t->progress, 0);

    if (machine == machine_at(STRAY))
        return;
    if (story.steps < story.fault_step && steps >= story.fault_step)
        world.fault_ns = world.now;
    if (story.epilogue_ns > 0 && machine->script.ready_ns == world.now + story.epilogue_ns)
        story.busy = machine;
    story.steps = steps > story.steps ? steps : story.steps;
    if (story.finished_ns == 0 && t->goal == GOAL_FINISH && t->progress.passes == SCRIPT_PASSES)
        story.finished_ns = world.now;
}

static void on_exit_of(struct machine *machine)
{
    const bool is_refused = machine->member.code == WORKER_NOT_STARTED ||
                            machine->script.trainer.failure.code == GRADWIRE_EMISMATCH;

    if (machine == machine_at(STRAY))
        story.has_refused_stray = is_refused;
    else
        require(!is_refused || world.is_over, "a member of the run was refused");
}

static void strike(void)
{
    world.fault_ns = UINT64_MAX;
    story.strike();
}

/* ---------- what the stories share ---------- */

/* Two fast members, and a slow one for standby if `nodes` is 3. */
static void begin(uint64_t seed, bool verbose, uint32_t nodes)
{
    static const struct world_hooks hooks = {.open_script = open_script,
                                             .strike = strike,
                                             .on_event = on_event,
                                             .on_message = on_message,
                                             .after_script = after_script,
                                             .on_exit = on_exit_of};
    const struct pass_settings pass = {.epochs = 1, .batch = BATCH, .micro_batch = 1};

    world_open(seed, &hooks, verbose);
    story = (struct story){.stray = STRAYS};
    world.plan = (struct script_plan){.model = {.count = SCRIPT_MARKS_MAX + 100,
                                                .mode = draw(2) ? ELASTIC_SYNC : ELASTIC_LOCAL,
                                                .codec = CODEC_F32,
                                                .description = "model: marks"},
                                      .passes = {pass, pass},
                                      .lists_tensors = draw(2)};
    world.plan.passes[0].samples = (uint64_t)STEPS * BATCH;
    world.plan.passes[1].samples = (uint64_t)LAST_STEPS * BATCH;
    world.nodes = nodes;
    const struct rdt_link_config link = {
        .delay_ns = draw(3000000), .loss = 0.02 * draw(2), .seed = seed};

    for (uint32_t i = 0; i < MACHINES; i++) {
        rdt_link_set(machine_at(i)->link, &link);
        machine_at(i)->sample_ns = (i == THIRD ? 400 : 20) * millisecond;
        if (i < nodes || i == HUB)
            machine_at(i)->start_ns = second + (i == HUB ? 0 : 1 + draw(50)) * millisecond;
    }
}

static void strike_victim(void)
{
    const bool ends = story.mishap != MISHAP_HANG && story.mishap != MISHAP_OUTAGE &&
                      story.victim->member.running;

    world_strike(story.victim, story.mishap, world.now + story.fault_len_ns);
    /* The run does not start without it. */
    if (ends && (story.victim == machine_at(HUB) || world.job->life.phase == LIFECYCLE_GATHER))
        story.victim->start_ns = world.now + second;
}

static void plan_fault(uint32_t victim, enum mishap mishap, uint64_t len_ns)
{
    story.strike = strike_victim;
    story.victim = machine_at(victim);
    story.mishap = mishap;
    story.fault_len_ns = len_ns;
    story.fault_step = FAULT_STEP;
}

static bool has_result(uint32_t idx)
{
    return machine_at(idx)->worker && script_has_finished(&machine_at(idx)->script);
}

/* Runs the story.  It must end with all steps, and one set of weights. */
static void complete(void)
{
    const struct script *first = NULL;

    world_run();
    require(world.code != EXIT_DONE || !world.is_over || world.end_step == STEPS + LAST_STEPS,
            "an unfinished run is reported as finished");
    for (uint32_t i = 0; i < HUB; i++) {
        const struct script *script = &machine_at(i)->script;

        if (!has_result(i))
            continue;
        first = first ? first : script;
        require(script_has_used_every_sample(script), "a sample was not used exactly once");
        require(memcmp((const void *)first->state.weights, (const void *)script->state.weights,
                       sizeof first->state.weights) == 0,
                "the members' weights differ");
    }
}

/* The run waits longer for a main member that hangs after the last step. */
static void require_end_within(uint64_t limit_ns)
{
    limit_ns += story.has_waited_for_main ? story.fault_len_ns : 0;
    require(world.end_ns <= story.finished_ns + limit_ns, "a finished run has waited too long");
}

/* ---------- the stories ---------- */

/* Returns the number of messages. */
static uint32_t strike_after_message(uint64_t seed, bool verbose, uint32_t message)
{
    begin(seed, verbose, 3);
    const uint32_t victim = draw(4) ? draw(3) : HUB;
    const enum mishap mishap = (enum mishap)draw(victim == HUB ? MISHAP_HANG : MISHAPS);
    const uint64_t len_ns = (draw(2) ? 4 : 100) * second;

    text_format(world.label, sizeof world.label, ", message %" PRIu32, message);
    plan_fault(victim, mishap, len_ns);
    story.fault_step = 0;
    story.fault_message = message;
    complete();
    require(world.results_saved >= 1, "the result was not saved");
    require(world.results_saved <= (message == 0    ? 1
                                    : victim == HUB ? world.nodes
                                                    : 2),
            "the result was saved repeatedly");
    require(world.rewinds == 0 || mishap == MISHAP_KILL || mishap == MISHAP_OUTAGE ||
                mishap == MISHAP_CLOSE,
            "the group went back without having lost a member");
    /* A hung member may first fail to serve a straggler, and then to save. */
    if (victim != HUB)
        require_end_within((mishap == MISHAP_HANG ? 2 : 1) * grace_ns + slack_ns);
    for (uint32_t i = 0; i < world.nodes && world.code == EXIT_DONE && victim != HUB; i++)
        require(has_result(i) || i == victim || (mishap == MISHAP_HANG && i == THIRD),
                "a healthy member has no result");
    world_close();
    return story.messages;
}

static void fault_after_every_message(uint64_t seed, bool verbose)
{
    const uint32_t messages = strike_after_message(seed, verbose, 0);

    for (uint32_t message = 1; message <= messages; message++)
        strike_after_message(seed, verbose, message);
}

static void let_stray_in(void)
{
    machine_at(STRAY)->start_ns = world.now;
}

/* It is the first to reach the coordinator, which may be a restarted one. */
static void let_stray_in_alone(void)
{
    const uint64_t len_ns = (4 + draw(20)) * second;

    world_strike(machine_at(FIRST), MISHAP_OUTAGE, world.now + len_ns);
    world_strike(machine_at(SECOND), MISHAP_OUTAGE, world.now + len_ns);
    if (draw(2)) {
        world_strike(machine_at(HUB), MISHAP_KILL, 0);
        machine_at(HUB)->start_ns = world.now + second;
    }
    machine_at(STRAY)->start_ns = world.now + 3 * second;
}

static void stray_member(uint64_t seed, bool verbose)
{
    begin(seed, verbose, 2);
    const uint32_t when = draw(3);

    story.stray = (enum stray)draw(STRAYS);
    story.strike = when == 0 ? let_stray_in : let_stray_in_alone;
    world.use_all = draw(2);
    machine_at(STRAY)->sample_ns = millisecond;
    if (when < 2) {
        story.fault_step = EARLY_STEP;
    } else {
        /* Members without a checkpoint name their data only after they have taken a state. */
        world.is_new_run = story.stray == STRAY_OTHER_RUN;
        world.nodes += story.stray != STRAY_LEFTOVER && !world.is_new_run;
        world.use_all = true;
        machine_at(STRAY)->start_ns = second;
    }
    complete();
    require(story.has_refused_stray, "the stray member got no error");
    require(has_result(FIRST) && has_result(SECOND), "a member of the run has no result");
    require(world.results_saved == 1, "the result was not saved once");
    world_close();
}

static void kill_and_restart_later(void)
{
    world_strike(story.victim, MISHAP_KILL, 0);
    story.victim->start_ns = world.now + story.fault_len_ns;
    if (draw(2))
        return;
    world_strike(machine_at(HUB), MISHAP_KILL, 0);
    machine_at(HUB)->start_ns = world.now + second;
}

/* It hands its state to the other member, which then has both finished and the newest state. */
static void stop_and_restart_later(void)
{
    world_strike(story.victim, MISHAP_SIGNAL, 0);
    story.victim->start_ns = world.now + story.fault_len_ns;
}

/* The member that goes on is away for longer than any finished run would wait. */
static void member_leaves_its_loop_early(uint64_t seed, bool verbose)
{
    begin(seed, verbose, 2);
    const enum mishap mishap = (enum mishap)draw(MISHAP_SIGNAL + 1);

    story.break_steps[SECOND] = EARLY_STEP / 2;
    machine_at(FIRST)->sample_ns *= 4;
    world.use_all = true;
    plan_fault(FIRST, mishap, (draw(2) ? 4 : 100) * second);
    story.fault_step = STEPS - LAST_STEPS;
    if (mishap == MISHAP_KILL)
        story.strike = kill_and_restart_later;
    else if (mishap == MISHAP_SIGNAL)
        story.strike = stop_and_restart_later;
    complete();
    require(has_result(FIRST) && has_result(SECOND), "a member has no result");
    require(story.is_stranded || mishap == MISHAP_HANG || story.fault_len_ns < grace_ns,
            "the coordinator does not explain its wait");
    world_close();
}

static void all_leave_their_loops(uint64_t seed, bool verbose)
{
    begin(seed, verbose, 3);
    for (uint32_t i = 0; i < world.nodes; i++)
        story.break_steps[i] = FAULT_STEP;
    world_run();
    require(world.code == EXIT_DONE && world.results_saved == 1, "the result was not saved once");
    require(has_result(FIRST) && has_result(SECOND) && has_result(THIRD), "a member has no result");
    world_close();
}

static void let_slow_newcomer_in(void)
{
    rdt_link_set(machine_at(THIRD)->link, &(struct rdt_link_config){.rate_bps = 30000});
    machine_at(THIRD)->start_ns = world.now;
}

static void straggler(uint64_t seed, bool verbose)
{
    begin(seed, verbose, 2);
    world.use_all = draw(2);
    plan_fault(draw(2), MISHAP_HANG, 300 * second);
    story.fault_step = EARLY_STEP + draw(STEPS + LAST_STEPS - EARLY_STEP + 1);
    if (!world.use_all && draw(2)) {
        world.plan.model.count = SCRIPT_FLOATS_MAX;
        story.strike = let_slow_newcomer_in;
    }
    complete();
    require(world.code == EXIT_DONE && world.results_saved == 1, "the result was not saved once");
    require_end_within(grace_ns + slack_ns);
    world_close();
}

static void strike_once_alone(void)
{
    if (machine_at(THIRD)->script.participant.view.count > 1) /* it is still following */
        world.fault_ns = world.now + 100 * millisecond;
    else
        strike_victim();
}

/* The only other member is on standby, with an old state. */
static void only_holder_goes(uint64_t seed, bool verbose)
{
    begin(seed, verbose, 3);
    const enum mishap mishaps[] = {MISHAP_KILL, MISHAP_SIGNAL, MISHAP_DRAIN};

    world.plan.model.mode = ELASTIC_SYNC;
    world.nodes = 2;
    machine_at(SECOND)->start_ns = UINT64_MAX;
    plan_fault(FIRST, mishaps[draw(3)], 0);
    story.strike = strike_once_alone;
    complete();
    const uint64_t repeated = world.computed + machine_at(THIRD)->script.computed +
                              (machine_at(FIRST)->worker ? machine_at(FIRST)->script.computed : 0) -
                              (uint64_t)(STEPS + LAST_STEPS) * BATCH;

    require(has_result(THIRD) && !has_result(FIRST), "the wrong member has the result");
    if (story.mishap == MISHAP_KILL)
        require(world.rewinds == 1 && story.has_named_holder && story.has_warned_members,
                "going back was not announced once");
    else
        require(world.rewinds == 0 && repeated <= BATCH, "a planned departure has lost steps");
    world_close();
}

static void members_cannot_save(uint64_t seed, bool verbose)
{
    uint32_t able = 0;

    begin(seed, verbose, 3);
    for (uint32_t i = 0; i < world.nodes; i++) {
        story.cannot_save[i] = draw(3) == 0;
        story.fails_to_save[i] = draw(2);
        able += !story.cannot_save[i] && !story.fails_to_save[i];
    }
    complete();
    require(world.results_saved == (able > 0), "the result was not saved by a member that could");
    require(world.code == EXIT_DONE && world.mains == 1, "no script has got the result");
    require_end_within(slack_ns);
    world_close();
}

/* It evaluates for several times the grace, or for longer than even a main member may. */
static void main_works_after_its_loop(uint64_t seed, bool verbose)
{
    begin(seed, verbose, 2 + seed % 2);
    const bool is_too_long = draw(3) == 0;

    world.use_all = draw(2);
    world.grace_ns = 3 * second;
    story.epilogue_ns = (is_too_long ? 250 : 20 + draw(130)) * second;
    complete();
    require(world.code == EXIT_DONE && world.results_saved == 1, "the result was not saved once");
    require(story.busy, "no member was the main one after its loop");
    if (story.finished_ns + slack_ns < story.epilogue_ns) { /* a second member had the result */
        require(story.has_waited_for_main, "the coordinator does not explain its wait");
        require(story.busy->script.participant.is_main == !is_too_long,
                "the run has not waited for the main member as long as it should");
    }
    for (uint32_t i = 0; i < world.nodes && !is_too_long; i++)
        require(has_result(i), "a member has no result");
    world_close();
}

static void drain_busy_member(void)
{
    if (story.has_waited_for_main)
        world_strike(machine_at((uint32_t)(story.busy - world.machines)), MISHAP_DRAIN, 0);
    else
        world.fault_ns = world.now + second;
}

static void hung_main_is_drained(uint64_t seed, bool verbose)
{
    begin(seed, verbose, 2);
    world.use_all = true;
    story.epilogue_ns = 300 * second;
    story.strike = drain_busy_member;
    story.fault_step = FAULT_STEP;
    complete();
    require(world.code == EXIT_DONE && world.results_saved == 1, "the result was not saved once");
    require(world.end_ns <= story.finished_ns + grace_ns + slack_ns,
            "the run waits for a member that has been drained");
    world_close();
}

/* The others take further steps and finish during the outage. */
static void member_is_cut_off_near_the_end(uint64_t seed, bool verbose)
{
    begin(seed, verbose, 2);
    world.use_all = true;
    plan_fault(draw(2), MISHAP_OUTAGE, grace_ns / 3 + draw(grace_ns / second / 3) * second);
    story.fault_step = STEPS - 1 - draw(5);
    complete();
    require(world.code == EXIT_DONE && world.results_saved == 1, "the result was not saved once");
    require(has_result(FIRST) && has_result(SECOND), "the member that returned has no result");
    require_end_within(grace_ns + slack_ns);
    world_close();
}

/* It cannot learn that the run has finished, so it must give up. */
static void outage_outlasts_the_run(uint64_t seed, bool verbose)
{
    begin(seed, verbose, 2);
    world.use_all = true;
    world.rejoin_ns = 4 * grace_ns;
    plan_fault(draw(2), MISHAP_OUTAGE, 3 * grace_ns);
    complete();
    require(world.code == EXIT_DONE && world.results_saved == 1, "the result was not saved once");
    require(story.victim->member.code == WORKER_NOT_STARTED, "the member reports no failure");
    require(world.now >= world.rejoin_ns, "the member has given up too early");
    world_close();
}

int main(int argc, char **argv)
{
    static void (*const stories[])(uint64_t seed, bool verbose) = {fault_after_every_message,
                                                                   stray_member,
                                                                   member_leaves_its_loop_early,
                                                                   straggler,
                                                                   only_holder_goes,
                                                                   stray_member,
                                                                   all_leave_their_loops,
                                                                   members_cannot_save,
                                                                   main_works_after_its_loop,
                                                                   hung_main_is_drained,
                                                                   member_is_cut_off_near_the_end,
                                                                   outage_outlasts_the_run};

    require(argc == 3, "usage: sim_endings FIRST COUNT");
    const uint64_t first = strtoull(argv[1], NULL, 10), count = strtoull(argv[2], NULL, 10);

    for (uint64_t seed = first; seed < first + count; seed++)
        stories[seed % (sizeof stories / sizeof *stories)](seed, count == 1);
    return 0;
}
