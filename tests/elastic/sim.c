/* SPDX-License-Identifier: MIT */
/* sim_elastic FIRST COUNT [costs|gradients|layouts]: elastic groups in virtual time, one for each
 * seed, with the production coordinator and members.  With `gradients`, those are compressed or
 * sent early.  With `layouts`, members share hosts and zones in all those kinds of runs.  A single
 * seed prints its events. */
#include "world.h"

#include <cluster/util/text.h>

#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>

enum { FAULTS_MAX = 6, COMPARED_WITHIN = 70 /* exchanges */ };
enum drawn_mishap { KILL, LEAVE, HANG, OUTAGE, POISON, DRIFT };

static bool has_costs, varies_gradients, has_layouts;

static struct setup {
    bool has_faults, has_drifted, has_unequal_hardware, has_skipped;
    enum { ANY_LINKS, RECOVERING_LINKS, SLOW_NEWCOMER, SLOW_ROUNDS } scenario;
    bool has_switched, has_cut_off, has_paused_too_long;
    uint32_t faults;
    const struct machine *hanging;
    uint64_t cut_off_ns; /* when that machine last lacked its coordinator */
} setup;

static struct {
    uint32_t standby, admitted, realigned, switched, refused, poisoned, restarted, exact;
    uint32_t stopped, paced, tried, returned, overtaken, spilled, previewed, equalized;
    uint64_t shared_turns, foreseen, unforeseen, compressed, overlapped, retracted;
} seen;

/* ---------- processes ---------- */

static void on_event(const struct event *event)
{
    seen.standby += event->kind == EVENT_STANDBY;
    seen.admitted += event->kind == EVENT_ACTIVE;
    seen.realigned += strstr(event->text, "the weights differ") != NULL;
    /* The long pauses of these scripts can add up to a missed deadline, which costs their work. */
    if (setup.scenario == SLOW_ROUNDS && strstr(event->text, "its script held up the group"))
        setup.has_paused_too_long = true;
    if (event->kind != EVENT_DECISION || world.plan.model.mode != ELASTIC_AUTO)
        return;
    seen.switched += strstr(event->text, "mode=local") != NULL;
    seen.returned += strstr(event->text, "mode=sync") != NULL;
    seen.tried += world.job->life.step == 0;
    for (uint32_t i = 0; setup.scenario == RECOVERING_LINKS && i < MACHINES; i++)
        rdt_link_set(world.machines[i].link, &(struct rdt_link_config){.seed = world.seed + i});
    setup.has_switched = true;
}

static void on_close(const struct machine *machine)
{
    seen.compressed += machine->script.compressed_steps;
    seen.overlapped += machine->script.trainer.overlap.steps;
    seen.retracted += machine->script.trainer.overlap.retractions;
    seen.foreseen += machine->script.foreseen;
    seen.unforeseen += machine->script.unforeseen;
}

static bool home_ends_passes(void)
{
    return world.seed % 7 < 3 && world.seed / 8 % 2 == 1;
}

static void open_script(struct machine *machine, uint64_t instance)
{
    const ptrdiff_t idx = machine - world.machines;

    machine->plan = world.plan;
    if (machine->is_stranger)
        text_format(machine->plan.model.description, ELASTIC_DESCRIPTION_MAX, "model: another");
    for (uint32_t i = 0; i < SCRIPT_PASSES && idx == 1; i++)
        if (machine->plan.passes[i].has_own_data && !setup.has_faults)
            machine->plan.passes[i].samples = (machine->plan.passes[i].samples + 3) / 4;
    script_open(&machine->script, &machine->plan, instance, draw(2));
    machine->script.may_stop = world.plan.stop_step > 0 && (idx % 2 == 0 || world.seed % 8 == 1);
    machine->script.uses_barrier = world.seed % 5 < 2 || (world.seed % 5 == 2 && idx % 2 == 0);
    machine->script.sample_ns = machine->sample_ns;
    machine->script.pause_ns = world.seed % 3 * millisecond / 2;
    if (setup.scenario == SLOW_ROUNDS)
        machine->script.pause_ns = (uint64_t)idx % 2 * 100 * millisecond;
    machine->script.rounds_differently = setup.has_unequal_hardware && idx == 1;
    machine->script.repeats_passes = true;
    machine->script.can_save = world.seed % 6 > 0;
    machine->script.participant.is_home = world.seed % 7 < 3 && idx == (ptrdiff_t)(world.seed % 7);
    machine->script.participant.ends_passes = home_ends_passes();
    machine->script.participant.refresh_ns = 3 * second;
}

/* ---------- faults ---------- */

static void strike(void)
{
    const bool drifts = world.plan.model.mode == ELASTIC_SYNC && !varies_gradients && draw(6) == 0;
    const uint32_t idx = drifts ? draw(world.nodes) : draw(5) ? draw(HUB) : HUB;
    const uint64_t until_ns = world.now + (1 + draw(draw(3) ? 4000 : 20000)) * millisecond;
    const enum drawn_mishap mishap = drifts       ? DRIFT
                                     : idx == HUB ? (draw(2) ? KILL : OUTAGE)
                                                  : (enum drawn_mishap)draw(DRIFT);
    struct machine *machine = &world.machines[idx];

    world.fault_ns =
        --setup.faults > 0 ? world.now + draw(draw(2) ? 60 : 3000) * millisecond : UINT64_MAX;
    if (!machine->member.running || mishap == KILL || mishap == LEAVE)
        machine->start_ns = until_ns;
    if (!machine->member.running)
        return;
    seen.restarted += idx == HUB && mishap == KILL;
    if (mishap == POISON) {
        machine->script.makes_nan = true;
    } else if (mishap == DRIFT) {
        machine->script.state.weights[SCRIPT_MARKS_MAX] += 1;
        setup.has_drifted = true;
        machine->drift_position = machine->script.trainer.applied + 1;
    } else {
        const enum mishap leaving[] = {MISHAP_CLOSE, MISHAP_SIGNAL, MISHAP_DRAIN};
        const enum mishap kinds[] = {MISHAP_KILL, leaving[world.seed % 3], MISHAP_HANG,
                                     MISHAP_OUTAGE};

        world_strike(machine, kinds[mishap], until_ns);
    }
}

/* ---------- checks during a run ---------- */

static void on_exit_of(struct machine *machine)
{
    const struct script *script = &machine->script;

    if (machine->is_stranger && machine->member.code == WORKER_NOT_STARTED) {
        require(strstr(machine->member.text, "'model: another'"), machine->member.text);
        seen.refused++;
    } else if (script->has_failed && !script->participant.is_released) {
        require(script->makes_nan && script->trainer.failure.code == GRADWIRE_ENUMERIC,
                script->trainer.failure.text);
        machine->start_ns = world.now + second;
        seen.poisoned++;
    } else {
        const struct participant *p = &script->participant;
        /* The run does not wait for an idle member whose state would take more than 3 s. */
        const bool is_link_slow =
            p->rate.bytes_per_s > 0 && 3 * p->rate.bytes_per_s < 12 * p->model.count;
        const bool is_excused = setup.has_faults || (p->view.rank >= p->view.size && is_link_slow);

        require(machine->member.code != WORKER_NOT_STARTED || world.is_over, machine->member.text);
        require(!script->has_failed || is_excused, script->trainer.failure.text);
    }
}

/* Active members compare their weights, so a drifted one does not stay in a view for long. */
static void check_drift(const struct machine *machine)
{
    const struct participant *p = &machine->script.participant;
    const uint64_t since = p->view.start.position > machine->drift_position
                               ? p->view.start.position
                               : machine->drift_position;

    if (machine->drift_position > 0 && p->phase == VIEW_RUNNING && p->view.size > 1 &&
        p->log.end.position > since + COMPARED_WITHIN) {
        for (const struct machine *at = world.machines; at < world.machines + HUB; at++) {
            const bool is_in_step = at->worker && at->script.participant.phase == VIEW_RUNNING &&
                                    history_equal(at->script.participant.log.end, p->log.end) &&
                                    at->drift_position <= since &&
                                    at->script.trainer.applied == machine->script.trainer.applied;

            require(!is_in_step ||
                        memcmp((const void *)&at->script.state,
                               (const void *)&machine->script.state, sizeof at->script.state) == 0,
                    "a drifted member was not aligned again");
        }
    }
}

static double own_fraction_left(const struct trainer *t)
{
    return (double)own_data_left(&t->own, &t->progress, 0) / (double)t->own.size;
}

/* No member's own data ends while another has much left. */
static void check_pace(const struct machine *machine)
{
    const struct trainer *own = &machine->script.trainer;

    if (own->own.size < 100 || own_fraction_left(own) > 0)
        return;
    for (const struct machine *at = world.machines; at < world.machines + HUB; at++) {
        const struct trainer *other = &at->script.trainer;

        if (at == machine || !at->worker || other->own.size < 100 || other->applied != own->applied)
            continue;
        require(own_fraction_left(other) < 0.2, "a member's own data ended early");
        seen.paced++;
    }
}

/* A late member's own data adds no steps.  Each member may begin one step before it learns that the
 * group has enough, and a small share is rounded up to two samples. */
static void check_own_steps(const struct machine *machine)
{
    const struct progress *progress = &machine->script.trainer.progress;
    const struct pass_settings *pass = &progress->settings;

    if (!progress->is_open || !pass->has_own_data || pass->steps == 0)
        return;
    const uint64_t samples_max = ((uint64_t)pass->steps + 1) * pass->batch + UINT64_C(2) * HUB;

    require(progress->used <= samples_max, "own data has lengthened a pass with a number of steps");
}

/* What the caller has applied stays in memory only for a member that is one exchange behind, or
 * until it is in a file.  Small entries do not count. */
static void check_memory(const struct machine *machine)
{
    const struct participant *p = &machine->script.participant;
    const struct trainer *t = &machine->script.trainer;
    size_t len = 0;

    for (uint64_t at = p->log.end.position - p->log.count; !p->snapshot && at < t->applied; at++) {
        const struct block *block = update_log_at(&p->log, at);

        len +=
            block->bytes && block->len > p->log.large_len && at + 2 < t->applied ? block->len : 0;
        seen.spilled += !block->bytes && p->donor.count > 0;
    }
    require(len == 0, "large entries pile up in memory");
    for (uint32_t i = 0; i < p->donor.count; i++)
        seen.overtaken += p->donor.list[i].overtaken > 0 && p->donor.list[i].is_snapshot;
}

/* All other members of its view wait for a snapshot from its script, so none could take over. */
static bool is_sole_holder(const struct machine *machine)
{
    const struct participant *p = &machine->script.participant;
    uint32_t waiting = 0;

    for (const struct outgoing *out = p->donor.list; out < p->donor.list + p->donor.count; out++)
        waiting += out->rank < p->view.size && out->state == OUTGOING_NEEDS_SNAPSHOT;
    return waiting + 1 == p->view.size;
}

/* In some runs, one script hangs after it has handed in a part of its gradient.  Only the
 * coordinator can end its exchange, so the limit starts again after an outage. */
static void hang_in_gradient(struct machine *machine)
{
    const struct script *script = &machine->script;

    if (world.seed % 4 == 2 && setup.has_faults && !setup.hanging &&
        script->participant.view.size > 1 && script->task.kind == GRADWIRE_TASK_GET_GRADIENT &&
        script->task.first > 0 && script->trainer.applied > 10) {
        setup.hanging = machine;
        machine->hung_until_ns = world.now + 30 * second;
    }
    if (setup.hanging != machine || world.now >= machine->hung_until_ns)
        return;
    if (worker_is_cut_off(machine->worker))
        setup.cut_off_ns = world.now;
    const uint64_t task_ns = script->trainer.task_ns;
    const uint64_t since_ns = setup.cut_off_ns > task_ns ? setup.cut_off_ns : task_ns;

    require(!script->participant.exchange.is_started || script->participant.reported.is_stalled ||
                is_sole_holder(machine) || world.now < since_ns + 15 * second,
            "a hung member holds up the group");
}

/* In some runs, a member is cut off when another has just finished the last round. */
static void cut_off_in_last_round(const struct machine *finished)
{
    if (world.seed % 20 != 17 || finished->script.participant.is_local || setup.has_cut_off)
        return;
    for (struct machine *at = world.machines; at < world.machines + HUB && !setup.has_cut_off;
         at++) {
        const struct participant *p = &at->script.participant;

        setup.has_cut_off =
            at->worker && p->exchange.is_started && p->exchange.offer.contribution.ends_rounds &&
            p->log.end.position + 1 == finished->script.participant.log.end.position;
        at->dark_until_ns = setup.has_cut_off ? world.now + 4 * second : at->dark_until_ns;
    }
    setup.has_faults |= setup.has_cut_off;
}

static bool has_ended_rounds(const struct participant *p)
{
    return p->view.ends_rounds && p->exchanges > 0 && !p->is_local;
}

/* Equal histories promise equal states, but rounds leave each member its own optimizer state. */
static void check_end_of_rounds(const struct machine *machine)
{
    const struct participant *own = &machine->script.participant;

    if (!has_ended_rounds(own))
        return;
    for (const struct machine *at = world.machines; at < world.machines + HUB; at++) {
        const struct participant *other = &at->script.participant;

        if (at != machine && at->worker && has_ended_rounds(other))
            require(!history_equal(own->log.end, other->log.end),
                    "two members have the same history after their rounds");
    }
}

static void after_script(struct machine *machine)
{
    check_drift(machine);
    check_pace(machine);
    check_own_steps(machine);
    seen.previewed += machine->script.trainer.rounds.previewed > 0;
    seen.equalized += machine->script.trainer.rounds.rule.flops > 0;
    setup.has_skipped |= machine->script.trainer.note[0] != '\0';
}

static void after_turn(struct machine *machine)
{
    if (!machine->worker || !machine->script.participant.is_connected)
        return;
    const struct elastic_view *view = &machine->script.participant.view;

    seen.shared_turns += has_layouts && !layout_is_flat(&view->layout, view->size);
    check_memory(machine);
    check_end_of_rounds(machine);
    hang_in_gradient(machine);
    require(setup.scenario != RECOVERING_LINKS || setup.has_faults || setup.has_switched ||
                !machine->script.participant.exchange.offer.block,
            "a gradient was sent over a slow link");
    cut_off_in_last_round(machine);
}

/* ---------- a run ---------- */

static void draw_script(struct script_plan *plan)
{
    *plan = (struct script_plan){
        .model = {.count = draw(4) ? SCRIPT_MARKS_MAX + 100 : SCRIPT_FLOATS_MAX,
                  .mode = (enum elastic_mode)draw(ELASTIC_MODES),
                  .description = "model: marks"}};
    plan->model.codec =
        plan->model.mode == ELASTIC_SYNC || draw(2) ? CODEC_F32 : STRATEGY_CODEC_AUTO;
    plan->bucket_floats = plan->model.count / (1 + world.seed % 23);
    plan->lists_tensors = world.seed % 7 < 5;
    plan->uses_files = world.seed % 11 < 7;
    const bool has_own_data = plan->model.mode == ELASTIC_LOCAL && draw(5) == 0;

    for (uint32_t i = 0; i < SCRIPT_PASSES; i++) {
        struct pass_settings *pass = &plan->passes[i];

        pass->samples = (i == 0 ? 300 : 1) + draw(200);
        pass->epochs = i == 0 ? 3 : 1 + draw(2);
        pass->batch = 4 + draw(12);
        pass->micro_batch = 1 + draw(draw(4) ? 3 : pass->batch);
        pass->has_own_data = has_own_data;
        pass->avoids_single_samples = world.seed % 2 == 1;
    }
    if (world.seed % 3 == 0)
        plan->passes[0].steps = (uint32_t)(world.seed % 7 + 600 / plan->passes[0].batch);
    if (world.seed % 4 == 1)
        plan->stop_step = 20 + world.seed % 150;
}

static void draw_world(void)
{
    const uint64_t delay_ns = draw(draw(2) ? 200000 : 20000000);

    draw_script(&world.plan);
    world.nodes = 1 + draw(4);
    world.use_all = draw(3) == 0;
    setup.faults = draw(4) ? 1 + draw(FAULTS_MAX) : 0;
    setup.has_faults = setup.faults > 0;
    world.fault_ns = setup.has_faults ? second + draw(4000) * millisecond : UINT64_MAX;
    for (uint32_t i = 0; i < MACHINES; i++) {
        struct machine *machine = &world.machines[i];
        struct rdt_link_config link = {.reorder = 0.02, .seed = world.seed * MACHINES + i};

        link.loss = 0.02 * draw(3);
        link.delay_ns = delay_ns;
        link.rate_bps = draw(8) ? 0 : 8000000;
        rdt_link_set(machine->link, &link);
        machine->sample_ns = (draw(4) ? 8 + draw(4) : 1 + draw(60)) * millisecond;
        machine->is_behind_nat = i != HUB && draw(4) == 0;
        machine->start_ns = second + draw(100) * millisecond;
        if (i >= world.nodes && i != HUB)
            machine->start_ns = draw(2) ? UINT64_MAX : (2 + draw(6)) * second;
    }
    /* It would be the run's only model if it came when nobody else is there. */
    world.machines[HUB - 1].is_stranger = !setup.has_faults && draw(2);
    setup.has_unequal_hardware = world.plan.model.mode == ELASTIC_AUTO && world.seed % 2 == 0;
}

/* What random links and speeds seldom bring about. */
static void set_scenario(void)
{
    const struct rdt_link_config slow = {.rate_bps = (2 + world.seed % 7) * 500000,
                                         .seed = world.seed};
    struct script_plan *plan = &world.plan;

    setup.scenario = world.seed % 10 == 7   ? RECOVERING_LINKS
                     : world.seed % 10 == 4 ? SLOW_NEWCOMER
                                            : ANY_LINKS;
    if (setup.scenario == ANY_LINKS)
        return;
    plan->model.count = SCRIPT_FLOATS_MAX;
    plan->model.mode = setup.scenario == RECOVERING_LINKS ? ELASTIC_AUTO : ELASTIC_SYNC;
    plan->model.codec = STRATEGY_CODEC_AUTO;
    plan->bucket_floats = SCRIPT_FLOATS_MAX / 20;
    for (uint32_t i = 0; i < SCRIPT_PASSES; i++) {
        plan->passes[i].has_own_data = false;
        plan->passes[i].batch = 6;
        plan->passes[i].micro_batch = 1;
        /* With costs a share is one micro-batch, and batch norm forbids rounds of such small ones.
         */
        if (has_costs && setup.scenario == RECOVERING_LINKS)
            plan->passes[i].avoids_single_samples = false;
    }
    plan->passes[0].steps = 0;
    setup.has_unequal_hardware = false;
    world.nodes = 2;
    if (world.use_all) /* every step then waits for the slow link */
        world.limit_ns *= 2;
    for (uint32_t i = 0; i < HUB; i++) {
        struct machine *machine = &world.machines[i];

        machine->sample_ns = 40 * millisecond;
        machine->is_stranger = false;
        machine->start_ns = i < world.nodes ? second : i == world.nodes ? 3 * second : UINT64_MAX;
        if (setup.scenario == RECOVERING_LINKS || i == world.nodes)
            rdt_link_set(machine->link, &slow);
    }
}

/* Buckets travel in turn, and a stop may overtake the offer of a member that merges slowly. */
static void set_slow_rounds(void)
{
    const struct rdt_link_config slow = {.rate_bps = (1 + world.seed % 7) * 500000,
                                         .seed = world.seed};
    struct script_plan *plan = &world.plan;

    setup.scenario = SLOW_ROUNDS;
    plan->model.mode = ELASTIC_LOCAL;
    plan->model.count = SCRIPT_FLOATS_MAX;
    plan->model.codec = world.seed % 2 ? CODEC_INT4 : CODEC_F32;
    plan->bucket_floats = SCRIPT_FLOATS_MAX / 20;
    plan->stop_step = 20 + world.seed % 50;
    world.nodes += world.nodes == 1;
    setup.has_unequal_hardware = setup.has_faults = false;
    world.fault_ns = UINT64_MAX;
    for (uint32_t i = 0; i < HUB; i++) {
        if (i < world.nodes)
            world.machines[i].start_ns = second;
        world.machines[i].is_stranger = false;
        rdt_link_set(world.machines[i].link, &slow);
    }
}

/* Exact gradients, those that mode auto chooses, or each codec, on links that need them. */
static void set_slow_gradients(void)
{
    static const uint32_t codecs[] = {CODEC_F32, STRATEGY_CODEC_AUTO, CODEC_ROT8, CODEC_ROT4,
                                      CODEC_ROT6};
    struct script_plan *plan = &world.plan;

    script_plan_state_parameters(plan);
    plan->model.codec = codecs[world.seed % 5];
    plan->model.mode = plan->model.codec == CODEC_F32 ? ELASTIC_SYNC : ELASTIC_AUTO;
    plan->bucket_floats = plan->model.count / (1 + world.seed % 23);
    plan->checks_totals = true;
    plan->passes[0].epochs = 1;
    plan->passes[0].has_own_data = plan->passes[1].has_own_data = false;
    plan->passes[0].steps = 0;
    has_costs = draw(2);
    setup.has_unequal_hardware = false;
    for (uint32_t i = 0; i < HUB; i++) {
        struct rdt_link_config link = {.reorder = 0.02, .seed = world.seed * MACHINES + i};

        link.loss = 0.01 * draw(3);
        link.delay_ns = draw(5000000);
        link.rate_bps = (plan->model.mode == ELASTIC_SYNC ? 12U : 2U) * 1000000 + draw(10000000);
        rdt_link_set(world.machines[i].link, &link);
        world.machines[i].sample_ns *= 4;
    }
}

/* In some runs, only one of the passes has them. */
static void give_costs(void)
{
    static float costs[SCRIPT_MARKS_MAX];
    const uint32_t plain_pass = draw(4 * SCRIPT_PASSES);

    world_draw_costs(costs, SCRIPT_MARKS_MAX);
    for (uint32_t i = 0; i < SCRIPT_PASSES; i++)
        if (i != plain_pass && !world.plan.passes[i].has_own_data)
            world.plan.costs[i] = costs;
}

static struct site *draw_site(uint64_t delay_ns)
{
    struct rdt_link_config link = {.delay_ns = delay_ns, .reorder = 0.02};

    link.seed = world.seed * SITES_MAX + world.sites.count;
    link.loss = 0.01 * draw(2);
    link.rate_bps = draw(2) ? 0 : 20000000 + draw(100000000);
    return sites_add(&world.sites, &link);
}

/* Each machine may be on the host or in the zone of an earlier one.  Some name a zone, which is
 * not always their own. */
static void draw_layout(void)
{
    const bool names_zones = draw(3) == 0;

    for (uint32_t i = 0; i < HUB; i++) {
        struct machine *machine = &world.machines[i];
        const struct machine *other = i > 0 && draw(3) ? &world.machines[draw(i)] : NULL;
        struct site **sites = machine->sites;

        sites[LAYOUT_ZONE] =
            other ? other->sites[LAYOUT_ZONE] : draw_site(draw(30) * millisecond / 2);
        sites[LAYOUT_HOST] = other && draw(2) ? other->sites[LAYOUT_HOST] : draw_site(0);
        if (names_zones)
            text_format(machine->zone.text, ZONE_NAME_LEN, "z%" PRIu32, draw(2));
        machine->is_stranger = false;
    }
    for (; setup.scenario == ANY_LINKS && world.nodes < HUB - 1; world.nodes++)
        world.machines[world.nodes].start_ns = second;
}

static void check_against_one_process(const struct script *result)
{
    require(has_costs ? world_counts_like_one_process(result) : world_equals_one_process(result),
            "the weights differ from those of one process");
    seen.exact++;
}

/* On unequal hardware, those that have averaged their weights. */
static bool must_agree(const struct script *script)
{
    return !setup.has_drifted &&
           (!setup.has_unequal_hardware ||
            (script->trainer.has_agreed && script->trainer.times.merge_ns > 0));
}

static void check_stopped(const struct script *result)
{
    const uint64_t steps = progress_steps(&result->trainer.progress, 0);

    seen.stopped++;
    if (world.plan.model.mode != ELASTIC_SYNC)
        return;
    require(steps >= world.plan.stop_step, "the run stopped early");
    require(world.seed % 8 != 1 || steps == world.plan.stop_step, "the run stopped late");
    if (!setup.has_drifted)
        check_against_one_process(result);
}

static void check_results(void)
{
    const struct script *first = NULL, *agreeing = NULL;
    uint64_t computed = world.computed;

    for (struct machine *at = world.machines; at < world.machines + HUB; at++) {
        computed += at->worker ? at->script.computed : 0;
        if (!at->worker || !script_has_finished(&at->script))
            continue;
        first = first ? first : &at->script;
        require(first->trainer.progress.is_stopped == at->script.trainer.progress.is_stopped,
                "the run stopped on only some members");
        require(at->script.single_samples == 0 || !world.plan.passes[0].avoids_single_samples ||
                    world.plan.passes[0].micro_batch == 1 || world.plan.passes[1].micro_batch == 1,
                "a micro-batch had a single sample");
        if (!must_agree(&at->script))
            continue;
        agreeing = agreeing ? agreeing : &at->script;
        require(memcmp((const void *)agreeing->state.weights,
                       (const void *)at->script.state.weights, sizeof first->state.weights) == 0,
                "the members' weights differ");
        require(at->script.trainer.has_agreed ||
                    memcmp((const void *)&agreeing->state, (const void *)&at->script.state,
                           sizeof first->state) == 0,
                "the members' optimizers differ after synchronous steps");
    }
    require(first, "no member has the result");
    if (first->trainer.progress.is_stopped) {
        check_stopped(first);
        return;
    }
    require(first->state.weights[SCRIPT_EDITED] == SCRIPT_EDITED,
            "a change between passes was lost or repeated");
    const struct pass_settings *pass = &world.plan.passes[0];
    const bool leaves_out = pass->has_own_data && (pass->steps > 0 || setup.has_skipped);

    require(leaves_out || script_has_used_every_sample(first),
            "a sample was not used exactly once");
    const uint64_t tried = elastic_is_probed(&world.plan.model) ? pass->batch : 0;

    require(setup.has_faults || setup.has_unequal_hardware || setup.has_paused_too_long ||
                computed - first->trainer.progress.samples <= tried,
            "work was repeated without a failure");
    if (world.plan.model.mode == ELASTIC_SYNC && !setup.has_drifted)
        check_against_one_process(first);
}

static void simulate(uint64_t seed, bool verbose)
{
    static const struct world_hooks hooks = {.open_script = open_script,
                                             .strike = strike,
                                             .on_event = on_event,
                                             .after_script = after_script,
                                             .after_turn = after_turn,
                                             .on_exit = on_exit_of,
                                             .on_close = on_close};

    world_open(seed, &hooks, verbose);
    setup = (struct setup){.faults = 0};
    if (has_layouts) {
        varies_gradients = seed % 3 == 1;
        has_costs = seed % 9 == 2;
    }
    draw_world();
    if (varies_gradients)
        set_slow_gradients();
    else if (seed % 13 == 3)
        set_slow_rounds();
    else
        set_scenario();
    if (has_costs)
        give_costs();
    if (has_layouts)
        draw_layout();
    world_run();
    require(setup.has_faults || world.results_saved == (seed % 6 > 0),
            "the result was not saved once");
    if (world.code == EXIT_DONE)
        check_results();
    world_close();
}

int main(int argc, char **argv)
{
    has_costs = argc == 4 && strcmp(argv[3], "costs") == 0;
    varies_gradients = argc == 4 && strcmp(argv[3], "gradients") == 0;
    has_layouts = argc == 4 && strcmp(argv[3], "layouts") == 0;
    require(argc == 3 || has_costs || varies_gradients || has_layouts,
            "usage: sim_elastic FIRST COUNT [costs|gradients|layouts]");
    const uint64_t first = strtoull(argv[1], NULL, 10), count = strtoull(argv[2], NULL, 10);

    for (uint64_t seed = first; seed < first + count; seed++)
        simulate(seed, count == 1);
    if (has_layouts) {
        require(count < 10 || (seen.shared_turns && seen.admitted && seen.exact && seen.compressed),
                "some kind of event never occurred");
        return 0;
    }
    if (varies_gradients) {
        fprintf(stderr,
                "compressed %" PRIu64 ", overlapped %" PRIu64 ", retracted %" PRIu64
                ", admitted %u, equal to one process %u\n",
                seen.compressed, seen.overlapped, seen.retracted, seen.admitted, seen.exact);
        require(count < 20 || (seen.compressed && seen.overlapped && seen.retracted &&
                               seen.admitted && seen.exact),
                "some kind of event never occurred");
        return 0;
    }
    fprintf(stderr,
            "standby %u, admitted %u, realigned %u, switched %u, refused %u, poisoned %u, "
            "restarted %u, equal to one process %u, stopped %u, paced %u, "
            "tried %u, returned %u, overtaken %u, spilled %u, previewed %u, equalized %u\n",
            seen.standby, seen.admitted, seen.realigned, seen.switched, seen.refused, seen.poisoned,
            seen.restarted, seen.exact, seen.stopped, seen.paced, seen.tried, seen.returned,
            seen.overtaken, seen.spilled, seen.previewed, seen.equalized);
    require(count < 100 ||
                (seen.standby && seen.admitted && seen.realigned && seen.switched && seen.refused &&
                 seen.poisoned && seen.restarted && seen.exact && seen.stopped && seen.paced),
            "some kind of event never occurred");
    require(count < 200 || has_costs ||
                (seen.tried && seen.returned && seen.overtaken && seen.spilled && seen.previewed &&
                 seen.equalized),
            "some kind of event never occurred");
    require(count < 100 || seen.foreseen > 20 * seen.unforeseen, "many forecasts were wrong");
    return 0;
}
