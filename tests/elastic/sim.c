/* SPDX-License-Identifier: MIT */
/* sim_elastic FIRST COUNT: elastic groups in virtual time, one for each seed, with the production
 * coordinator and members.  A single seed prints its events. */
#include "script.h"
#include "tests/regions.h"
#include "tests/sim/member.h"
#include "tests/sim/plan.h"

#include <cluster/util/text.h>
#include <coordinator/elastic/elastic.h>

#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>

static const uint64_t second = 1000000000, millisecond = 1000000;

enum { HUB = 5, MACHINES, FIRST_PORT = 9000, FAULTS_MAX = 6, COMPARED_WITHIN = 70 /* exchanges */ };
enum mishap { KILL, LEAVE, HANG, OUTAGE, POISON, DRIFT };

struct machine {
    struct sim_member member;
    struct worker *worker;
    struct script script;
    struct script_plan plan;
    struct rdt_link *link; /* towards it */
    uint64_t start_ns, dark_until_ns, hung_until_ns, sample_ns, drift_position;
    bool is_behind_nat, is_stranger, has_result;
};

static struct world {
    uint64_t seed, random, now;
    bool verbose, use_all, has_faults, has_drifted, has_unequal_hardware, has_skipped, is_over;
    enum { ANY_LINKS, RECOVERING_LINKS, SLOW_NEWCOMER, SLOW_ROUNDS } scenario;
    bool has_switched, has_cut_off;
    uint32_t nodes, faults;
    uint64_t fault_ns, run_id, computed;
    struct script_plan plan;
    struct machine machines[MACHINES];
    const struct machine *hanging;
    struct elastic *job;
} world;

static struct {
    uint32_t standby, admitted, realigned, switched, refused, poisoned, restarted, exact;
    uint32_t stopped, paced, tried, returned, overtaken, spilled, previewed, equalized;
    uint64_t foreseen, unforeseen;
} seen;

static void require(bool holds, const char *failure)
{
    if (holds)
        return;
    fprintf(stderr, "seed %" PRIu64 ": %s\n", world.seed, failure);
    abort();
}

static uint32_t draw(uint32_t count)
{
    return (uint32_t)(plan_random(&world.random) % count);
}

static struct rdt_addr addr_of(uint32_t idx)
{
    return rdt_addr_v4(10, 0, 0, (uint8_t)(idx + 1), (uint16_t)(FIRST_PORT + idx));
}

/* ---------- processes ---------- */

static void step(void *state, const struct input *input, uint64_t now_ns, struct actions *out)
{
    struct machine *machine = state;
    struct script *script = &machine->script;

    if (!machine->worker) {
        lifecycle_step(&world.job->life, input, now_ns, out);
        return;
    }
    participant_step(&script->participant, machine->worker, input, now_ns, out);
    if (participant_take_change(&script->participant) && script->is_waiting)
        script->ready_ns = now_ns;
}

static uint64_t deadline(const void *state)
{
    const struct machine *machine = state;

    return machine->worker ? participant_deadline(&machine->script.participant, machine->worker)
                           : lifecycle_deadline(&world.job->life);
}

static void run(void *state, void *job)
{
    worker_run(((struct machine *)state)->worker, job);
}

static void on_event(void *state, const struct event *event, uint64_t now_ns)
{
    if (world.verbose)
        fprintf(stderr, "%8.3f %td %s\n", (double)now_ns / 1e9,
                (struct machine *)state - world.machines, event->text);
    require(event->kind != EVENT_DISCONNECT || strstr(event->text, "refused"), event->text);
    require(!strstr(event->text, "protocol-error"), event->text);
    seen.standby += event->kind == EVENT_STANDBY;
    seen.admitted += event->kind == EVENT_ACTIVE;
    seen.realigned += strstr(event->text, "the weights differ") != NULL;
    if (event->kind != EVENT_DECISION || world.plan.model.mode != ELASTIC_AUTO)
        return;
    seen.switched += strstr(event->text, "mode=local") != NULL;
    seen.returned += strstr(event->text, "mode=sync") != NULL;
    seen.tried += world.job->life.step == 0;
    for (uint32_t i = 0; world.scenario == RECOVERING_LINKS && i < MACHINES; i++)
        rdt_link_set(world.machines[i].link, &(struct rdt_link_config){.seed = world.seed + i});
    world.has_switched = true;
}

static void on_record(void *state, const void *bytes, uint64_t now_ns)
{
    struct record record;

    (void)state;
    (void)now_ns;
    memcpy(&record, bytes, sizeof record);
    require(record.kind != RECORD_STEP || (record.loss > 0.99 && record.loss < 2.01),
            "a wrong loss");
}

static void close_member(struct machine *machine)
{
    member_end(&machine->member);
    if (!machine->worker)
        return;
    world.computed += machine->script.computed;
    seen.foreseen += machine->script.foreseen;
    seen.unforeseen += machine->script.unforeseen;
    worker_free(machine->worker);
    trainer_fini(&machine->script.trainer);
    machine->worker = NULL;
}

static void open_coordinator(void)
{
    const struct lifecycle_config config = {.members = {.run_id = ++world.run_id},
                                            .nodes = world.job && world.job->view ? 1 : world.nodes,
                                            .wait_ns = 1000 * second};

    seen.restarted += world.job != NULL;
    free(world.job);
    world.job = calloc(1, sizeof *world.job);
    require(world.job, "out of memory");
    elastic_init(world.job, &config, world.use_all);
    world.job->is_restart = config.nodes < world.nodes;
}

static void open_member(uint32_t idx, uint64_t instance)
{
    struct machine *machine = &world.machines[idx];
    const struct worker_config config = {.peers = {addr_of(HUB)},
                                         .peers_count = 1,
                                         .instance = instance,
                                         .name = {'m', (char)('0' + idx)},
                                         .threads = 1,
                                         .wait_ns = UINT64_MAX};

    machine->plan = world.plan;
    if (machine->is_stranger)
        text_format(machine->plan.model.description, ELASTIC_DESCRIPTION_MAX, "model: another");
    for (uint32_t i = 0; i < SCRIPT_PASSES && idx == 1; i++)
        if (machine->plan.passes[i].has_own_data && !world.has_faults)
            machine->plan.passes[i].samples = (machine->plan.passes[i].samples + 3) / 4;
    script_open(&machine->script, &machine->plan, instance, draw(2));
    machine->script.may_stop = world.plan.stop_step > 0 && (idx % 2 == 0 || world.seed % 8 == 1);
    machine->script.uses_barrier = world.seed % 5 < 2 || (world.seed % 5 == 2 && idx % 2 == 0);
    machine->script.sample_ns = machine->sample_ns;
    machine->script.pause_ns = world.seed % 3 * millisecond / 2;
    if (world.scenario == SLOW_ROUNDS)
        machine->script.pause_ns = idx % 2 * 100 * millisecond;
    machine->script.rounds_differently = world.has_unequal_hardware && idx == 1;
    require(participant_open_worker(&machine->worker, &machine->script.participant, &config) == 0,
            "out of memory");
}

static void start(uint32_t idx)
{
    struct machine *machine = &world.machines[idx];
    struct member_config config = {
        .name = "machine",
        .addr = addr_of(idx),
        .client = {machine, step, deadline, run, on_event, on_record, NULL},
        .transport = host_transport_config(24),
        .seed = plan_random(&world.random) | 1};

    config.transport.listen = true;
    config.transport.datagram_max = 8000;
    config.transport.busy_max = 12;
    config.transport.pool_bytes = 16 << 20;
    config.transport.allocator = regions_allocator();
    close_member(machine);
    if (idx == HUB)
        open_coordinator();
    else
        open_member(idx, config.seed);
    machine->start_ns = UINT64_MAX;
    member_start(&machine->member, &config, world.now);
}

/* ---------- faults ---------- */

static void strike(void)
{
    const bool drifts = world.plan.model.mode == ELASTIC_SYNC && draw(6) == 0;
    const uint32_t idx = drifts ? draw(world.nodes) : draw(5) ? draw(HUB) : HUB;
    const uint64_t until_ns = world.now + (1 + draw(draw(3) ? 4000 : 20000)) * millisecond;
    const enum mishap mishap = drifts       ? DRIFT
                               : idx == HUB ? (draw(2) ? KILL : OUTAGE)
                                            : (enum mishap)draw(DRIFT);
    struct machine *machine = &world.machines[idx];

    world.fault_ns =
        --world.faults > 0 ? world.now + draw(draw(2) ? 60 : 3000) * millisecond : UINT64_MAX;
    if (world.verbose)
        fprintf(stderr, "%8.3f %" PRIu32 " mishap %d until %.3f\n", (double)world.now / 1e9, idx,
                mishap, (double)until_ns / 1e9);
    if (!machine->member.running || mishap == KILL || mishap == LEAVE)
        machine->start_ns = until_ns;
    if (!machine->member.running)
        return;
    if (mishap == KILL)
        close_member(machine);
    else if (mishap == LEAVE)
        member_stop(&machine->member, world.now);
    else if (mishap == HANG)
        machine->hung_until_ns = until_ns;
    else if (mishap == OUTAGE)
        machine->dark_until_ns = until_ns;
    else if (mishap == POISON)
        machine->script.makes_nan = true;
    else {
        machine->script.state.weights[SCRIPT_MARKS_MAX] += 1;
        world.has_drifted = true;
        machine->drift_position = machine->script.trainer.applied + 1;
    }
}

/* ---------- datagrams and turns ---------- */

static void send_all(struct machine *from)
{
    static uint8_t buf[65507];
    struct rdt_train train;

    while (from->member.running &&
           rdt_next_train(from->member.ep, world.now, buf, sizeof buf, &train)) {
        struct machine *to = &world.machines[train.to.port - FIRST_PORT];
        const bool is_lost =
            world.now < from->dark_until_ns || (from->is_behind_nat && to->is_behind_nat);

        for (size_t at = 0; !is_lost && at < train.len; at += train.segment_len) {
            const struct rdt_arrival datagram = {
                .from = from->member.addr,
                .local = train.to,
                .bytes = buf + at,
                .len = train.len - at < train.segment_len ? train.len - at : train.segment_len};

            rdt_link_put(to->link, &datagram, world.now);
        }
    }
}

static uint64_t earlier(uint64_t a, uint64_t b)
{
    return a < b ? a : b;
}

static uint64_t script_ns(const struct machine *machine)
{
    if (!machine->worker || machine->member.exited)
        return UINT64_MAX;
    return machine->script.ready_ns > machine->hung_until_ns ? machine->script.ready_ns
                                                             : machine->hung_until_ns;
}

static uint64_t due_ns(const struct machine *machine)
{
    const uint64_t own = machine->member.running ? member_deadline(&machine->member) : UINT64_MAX;

    return earlier(earlier(own, script_ns(machine)),
                   earlier(rdt_link_deadline(machine->link), machine->start_ns));
}

static void on_exit_of(struct machine *machine)
{
    const struct script *script = &machine->script;

    if (machine->is_stranger && machine->member.code == WORKER_NOT_STARTED) {
        require(strstr(machine->member.text, "'model: another'"), machine->member.text);
        seen.refused++;
    } else if (script->has_failed) {
        require(script->makes_nan && script->trainer.failure.code == GRADWIRE_ENUMERIC,
                script->trainer.failure.text);
        machine->start_ns = world.now + second;
        seen.poisoned++;
    } else {
        require(machine->member.code != WORKER_NOT_STARTED, machine->member.text);
    }
    member_end(&machine->member);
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

/* In some runs, one script hangs after it has handed in a part of its gradient. */
static void hang_in_gradient(struct machine *machine)
{
    const struct script *script = &machine->script;

    if (world.seed % 4 == 2 && world.has_faults && !world.hanging &&
        script->participant.view.size > 1 && script->task.kind == GRADWIRE_TASK_GET_GRADIENT &&
        script->task.first > 0 && script->trainer.applied > 10) {
        world.hanging = machine;
        machine->hung_until_ns = world.now + 30 * second;
    }
    if (world.hanging != machine || world.now >= machine->hung_until_ns)
        return;
    require(!script->participant.exchange.is_started || script->participant.reported.is_stalled ||
                script->participant.view.size == 1 ||
                world.now < script->trainer.task_ns + 15 * second,
            "a hung member holds up the group");
}

/* In some runs, a member is cut off when another has just finished the last round. */
static void cut_off_in_last_round(const struct machine *finished)
{
    if (world.seed % 20 != 17 || finished->script.participant.is_local || world.has_cut_off)
        return;
    for (struct machine *at = world.machines; at < world.machines + HUB && !world.has_cut_off;
         at++) {
        const struct participant *p = &at->script.participant;

        world.has_cut_off =
            at->worker && p->exchange.is_started && p->exchange.offer.contribution.ends_rounds &&
            p->log.end.position + 1 == finished->script.participant.log.end.position;
        at->dark_until_ns = world.has_cut_off ? world.now + 4 * second : at->dark_until_ns;
    }
    world.has_faults |= world.has_cut_off;
}

static void take_turn(uint32_t idx)
{
    struct machine *machine = &world.machines[idx];
    struct sim_member *member = &machine->member;
    struct rdt_arrival arrival;

    if (world.now >= machine->start_ns)
        start(idx);
    while (rdt_link_next(machine->link, world.now, &arrival))
        if (member->running && world.now >= machine->dark_until_ns)
            member_arrival(member, &arrival, world.now);
    if (!member->running)
        return;
    if (world.now >= script_ns(machine)) {
        script_run(&machine->script, world.now);
        check_drift(machine);
        check_pace(machine);
        seen.previewed += machine->script.trainer.rounds.previewed > 0;
        seen.equalized += machine->script.trainer.rounds.rule.flops > 0;
        world.has_skipped |= machine->script.trainer.note[0] != '\0';
        if (machine->script.has_failed)
            member_stop(member, world.now);
    }
    member_turn(member, world.now);
    require(!member->watch.fault, member->watch.fault);
    if (machine->worker && machine->script.participant.is_connected) {
        check_memory(machine);
        hang_in_gradient(machine);
        require(world.scenario != RECOVERING_LINKS || world.has_faults || world.has_switched ||
                    !machine->script.participant.exchange.offer.block,
                "a gradient was sent over a slow link");
        cut_off_in_last_round(machine);
    }
    send_all(machine);
    if (idx != HUB && member_is_done(member, world.now))
        on_exit_of(machine);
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
    world.faults = draw(4) ? 1 + draw(FAULTS_MAX) : 0;
    world.has_faults = world.faults > 0;
    world.fault_ns = world.has_faults ? second + draw(4000) * millisecond : UINT64_MAX;
    for (uint32_t i = 0; i < MACHINES; i++) {
        struct machine *machine = &world.machines[i];
        struct rdt_link_config link = {.reorder = 0.02, .seed = world.seed * MACHINES + i};

        link.loss = 0.02 * draw(3);
        link.delay_ns = delay_ns;
        link.rate_bps = draw(8) ? 0 : 8000000;
        require(rdt_link_open(&machine->link, &link, 0) == 0, "out of memory");
        machine->sample_ns = (draw(4) ? 8 + draw(4) : 1 + draw(60)) * millisecond;
        machine->is_behind_nat = i != HUB && draw(4) == 0;
        machine->start_ns = second + draw(100) * millisecond;
        if (i >= world.nodes && i != HUB)
            machine->start_ns = draw(2) ? UINT64_MAX : (2 + draw(6)) * second;
    }
    /* It would be the run's only model if it came when nobody else is there. */
    world.machines[HUB - 1].is_stranger = !world.has_faults && draw(2);
    world.has_unequal_hardware = world.plan.model.mode == ELASTIC_AUTO && world.seed % 2 == 0;
}

/* What random links and speeds seldom bring about. */
static void set_scenario(void)
{
    const struct rdt_link_config slow = {.rate_bps = (2 + world.seed % 7) * 500000,
                                         .seed = world.seed};
    struct script_plan *plan = &world.plan;

    world.scenario = world.seed % 10 == 7   ? RECOVERING_LINKS
                     : world.seed % 10 == 4 ? SLOW_NEWCOMER
                                            : ANY_LINKS;
    if (world.scenario == ANY_LINKS)
        return;
    plan->model.count = SCRIPT_FLOATS_MAX;
    plan->model.mode = world.scenario == RECOVERING_LINKS ? ELASTIC_AUTO : ELASTIC_SYNC;
    plan->model.codec = STRATEGY_CODEC_AUTO;
    plan->bucket_floats = SCRIPT_FLOATS_MAX / 20;
    for (uint32_t i = 0; i < SCRIPT_PASSES; i++) {
        plan->passes[i].has_own_data = false;
        plan->passes[i].batch = 6;
        plan->passes[i].micro_batch = 1;
    }
    plan->passes[0].steps = 0;
    world.has_unequal_hardware = false;
    world.nodes = 2;
    for (uint32_t i = 0; i < HUB; i++) {
        struct machine *machine = &world.machines[i];

        machine->sample_ns = 40 * millisecond;
        machine->is_stranger = false;
        machine->start_ns = i < world.nodes ? second : i == world.nodes ? 3 * second : UINT64_MAX;
        if (world.scenario == RECOVERING_LINKS || i == world.nodes)
            rdt_link_set(machine->link, &slow);
    }
}

/* Buckets travel in turn, and a stop may overtake the offer of a member that merges slowly. */
static void set_slow_rounds(void)
{
    const struct rdt_link_config slow = {.rate_bps = (1 + world.seed % 7) * 500000,
                                         .seed = world.seed};
    struct script_plan *plan = &world.plan;

    world.scenario = SLOW_ROUNDS;
    plan->model.mode = ELASTIC_LOCAL;
    plan->model.count = SCRIPT_FLOATS_MAX;
    plan->model.codec = world.seed % 2 ? CODEC_INT4 : CODEC_F32;
    plan->bucket_floats = SCRIPT_FLOATS_MAX / 20;
    plan->stop_step = 20 + world.seed % 50;
    world.nodes += world.nodes == 1;
    world.has_unequal_hardware = world.has_faults = false;
    world.fault_ns = UINT64_MAX;
    for (uint32_t i = 0; i < HUB; i++) {
        if (i < world.nodes)
            world.machines[i].start_ns = second;
        world.machines[i].is_stranger = false;
        rdt_link_set(world.machines[i].link, &slow);
    }
}

static void check_against_one_process(const struct script *result)
{
    static struct script alone;
    struct script_plan plan = world.plan;

    plan.stop_step = progress_steps(&result->trainer.progress, 0);
    /* The group starts from the weights of one of its members. */
    for (uint32_t variant = 0; variant < 2; variant++) {
        script_open(&alone, &plan, 0, variant);
        alone.may_stop = result->trainer.progress.is_stopped;
        while (!script_has_finished(&alone))
            script_run(&alone, 0);
        require(alone.unforeseen == 0, "a forecast of one process was wrong");
        trainer_fini(&alone.trainer);
        if (memcmp((const void *)&alone.state, (const void *)&result->state, sizeof alone.state) ==
            0) {
            seen.exact++;
            return;
        }
    }
    require(false, "the weights differ from those of one process");
}

/* On unequal hardware, those that have averaged their weights. */
static bool must_agree(const struct script *script)
{
    return !world.has_drifted &&
           (!world.has_unequal_hardware ||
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
    if (!world.has_drifted)
        check_against_one_process(result);
}

static void check_results(void)
{
    const struct script *first = NULL, *agreeing = NULL;
    uint64_t computed = world.computed;

    for (struct machine *at = world.machines; at < world.machines + HUB; at++) {
        computed += at->worker ? at->script.computed : 0;
        if (!at->has_result)
            continue;
        script_run(&at->script, world.now); /* the tasks that are left */
        first = first ? first : &at->script;
        require(script_has_finished(&at->script), "the run ended before a member had finished");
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
    const bool leaves_out = pass->has_own_data && (pass->steps > 0 || world.has_skipped);

    require(leaves_out || script_has_used_every_sample(first),
            "a sample was not used exactly once");
    const uint64_t tried = elastic_is_probed(&world.plan.model) ? pass->batch : 0;

    require(world.has_faults || world.has_unequal_hardware ||
                computed - first->trainer.progress.samples <= tried,
            "work was repeated without a failure");
    if (world.plan.model.mode == ELASTIC_SYNC && !world.has_drifted)
        check_against_one_process(first);
}

static void note_end(void)
{
    if (world.is_over || !world.job || world.job->life.phase != LIFECYCLE_END)
        return;
    world.is_over = true;
    for (uint32_t i = 0; i < HUB; i++) {
        struct machine *machine = &world.machines[i];

        for (uint32_t j = 0; machine->worker && j < ELASTIC_MEMBERS_MAX; j++) {
            const struct group_member *who = &world.job->table.all[j];

            machine->has_result |= who->member && who->report.is_finished &&
                                   who->member->instance == machine->script.participant.instance;
        }
    }
}

static void print_members(void)
{
    fprintf(stderr, "coordinator: phase %d, wanted %d, halting %d\n", world.job->phase,
            world.job->wanted, world.job->halting);
    for (const struct machine *at = world.machines; at < world.machines + HUB; at++) {
        const struct participant *p = &at->script.participant;
        const struct trainer *t = &at->script.trainer;

        fprintf(stderr,
                "m%td: view %" PRIu64 " rank %" PRIu32 "/%" PRIu32 "/%" PRIu32
                " phase %d position %" PRIu64 " applied %" PRIu64 " transfer %" PRIu64
                " offer %d exchanging %d goal %d free %" PRIu32 " leases %" PRIu32 "\n",
                at - world.machines, p->view_number, p->view.rank, p->view.size, p->view.count,
                p->phase, p->log.end.position, t->applied, p->follower.transfer, p->has_offer,
                p->exchange.is_started, t->goal, t->progress.free.count, t->progress.leases.count);
    }
}

static void simulate(uint64_t seed, bool verbose)
{
    memset(&world, 0, sizeof world);
    world.seed = world.random = seed;
    world.verbose = verbose;
    draw_world();
    if (seed % 13 == 3)
        set_slow_rounds();
    else
        set_scenario();
    while (!world.is_over) {
        uint32_t next = 0;

        for (uint32_t i = 1; i < MACHINES; i++)
            next = due_ns(&world.machines[i]) < due_ns(&world.machines[next]) ? i : next;
        const uint64_t due = earlier(due_ns(&world.machines[next]), world.fault_ns);

        world.now = due > world.now ? due : world.now + 1;
        if (world.now >= 400 * second)
            print_members();
        require(world.job == NULL || world.job->view < 200, "the plan keeps changing");
        require(world.now < 400 * second, "the run does not end");
        if (world.now >= world.fault_ns)
            strike();
        else
            take_turn(next);
        note_end();
    }
    require(world.job->life.code == EXIT_DONE, world.job->life.text);
    check_results();
    for (uint32_t i = 0; i < MACHINES; i++) {
        close_member(&world.machines[i]);
        rdt_link_free(world.machines[i].link);
    }
    free(world.job);
}

int main(int argc, char **argv)
{
    require(argc == 3, "usage: sim_elastic FIRST COUNT");
    const uint64_t first = strtoull(argv[1], NULL, 10), count = strtoull(argv[2], NULL, 10);

    for (uint64_t seed = first; seed < first + count; seed++)
        simulate(seed, count == 1);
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
    require(count < 200 || (seen.tried && seen.returned && seen.overtaken && seen.spilled &&
                            seen.previewed && seen.equalized),
            "some kind of event never occurred");
    require(count < 100 || seen.foreseen > 20 * seen.unforeseen, "many forecasts were wrong");
    return 0;
}
