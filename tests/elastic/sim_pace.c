/* SPDX-License-Identifier: MIT */
/*
 * sim_pace FIRST COUNT [own-data]: an elastic group with one bad member, or with a healthy script
 * that looks like one.  A seed takes one of the stories below, and draws the mode, the members and
 * the times.  The healthy members must keep their pace.  A single seed prints its events.
 *
 * With `own-data`, each member has its own samples.  Only those of the bad member may be left out,
 * and it must log that.
 */
#include "world.h"

#include <cluster/util/text.h>
#include <lib/src/elastic/local_steps.h>

#include <inttypes.h>
#include <math.h>
#include <stdio.h>
#include <stdlib.h>

enum { BATCH = 12, SHORT_STEPS = 32, LONG_STEPS = 160, LAST_STEPS = 2, FAULT_STEP = 10 };
enum { BAD = 0, FIRST_HEALTHY };
enum { BAD_MEMBER_STORIES = 6 };

static const double speed_min = 0.9;

static bool has_own_data;

static struct story {
    uint32_t healthy, steps;
    uint64_t step_ns;     /* of the healthy members on their own */
    uint64_t exchange_ns; /* of a round over the bad member's link */

    /* By how much a micro-batch that has just been handed out takes longer. */
    uint64_t (*delay_ns)(struct machine *machine);
    void (*strike)(void); /* at FAULT_STEP, and then at any `world.fault_ns` that it sets */
    uint64_t fault_len_ns, period_ns;
    uint64_t further_pause_ns;
    uint32_t every;
    bool has_struck, is_script_late;

    struct watched {
        uint64_t leaves, steps, stepped_ns, evaluated;
        bool is_near_end; /* of a pass in local mode: all its samples are leased */
        bool has_skipped;
    } members[HUB];
    uint64_t started_ns, ended_ns, longest_pause_ns, longest_end_pause_ns;
    /* In samples: the most that one exchange has merged, and by which a member's estimate of the
     * group's work has been off. */
    uint64_t merged, largest_round, largest_error;
    uint32_t misses;
    uint32_t mains; /* a bit for each member that has had rank 0 in a step */
    bool has_named_bad, has_rounds, has_lost_member;
} story;

static struct machine *machine_at(uint32_t idx)
{
    return &world.machines[idx];
}

static struct watched *watched(const struct machine *machine)
{
    return &story.members[machine - world.machines];
}

static uint64_t between(uint64_t least_ns, uint64_t most_ns)
{
    return least_ns + draw((uint32_t)((most_ns - least_ns) / millisecond)) * millisecond;
}

/* ---------- hooks ---------- */

static void open_script(struct machine *machine, uint64_t instance)
{
    script_open(&machine->script, &world.plan, instance, 0);
    machine->script.sample_ns = machine->sample_ns;
    machine->script.can_save = true;
}

static void on_event(const struct event *event)
{
    story.misses += event->kind == EVENT_STANDBY && strstr(event->text, "held up");
    story.has_lost_member |= event->kind == EVENT_LOST;
    /* The own data of a member that comes late is further work, unless it drops out again. */
    if (event->kind == EVENT_ACTIVE && has_own_data && story.period_ns == 0)
        story.started_ns = world.now;
    require(event->kind != EVENT_REWOUND, event->text);
    if (event->kind == EVENT_END) /* so that the bad member soon learns of it */
        rdt_link_set(machine_at(BAD)->link, &(struct rdt_link_config){.seed = world.seed});
}

static void note_step(const struct machine *machine)
{
    struct watched *own = watched(machine);

    if (machine->script.task.kind == GRADWIRE_TASK_COMPUTE &&
        machine->script.participant.view.rank == 0)
        story.mains |= 1u << (machine - world.machines);
    if (machine == machine_at(BAD) || machine->script.participant.caller.steps == own->steps)
        return;
    const struct trainer *t = &machine->script.trainer;
    uint64_t *longest_ns = own->is_near_end ? &story.longest_end_pause_ns : &story.longest_pause_ns;

    if (own->steps > 0 && world.now - own->stepped_ns > *longest_ns)
        *longest_ns = world.now - own->stepped_ns;
    story.has_rounds |= t->has_agreed;
    own->is_near_end = t->has_agreed && t->progress.free.count == 0;
    own->steps = machine->script.participant.caller.steps;
    own->stepped_ns = story.ended_ns = world.now;
}

static void note_progress(const struct trainer *t)
{
    const uint64_t estimate = t->progress.samples + local_unmerged(t);
    uint64_t computed = 0;

    for (uint32_t i = 0; i < HUB; i++)
        computed += machine_at(i)->worker ? machine_at(i)->script.computed : 0;
    const uint64_t error = estimate > computed ? estimate - computed : computed - estimate;

    if (error > story.largest_error)
        story.largest_error = error;
    if (t->progress.samples > story.merged + story.largest_round)
        story.largest_round = t->progress.samples - story.merged;
    if (t->progress.samples > story.merged)
        story.merged = t->progress.samples;
}

static void after_script(struct machine *machine)
{
    struct script *script = &machine->script;

    note_step(machine);
    note_progress(&script->trainer);
    watched(machine)->has_skipped |= script->trainer.note[0] != '\0';
    if (script->task.kind != GRADWIRE_TASK_COMPUTE)
        return;
    story.started_ns = story.started_ns > 0 ? story.started_ns : world.now;
    watched(machine)->leaves++;
    if (story.delay_ns)
        script->ready_ns += story.delay_ns(machine);
    if (!story.has_struck && script->task.step >= FAULT_STEP) {
        story.has_struck = true;
        world.fault_ns = story.strike ? world.now + between(0, story.step_ns) : UINT64_MAX;
    }
}

static void after_turn(struct machine *machine)
{
    const struct members *members = &world.job->life.members;

    for (uint32_t i = 0; machine == machine_at(HUB) && i < members->end; i++)
        story.has_named_bad |=
            members->all[i].plan.lag >= LAG_BUSY && members->all[i].name[1] == '0' + BAD;
}

static void strike(void)
{
    world.fault_ns = UINT64_MAX;
    story.strike();
}

/* ---------- what the stories share ---------- */

static void set_sample_time(uint64_t sample_ns)
{
    for (uint32_t i = 0; i < HUB; i++)
        machine_at(i)->sample_ns = sample_ns;
    story.step_ns = BATCH * sample_ns / story.healthy;
}

static void give_own_data(uint32_t parts)
{
    world.plan.model.mode = ELASTIC_LOCAL;
    for (uint32_t i = 0; i < SCRIPT_PASSES; i++) {
        world.plan.passes[i].has_own_data = true;
        world.plan.passes[i].samples /= parts;
    }
}

/* One to three healthy members, and a further one that is still like them. */
static void begin(uint32_t steps)
{
    const struct pass_settings pass = {.epochs = 1, .batch = BATCH, .micro_batch = 1};

    story = (struct story){.healthy = 1 + draw(3), .steps = steps + LAST_STEPS};
    world.plan = (struct script_plan){.model = {.count = SCRIPT_MARKS_MAX + 100,
                                                .mode = (enum elastic_mode)draw(ELASTIC_MODES),
                                                .codec = STRATEGY_CODEC_AUTO,
                                                .description = "model: marks"},
                                      .passes = {pass, pass},
                                      .lists_tensors = draw(2)};
    world.plan.passes[0].samples = (uint64_t)steps * BATCH;
    world.plan.passes[1].samples = (uint64_t)LAST_STEPS * BATCH;
    world.nodes = story.healthy + 1;
    if (has_own_data)
        give_own_data(story.healthy);
    world.limit_ns = 1000 * second;
    set_sample_time(story.healthy * between(25 * millisecond, 120 * millisecond));
    const struct rdt_link_config link = {.delay_ns = draw(2000000), .seed = world.seed};

    for (uint32_t i = 0; i < MACHINES; i++) {
        rdt_link_set(machine_at(i)->link, &link);
        if (i < world.nodes || i == HUB)
            machine_at(i)->start_ns = second + (i == HUB ? 0 : 1 + draw(50)) * millisecond;
    }
}

static void start_bad(void)
{
    machine_at(BAD)->start_ns = world.now;
}

static void let_bad_join_later(void)
{
    world.nodes--;
    machine_at(BAD)->start_ns = UINT64_MAX;
    story.strike = start_bad;
}

static void check_weights(void)
{
    const struct script *first = NULL;

    for (const struct machine *at = world.machines; at < world.machines + HUB; at++) {
        if (!at->worker || !script_has_finished(&at->script))
            continue;
        first = first ? first : &at->script;
        require(memcmp((const void *)first->state.weights, (const void *)at->script.state.weights,
                       sizeof first->state.weights) == 0,
                "the members' weights differ");
    }
    require(first, "no member has the result");
    require(script_has_used_every_sample(first), "a sample was not used exactly once");
    if (world.plan.model.mode == ELASTIC_SYNC)
        require(world_equals_one_process(first), "the weights differ from those of one process");
}

static void check_own_data(void)
{
    const uint64_t samples = world.plan.passes[0].samples + world.plan.passes[1].samples;

    for (uint32_t i = 0; i <= story.healthy; i++) {
        const struct script *script = &machine_at(i)->script;

        require(i == BAD || script_has_finished(script), "a healthy member has no result");
        require(i == BAD || !story.members[i].has_skipped, "a healthy member has skipped samples");
        /* A member that catches up after its release leaves a note that no hook has seen. */
        require(!script_has_finished(script) || script->computed >= samples ||
                    story.members[i].has_skipped || script->trainer.note[0],
                "samples were left out silently");
    }
}

static void complete(void)
{
    world_run();
    require(world.code == EXIT_DONE, "the run has failed");
    /* A member that is cut off while it saves is replaced. */
    require(world.results_saved == 1 || (world.results_saved == 2 && story.has_lost_member),
            "the result was not saved once");
    check_weights();
    if (has_own_data)
        check_own_data();
}

static uint64_t allowed_pause_ns(void)
{
    const uint64_t pause_ns = 3 * (story.step_ns > second ? story.step_ns : second);

    return has_own_data && story.is_script_late ? pause_ns + 10 * second : pause_ns;
}

/* At the end of a pass in local mode, a member without samples waits for two rounds in any group.
 * So does one that is ahead in its own data, and for a third if the others then lose a member. */
static uint64_t last_rounds_ns(void)
{
    const uint64_t period_ns = 4 * story.step_ns > 2 * second ? 4 * story.step_ns : 2 * second;

    return (has_own_data ? 3 : 2) * (period_ns + story.exchange_ns);
}

static void require_at_most(const char *what, uint64_t taken_ns, uint64_t allowed_ns)
{
    char text[BODY_TEXT_MAX];

    text_format(text, sizeof text, "%s took %.2f s; at most %.2f s are allowed", what,
                (double)taken_ns / 1e9, (double)allowed_ns / 1e9);
    require(taken_ns <= allowed_ns, text);
}

static void require_speed(uint64_t extra_ns)
{
    const double alone_ns = (double)(story.steps * story.step_ns);

    require_at_most("the run",
                    story.ended_ns > story.started_ns ? story.ended_ns - story.started_ns : 0,
                    (uint64_t)(alone_ns / speed_min) + extra_ns);
}

static void require_short_pauses(void)
{
    require_at_most("a healthy member's step", story.longest_pause_ns,
                    allowed_pause_ns() + story.further_pause_ns +
                        (story.has_rounds ? story.exchange_ns : 0));
    require_at_most("the end of a pass", story.longest_end_pause_ns,
                    allowed_pause_ns() + last_rounds_ns());
}

/* A member with its own data stays while its slow link meets every deadline.  The others then wait
 * for what an exchange takes beyond a round, which has two steps in so short a run. */
static uint64_t kept_link_ns(void)
{
    enum { ROUND_STEPS = 2 };
    const uint64_t round_ns = ROUND_STEPS * story.step_ns;
    const bool is_kept = has_own_data && story.misses == 0 &&
                         machine_at(BAD)->script.computed >= world.plan.passes[0].samples;

    if (!is_kept || story.exchange_ns <= round_ns)
        return 0;
    return story.steps / ROUND_STEPS * (story.exchange_ns - round_ns);
}

/* The group finds out by so many pauses.  Apart from those it keeps its speed. */
static void complete_at_pace(uint32_t pauses)
{
    complete();
    require_short_pauses();
    require_speed(pauses * allowed_pause_ns() + kept_link_ns() +
                  (story.longest_end_pause_ns > 0 ? last_rounds_ns() : 0));
}

/* ---------- one bad member ---------- */

static uint64_t bad_compiles(struct machine *machine)
{
    return machine == machine_at(BAD) && watched(machine)->leaves <= story.every
               ? story.fault_len_ns
               : 0;
}

static void newcomer_compiles(void)
{
    begin(SHORT_STEPS);
    let_bad_join_later();
    story.delay_ns = bad_compiles;
    story.is_script_late = true;
    story.every = 1 + draw(2);
    story.fault_len_ns = between(second, 20 * second);
    const uint32_t misses = has_own_data ? story.every : 0; /* own data cannot be rehearsed */

    complete_at_pace(misses);
    require(story.misses <= misses, "the group has waited for a newcomer");
    require(__builtin_popcount(story.mains) == 1, "the main member has changed");
}

static void hang_bad(void)
{
    world_strike(machine_at(BAD), MISHAP_HANG, world.now + story.fault_len_ns);
}

static void member_hangs(void)
{
    begin(SHORT_STEPS);
    story.strike = hang_bad;
    story.is_script_late = true;
    story.fault_len_ns = between(second, 30 * second);
    complete_at_pace(1);
    require(story.fault_len_ns < 8 * second || story.has_named_bad, "the status hides a hang");
}

static uint64_t bad_stalls(struct machine *machine)
{
    const bool stalls = story.has_struck && watched(machine)->leaves % story.every == 0;

    return machine == machine_at(BAD) && stalls ? story.fault_len_ns : 0;
}

static void member_stalls(void)
{
    begin(has_own_data ? SHORT_STEPS : LONG_STEPS);
    story.delay_ns = bad_stalls;
    story.every = (has_own_data ? BATCH : 2) + draw(20); /* then at most once in a step */
    story.fault_len_ns = between(300 * millisecond, 6 * second);
    if (!has_own_data) {
        complete_at_pace(4);
        return;
    }
    complete();
    require(story.misses == 0 && !story.members[BAD].has_skipped,
            "a short stall has cost a member its own data");
}

static void slow_bad_down(void)
{
    machine_at(BAD)->script.sample_ns *= 3 + draw(60);
}

/* No other member can use its samples, so the run takes as long as it needs for them. */
static void own_data_of_slower_member_is_used(void)
{
    const uint32_t factor = 2 + draw(3);

    machine_at(BAD)->sample_ns *= factor;
    story.delay_ns = bad_compiles;
    story.every = 1;
    story.fault_len_ns = between(second, 40 * second);
    complete();
    require(!story.members[BAD].has_skipped, "the samples of a slower member were left out");
    story.step_ns *= factor;
    require_speed(story.fault_len_ns + 2 * last_rounds_ns());
}

static void member_is_far_slower(void)
{
    begin(SHORT_STEPS);
    if (has_own_data) {
        own_data_of_slower_member_is_used();
        return;
    }
    story.strike = slow_bad_down;
    if (draw(2)) {
        let_bad_join_later();
        machine_at(BAD)->sample_ns *= 3 + draw(60);
    }
    complete_at_pace(2);
}

static void cut_bad_off(void)
{
    world_strike(machine_at(BAD), MISHAP_OUTAGE, world.now + story.fault_len_ns);
    if (machine_at(FIRST_HEALTHY)->script.trainer.goal != GOAL_FINISH)
        world.fault_ns = world.now + story.period_ns;
}

static void member_drops_out(void)
{
    begin(LONG_STEPS);
    story.strike = cut_bad_off;
    story.fault_len_ns = between(second, 5 * second);
    story.period_ns = story.fault_len_ns + between(second, 6 * second);
    /* The group waits for a member that has just returned, which may go again within that step. */
    if (story.period_ns - story.fault_len_ns < story.step_ns)
        story.further_pause_ns = story.step_ns;
    complete_at_pace(3);
}

/* In either direction, or in both.  A gradient then takes 2 to 10 s. */
static void limit_bad_link(void)
{
    const struct rdt_link_config slow = {.rate_bps = 64000 + draw(256000), .seed = world.seed};
    const uint32_t directions = 1 + draw(3);

    story.exchange_ns = second * 2 * 8 * SCRIPT_FLOATS_MAX / slow.rate_bps;
    if (directions & 1)
        rdt_link_set(machine_at(BAD)->link, &slow);
    if (directions & 2)
        world_set_uplink(machine_at(BAD), &slow);
}

static void link_is_slow(void)
{
    begin(SHORT_STEPS);
    world.plan.model.count = SCRIPT_FLOATS_MAX;
    story.strike = limit_bad_link;
    if (draw(2)) {
        let_bad_join_later();
        limit_bad_link();
    }
    complete_at_pace(2);
}

/* The slow member reaches the new coordinator first. */
static void restart_coordinator(void)
{
    world_strike(machine_at(HUB), MISHAP_KILL, 0);
    machine_at(HUB)->start_ns = world.now + 100 * millisecond;
    for (uint32_t i = FIRST_HEALTHY; i <= story.healthy; i++)
        world_strike(machine_at(i), MISHAP_OUTAGE, world.now + story.fault_len_ns);
}

static void coordinator_restarts(void)
{
    const uint64_t reconnection_ns = 5 * second;

    begin(SHORT_STEPS);
    machine_at(BAD)->sample_ns *= 40;
    let_bad_join_later();
    machine_at(BAD)->start_ns = 2 * second;
    story.strike = restart_coordinator;
    story.fault_len_ns = between(second, 8 * second);
    complete();
    /* The first healthy member to return may go on alone, and the others then follow it. */
    const uint64_t catching_up_ns = 2 * story.step_ns * story.healthy;

    require_at_most("a healthy member's step", story.longest_pause_ns,
                    story.fault_len_ns + reconnection_ns + allowed_pause_ns() + catching_up_ns);
}

/* It is too slow for a micro-batch of a synchronous step, but adds a fifth in rounds. */
static void slower_member_still_helps(void)
{
    begin(LONG_STEPS);
    world.plan.model.mode = ELASTIC_AUTO;
    world.nodes = 2;
    for (uint32_t i = world.nodes; i < HUB; i++)
        machine_at(i)->start_ns = UINT64_MAX;
    for (uint32_t i = 0; i < SCRIPT_PASSES; i++)
        world.plan.passes[i].micro_batch = BATCH / 2;
    machine_at(BAD)->sample_ns *= 5;
    complete();
    require(story.has_rounds, "a member that would save a sixth of the time is not used");
}

/* The members could compute about half of the run during one exchange. */
static void run_is_short_for_its_links(void)
{
    const struct rdt_link_config slow = {.rate_bps = 500000, .seed = world.seed};
    const uint64_t two_steps = UINT64_C(2) * BATCH;

    begin(SHORT_STEPS);
    set_sample_time(5 * millisecond);
    world.plan.model.mode = draw(2) ? ELASTIC_AUTO : ELASTIC_LOCAL;
    world.plan.model.count = SCRIPT_FLOATS_MAX;
    for (uint32_t i = 0; i < HUB; i++)
        rdt_link_set(machine_at(i)->link, &slow);
    complete();
    if (world.plan.model.mode == ELASTIC_AUTO) {
        require(!story.has_rounds, "mode auto has left sync in a short run");
        return;
    }
    require(story.largest_round <= two_steps, "a round has covered more than two steps");
    /* The merged samples alone lag by two rounds: one that travels, and one that is computed. */
    require(story.largest_error < 2 * two_steps, "a member's progress was off by two rounds");
    for (uint32_t i = 0; i < world.nodes; i++)
        require(machine_at(i)->script.computed > two_steps, "a member has had little work");
}

static void length_decides_the_rounds(void)
{
    if (world.seed % 2 == 0)
        run_is_short_for_its_links();
    else
        slower_member_still_helps();
}

/* ---------- healthy scripts ---------- */

/* As a script does between micro-batches, where it does not count as their time. */
static uint64_t evaluate(struct machine *machine, uint64_t len_ns)
{
    struct gradwire_task *task = &machine->script.task;

    if (task->step / story.every <= watched(machine)->evaluated)
        return 0;
    watched(machine)->evaluated = task->step / story.every;
    task->seconds = (double)(machine->sample_ns * task->samples_count) / 1e9;
    return len_ns;
}

static uint64_t all_compile_and_evaluate(struct machine *machine)
{
    const uint64_t len_ns = between(story.fault_len_ns, 3 * story.fault_len_ns / 2);

    return watched(machine)->leaves == 1 ? len_ns : evaluate(machine, len_ns);
}

static void all_pause_together(void)
{
    begin(SHORT_STEPS);
    world.plan.model.mode = ELASTIC_SYNC;
    story.delay_ns = all_compile_and_evaluate;
    story.every = SHORT_STEPS / 2 + 2;
    story.fault_len_ns = between(second, 20 * second);
    complete();
    require(story.misses == 0, "a member was late, though all had paused");
}

static uint64_t main_evaluates(struct machine *machine)
{
    const struct participant *p = &machine->script.participant;
    const uint64_t len_ns = evaluate(machine, story.fault_len_ns);

    return p->view.rank == 0 ? len_ns : 0;
}

static void main_member_pauses(void)
{
    begin(2 * SHORT_STEPS);
    story.delay_ns = main_evaluates;
    story.every = SHORT_STEPS + 2;
    story.fault_len_ns = between(second, 25 * second);
    if (draw(3) == 0) {
        give_own_data(world.nodes);
        story.fault_len_ns /= 3;
    }
    complete();
    if (!world.plan.passes[0].has_own_data)
        require_speed(allowed_pause_ns());
    for (uint32_t i = 0; i < world.nodes; i++)
        require(script_has_finished(&machine_at(i)->script), "a healthy member has no result");
}

/* The same samples are long on every member. */
static uint64_t some_samples_are_long(struct machine *machine)
{
    const uint64_t sample = machine->script.task.samples[0];

    return hash_mix(world.seed, sample) % story.every == 0 ? story.fault_len_ns : 0;
}

static void samples_are_unequal(void)
{
    begin(2 * SHORT_STEPS);
    story.delay_ns = some_samples_are_long;
    story.every = 10 + draw(40);
    story.fault_len_ns = between(200 * millisecond, 5 * second);
    complete();
    require(story.misses <= 2 * world.nodes, "long samples keep making members late");
}

static uint64_t one_sample_is_long(struct machine *machine)
{
    return machine->script.task.samples[0] == story.every ? story.fault_len_ns : 0;
}

static void one_sample_delays_any_member(void)
{
    begin(SHORT_STEPS);
    world.plan.model.mode = ELASTIC_SYNC;
    story.delay_ns = one_sample_is_long;
    story.every = FAULT_STEP * BATCH + draw(FAULT_STEP * BATCH);
    story.fault_len_ns = between(4 * second, 8 * second);
    complete();
    require(story.misses <= 1, "one sample has made several members late");
}

static uint64_t noise(struct machine *machine)
{
    return between(0, machine->sample_ns);
}

static void steps_are_long_and_noisy(void)
{
    begin(4);
    set_sample_time(story.healthy * between(200 * millisecond, 3 * second));
    if (draw(2)) {
        let_bad_join_later();
        machine_at(BAD)->start_ns = 2 * second;
    }
    story.delay_ns = noise;
    complete();
    require(story.misses == 0, "a healthy member was late");
}

int main(int argc, char **argv)
{
    static const struct world_hooks hooks = {.open_script = open_script,
                                             .strike = strike,
                                             .on_event = on_event,
                                             .after_script = after_script,
                                             .after_turn = after_turn};
    static const struct {
        const char *name;
        void (*tell)(void);
    } stories[] = {{"newcomer compiles", newcomer_compiles},
                   {"member hangs", member_hangs},
                   {"member stalls", member_stalls},
                   {"member is far slower", member_is_far_slower},
                   {"member drops out", member_drops_out},
                   {"link is slow", link_is_slow},
                   {"coordinator restarts", coordinator_restarts},
                   {"length decides the rounds", length_decides_the_rounds},
                   {"all pause together", all_pause_together},
                   {"main member pauses", main_member_pauses},
                   {"samples are unequal", samples_are_unequal},
                   {"one sample delays any member", one_sample_delays_any_member},
                   {"steps are long and noisy", steps_are_long_and_noisy}};

    has_own_data = argc == 4 && strcmp(argv[3], "own-data") == 0;
    require(argc == 3 || has_own_data, "usage: sim_pace FIRST COUNT [own-data]");
    const uint64_t first = strtoull(argv[1], NULL, 10), count = strtoull(argv[2], NULL, 10);

    for (uint64_t seed = first; seed < first + count; seed++) {
        const size_t idx =
            seed % (has_own_data ? BAD_MEMBER_STORIES : sizeof stories / sizeof *stories);

        world_open(seed, &hooks, count == 1);
        text_format(world.label, sizeof world.label, " (%s)", stories[idx].name);
        stories[idx].tell();
        world_close();
    }
    return 0;
}
