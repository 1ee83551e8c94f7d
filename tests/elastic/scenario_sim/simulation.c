/* SPDX-License-Identifier: MIT */
#include "simulation.h"

#include "../world.h"

#include <cluster/util/text.h>

#include <math.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/mman.h>
#include <sys/resource.h>
#include <sys/wait.h>
#include <unistd.h>

static_assert((int)HUB == (int)SCENARIO_MACHINES_MAX, "the world has room for every scenario");

enum { VIEWS_MAX = 5000, CPU_MAX_S = 900 };

static const uint64_t origin_ns = 1000000000; /* of a scenario's times, in the world */
static const double stall_max_ns = 3600e9;    /* without an exchange; then a run has failed */

/* A trend is extrapolated once it covers so many exchanges, and its halves agree.  The default's
 * must also last long enough for the planner to have reconsidered. */
enum { STEADY_EXCHANGES = 40, STEADY_EXCHANGES_WITH_COSTS = 48, HOPELESS_EXCHANGES = 6 };
static const double steady_tolerance = 0.02, default_steady_ns = 20e9;

/* A fixed plan is abandoned if even the better half of its trend is so far behind. */
static const double hopeless_ratio = 1.25;

static struct run {
    const struct simulation *simulation;
    const struct scenario *scenario;
    uint32_t machines; /* that take part */
    double speeds[SCENARIO_MACHINES_MAX];
    uint32_t occurrences[SCENARIO_EVENTS_MAX];
    uint64_t samples, view; /* the latest that were observed */
    uint64_t calm_ns;       /* when every pause and outage so far has ended */
    const struct scenario_event *long_sample_event; /* the latest, or NULL */
    uint64_t long_sample; /* UINT64_MAX: the next that one of its machines begins */
    bool is_timed;
    struct observer observer;
} run;

/* ---------- machines and events ---------- */

static void set_speed(uint32_t idx, double speed)
{
    const struct scenario_machine *machine = &run.scenario->machines[idx];
    struct script *script = &world.machines[idx].script;

    run.speeds[idx] = speed;
    script->sample_ns = (uint64_t)((double)machine->sample_ns / speed);
    script->fixed_ns = (uint64_t)((double)machine->pass_ns / speed);
    script->apply_ns = (uint64_t)((double)machine->optimizer_ns / speed);
}

static void change_link(struct rdt_link *link, struct rdt_link_config config, uint32_t idx)
{
    config.seed = world.seed * MACHINES + idx;
    rdt_link_change(link, &config, world.now);
}

/* As on a switch of tools/netem, only the rate and the queue also apply to incoming traffic. */
static void set_link(uint32_t idx, const struct rdt_link_config *link)
{
    const struct rdt_link_config incoming = {.rate_bps = link->rate_bps,
                                             .queue_bytes = link->queue_bytes,
                                             .overhead_bytes = link->overhead_bytes};

    change_link(world.machines[idx].uplink, *link, idx);
    change_link(world.machines[idx].link, incoming, idx);
}

static void open_script(struct machine *machine, uint64_t instance)
{
    const uint32_t idx = (uint32_t)(machine - world.machines);
    const struct scenario_machine *described = &run.scenario->machines[idx];
    struct script *script = &machine->script;

    script_open(script, &world.plan, instance, 0);
    set_speed(idx, run.speeds[idx]);
    script->noise = described->noise;
    script->delay_ns = described->first_pass_ns;
    script->participant.is_home = described->is_home;
    script->participant.ends_passes = true;
    script->participant.refresh_ns = described->checkpoint_ns;
}

static void apply_event(const struct scenario_event *event, uint32_t idx)
{
    struct machine *machine = &world.machines[idx];

    if (world.verbose)
        fprintf(stderr, "%8.3f %u event %td of the scenario\n", (double)world.now / 1e9, idx,
                event - run.scenario->events + 1);
    if (world.now + event->duration_ns > run.calm_ns)
        run.calm_ns = world.now + event->duration_ns;
    switch (event->change) {
    case SET_LINK:
        set_link(idx, &event->link);
        break;
    case SET_MEDIUM:
        change_link(world.medium, event->link, HUB);
        break;
    case SET_SPEED:
        set_speed(idx, event->speed);
        break;
    case PAUSE_SCRIPT:
        machine->script.delay_ns = event->duration_ns;
        break;
    case DELAY_SAMPLE:
        run.long_sample_event = event;
        run.long_sample = UINT64_MAX;
        break;
    case CUT_LINK:
        world_strike(machine, MISHAP_OUTAGE, world.now + event->duration_ns);
        break;
    case KILL_PROCESS:
        world_strike(machine, MISHAP_KILL, 0);
        break;
    case RESTART_PROCESS:
        machine->start_ns = world.now;
        break;
    }
}

static void delay_long_sample(struct machine *machine)
{
    const struct scenario_event *event = run.long_sample_event;
    const struct gradwire_task *task = &machine->script.task;

    if (!event || task->kind != GRADWIRE_TASK_COMPUTE ||
        !machines_have(event->machines, (uint32_t)(machine - world.machines)))
        return;
    for (size_t i = 0; i < task->samples_count; i++) {
        if (run.long_sample == UINT64_MAX)
            run.long_sample = task->samples[i];
        if (run.long_sample == task->samples[i])
            machine->script.ready_ns += event->duration_ns;
    }
}

/* Returns the step or the time of an event's next occurrence, or UINT64_MAX. */
static uint64_t next_occurrence(uint32_t idx)
{
    const struct scenario_event *event = &run.scenario->events[idx];

    if (run.is_timed || run.occurrences[idx] == event->times || !(event->machines & run.machines))
        return UINT64_MAX;
    return (event->counts_steps ? 0 : origin_ns) + event->first +
           run.occurrences[idx] * event->period;
}

static void apply_due_events(void)
{
    world.fault_ns = UINT64_MAX;
    for (uint32_t i = 0; i < run.scenario->events_count; i++) {
        const struct scenario_event *event = &run.scenario->events[i];
        const uint64_t now =
            event->counts_steps ? run.samples / run.scenario->job.batch : world.now;

        for (; next_occurrence(i) <= now; run.occurrences[i]++)
            for (uint32_t idx = 0; idx < HUB; idx++)
                if (machines_have(event->machines & run.machines, idx))
                    apply_event(event, idx);
        if (!event->counts_steps && next_occurrence(i) < world.fault_ns)
            world.fault_ns = next_occurrence(i);
    }
}

/* ---------- ending early ---------- */

/* Whether an event is left, or a machine that does not work may yet be tried. */
static bool may_change(const struct observed_plan *plan)
{
    for (uint32_t i = 0; i < run.scenario->events_count; i++)
        if (next_occurrence(i) != UINT64_MAX)
            return true;
    for (uint32_t idx = 0; idx < HUB; idx++) {
        const struct machine *machine = &world.machines[idx];
        const bool works = machines_have(plan->working, idx) &&
                           machine->script.participant.caller.work.samples > 0;

        if (machine->start_ns != UINT64_MAX || (machine->worker && !works))
            return true;
    }
    return world.now < run.calm_ns;
}

static bool needs_whole_run(void)
{
    const struct scenario *scenario = run.scenario;
    const bool learns_length = scenario->job.loops > 1 && !scenario->job.is_planned;
    bool counts_changes = false;

    for (uint32_t i = 0; i < scenario->expectations_count; i++) {
        const enum subject subject = scenario->expectations[i].subject;

        counts_changes |=
            subject == EXPECT_VIEWS || subject == EXPECT_TRANSFERS || subject == EXPECT_PAUSE;
    }
    /* With their own data, fast members finish early, so the pace changes. */
    return scenario->job.has_own_data || run.simulation->is_whole || scenario->is_whole ||
           (!run.simulation->fixed && (learns_length || counts_changes));
}

static bool is_steady(const struct trend *trend)
{
    const double exchanges_min =
        run.scenario->job.cost_spread > 0 ? STEADY_EXCHANGES_WITH_COSTS : STEADY_EXCHANGES;

    return trend->span.exchanges >= exchanges_min &&
           (run.simulation->fixed || trend->span.time_ns >= default_steady_ns) &&
           fabs(trend->later_ns - trend->earlier_ns) <= steady_tolerance * trend->step_ns;
}

static bool is_behind(const struct trend *trend)
{
    const struct fixed_plan *fixed = run.simulation->fixed;
    const struct mark *latest = &run.observer.latest;
    const double steps_left = run.scenario->job.steps - latest->steps;
    double step_ns = fixed->least_step_ns, time_ns = latest->time_ns;

    if (trend && trend->span.exchanges >= HOPELESS_EXCHANGES)
        step_ns = fmax(step_ns, fmin(trend->earlier_ns, trend->later_ns) / hopeless_ratio);
    time_ns += steps_left * step_ns;
    return fixed->least_factor * time_ns > run.simulation->time_to_beat_ns;
}

static void exit_if_decided(void)
{
    struct observer *observer = &run.observer;
    struct trend trend;
    const bool has_trend = !needs_whole_run() && observer_trend(observer, &trend);

    observer->outcome->is_abandoned = run.simulation->fixed && is_behind(has_trend ? &trend : NULL);
    if (!observer->outcome->is_abandoned && !(has_trend && is_steady(&trend)))
        return;
    observer_finish(observer, observer->latest.time_ns, has_trend ? &trend : NULL);
    _exit(0);
}

/* ---------- observing ---------- */

static struct observed_plan plan_of(const struct elastic_view *view)
{
    struct observed_plan plan = {.mode = view->is_local ? ELASTIC_LOCAL : ELASTIC_SYNC,
                                 .codec = view->is_local ? (enum codec_kind)view->codec
                                                         : view->gradient_codec,
                                 .overlaps = view->overlaps,
                                 .members = view->size,
                                 .batch = view->is_local ? 0 : view->batch};

    for (uint32_t rank = 0; view->is_local && rank < view->size; rank++)
        plan.batch += view->members[rank].share;
    for (uint32_t idx = 0; idx < HUB; idx++) {
        const struct participant *p = &world.machines[idx].script.participant;

        if (!world.machines[idx].worker || p->view_number == 0)
            continue;
        plan.working |= (uint32_t)(p->view.rank < p->view.size) << idx;
        plan.standing_by |= (uint32_t)elastic_view_is_standby(&p->view) << idx;
    }
    return plan;
}

/* The first member that applies an exchange stands for the group. */
static void observe_exchange(const struct script *script)
{
    const struct observed_plan plan = plan_of(&script->participant.view);

    run.samples = script->trainer.progress.samples;
    observer_on_exchange(&run.observer, &plan,
                         (struct mark){.time_ns = (double)(world.now - origin_ns),
                                       .steps = (double)run.samples / run.scenario->job.batch,
                                       .exchanges = run.observer.latest.exchanges + 1});
    if (may_change(&plan))
        observer_on_disturbance(&run.observer);
    exit_if_decided();
    world.limit_ns = world.now + (uint64_t)stall_max_ns;
    world.fault_ns = world.now; /* an event may be due at this step */
}

static void after_turn(struct machine *machine)
{
    const struct script *script = &machine->script;
    struct outcome *outcome = run.observer.outcome;

    if (run.is_timed)
        return;
    if (!machine->worker) {
        if (world.job->view != run.view && !run.simulation->fixed)
            observer_on_disturbance(&run.observer);
        outcome->views += world.job->view != run.view;
        outcome->transfers = world.job->transfers;
        run.view = world.job->view;
        return;
    }
    require(!script->has_failed, script->trainer.failure.text);
    /* A late member may be on standby only between two exchanges. */
    if (script->participant.view_number != 0 &&
        elastic_view_is_standby(&script->participant.view) &&
        run.observer.latest.steps < run.scenario->job.steps)
        outcome->stood_by |= 1u << (machine - world.machines);
    if (script->trainer.progress.samples > run.samples)
        observe_exchange(script);
    run.is_timed = script_has_left_loops(script);
    if (run.is_timed)
        observer_finish(&run.observer, (double)(world.now - origin_ns), NULL);
}

/* ---------- the child process ---------- */

/* Every so many steps have a mean cost of exactly 1, so that a trend of a few dozen steps holds for
 * the whole run. */
static const float *draw_costs(const struct scenario_job *job, size_t count)
{
    enum { BLOCK_STEPS = 8 };
    const size_t block = (size_t)BLOCK_STEPS * job->batch;
    float *costs = calloc(count, sizeof *costs);

    require(costs, "out of memory");
    world_draw_spread_costs(costs, count, job->cost_spread);
    for (size_t first = 0; first < count; first += block) {
        const size_t end = first + block < count ? first + block : count;
        float sum = 0;

        for (size_t i = first; i < end; i++)
            sum += costs[i];
        for (size_t i = first; i < end; i++)
            costs[i] *= (float)(end - first) / sum;
    }
    return costs;
}

static void set_up_job(const struct scenario_job *job, const struct fixed_plan *fixed)
{
    const size_t state_vectors = job->optimizer == OPTIMIZER_ADAPTIVE ? 3 : 2;
    const size_t state_floats = state_vectors * job->parameters;
    const uint32_t loop_steps = job->steps / job->loops;
    const uint64_t samples = (uint64_t)loop_steps * job->batch;
    /* Mode local would lift the limits that mode auto puts on rounds. */
    const bool forces_rounds = fixed && fixed->mode == ELASTIC_LOCAL && job->mode == ELASTIC_AUTO;

    world.plan = (struct script_plan){
        .model = {.count = job->parameters,
                  .parameters = job->parameters,
                  .mode = fixed && !forces_rounds ? fixed->mode : (enum elastic_mode)job->mode,
                  .codec = fixed ? fixed->codec : job->codec,
                  .optimizer = (enum elastic_optimizer)job->optimizer,
                  .hands_in_early = job->overlaps,
                  .is_fine_tuning = job->is_fine_tuning,
                  .description = "model: blank"},
        .passes = {{.samples = samples,
                    .epochs = 1,
                    .batch = job->batch,
                    .micro_batch = job->micro_batch,
                    .steps = job->has_own_data ? loop_steps : 0,
                    .avoids_single_samples = job->has_batch_norm,
                    .has_own_data = job->has_own_data}},
        .costs = {job->cost_spread > 0 ? draw_costs(job, samples) : NULL},
        .planned_steps = job->is_planned ? job->steps : 0,
        .blank = {job->loops, job->pass_samples, job->has_no_matrices,
                  calloc(state_floats, sizeof(float)), state_floats}};
    require(world.plan.blank.state, "out of memory");
    world.directory.forces_rounds = forces_rounds;
    world.use_all = fixed || job->use_all;
}

static void set_up_machines(const struct scenario *scenario)
{
    const struct rdt_link_config hub_link = {.delay_ns = scenario->machines[0].link.delay_ns};

    for (uint32_t idx = 0; idx < scenario->machines_count; idx++) {
        const struct scenario_machine *machine = &scenario->machines[idx];

        if (!machines_have(run.machines, idx))
            continue;
        run.speeds[idx] = 1;
        world_set_uplink(&world.machines[idx], &machine->link);
        set_link(idx, &machine->link);
        world.machines[idx].start_ns = origin_ns + machine->start_ns;
        world.nodes += machine->start_ns == 0;
        world.limit_ns += machine->start_ns;
    }
    world.nodes += world.nodes == 0;
    world_set_uplink(&world.machines[HUB], &hub_link);
    world.machines[HUB].start_ns = origin_ns - millisecond;
    if (scenario->has_medium) {
        require(rdt_link_open(&world.medium, &scenario->medium, 0) == 0, "out of memory");
        change_link(world.medium, scenario->medium, HUB);
    }
}

static _Noreturn void simulate(const struct simulation *simulation, struct outcome *outcome)
{
    static const struct world_hooks hooks = {.open_script = open_script,
                                             .strike = apply_due_events,
                                             .after_script = delay_long_sample,
                                             .after_turn = after_turn};
    const struct scenario *scenario = simulation->scenario;

    setrlimit(RLIMIT_CORE, &(struct rlimit){0, 0});
    setrlimit(RLIMIT_CPU, &(struct rlimit){CPU_MAX_S, CPU_MAX_S + 1});
    run.simulation = simulation;
    run.scenario = run.observer.scenario = scenario;
    run.observer.outcome = outcome;
    run.machines =
        simulation->fixed ? simulation->fixed->machines : scenario_all_machines(scenario);
    world_open(simulation->seed, &hooks, simulation->is_verbose);
    world.directory.policy = &simulation->policy;
    world.skips_idle_turns = true;
    world.views_max = VIEWS_MAX;
    world.limit_ns = (uint64_t)stall_max_ns;
    set_up_job(&scenario->job, simulation->fixed);
    set_up_machines(scenario);
    apply_due_events();
    world_run();
    require(world.code == EXIT_DONE && run.is_timed, "the run has failed");
    _exit(0);
}

/* ---------- the parent ---------- */

/* Reads and closes the child's stderr. */
static void read_last_line(int fd, bool is_verbose, char last[SCENARIO_WHY_MAX])
{
    FILE *file = fdopen(fd, "r");
    char line[SCENARIO_WHY_MAX];

    require(file, "out of memory");
    while (fgets(line, sizeof line, file)) {
        if (is_verbose)
            fputs(line, stdout);
        text_format(last, SCENARIO_WHY_MAX, "%.*s", (int)strcspn(line, "\n"), line);
    }
    fclose(file);
}

struct outcome simulation_run(const struct simulation *simulation)
{
    struct outcome *shared =
        mmap(NULL, sizeof *shared, PROT_READ | PROT_WRITE, MAP_SHARED | MAP_ANONYMOUS, -1, 0);
    char last_line[SCENARIO_WHY_MAX] = "";
    int ends[2] = {-1, -1}, status = 0;

    require(shared != MAP_FAILED && pipe(ends) == 0, "cannot prepare a child process");
    fflush(NULL);
    const pid_t child = fork();

    require(child >= 0, "cannot start a child process");
    if (child == 0) {
        dup2(ends[1], STDERR_FILENO);
        close(ends[0]);
        simulate(simulation, shared);
    }
    close(ends[1]);
    read_last_line(ends[0], simulation->is_verbose, last_line);
    require(waitpid(child, &status, 0) == child, "cannot wait for a child process");
    struct outcome outcome = *shared;

    munmap(shared, sizeof *shared);
    if (status != 0)
        text_format(outcome.failure, sizeof outcome.failure, "%s (%s)", last_line,
                    WIFSIGNALED(status) ? strsignal(WTERMSIG(status)) : "exited");
    return outcome;
}
