/* SPDX-License-Identifier: MIT */
#include "world.h"

#include "tests/cluster/random.h"
#include "tests/regions.h"

#include <cluster/util/text.h>

#include <inttypes.h>
#include <math.h>
#include <stdio.h>
#include <stdlib.h>

enum { FIRST_PORT = 9000, VIEWS_MAX = 200, LIMIT_S = 400 };

struct world world;

void require(bool holds, const char *failure)
{
    if (holds)
        return;
    fprintf(stderr, "seed %" PRIu64 "%s: %s\n", world.seed, world.label, failure);
    abort();
}

uint32_t draw(uint32_t count)
{
    return (uint32_t)(random_next(&world.random) % count);
}

static struct rdt_addr addr_of(ptrdiff_t idx)
{
    const struct site *host = world.machines[idx].sites[LAYOUT_HOST];
    const uint16_t port = (uint16_t)(FIRST_PORT + idx);

    return host ? rdt_addr_v4(10, 0, 1, (uint8_t)(host - world.sites.list + 1), port)
                : rdt_addr_v4(10, 0, 0, (uint8_t)(idx + 1), port);
}

/* ---------- processes ---------- */

static void step(void *state, const struct input *input, uint64_t now_ns, struct actions *out)
{
    struct machine *machine = state;
    struct script *script = &machine->script;

    if (input->kind == IN_MESSAGE && world.hooks->on_message)
        world.hooks->on_message(&input->head);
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

/* As the `group` command does.  The furthest history is stored once a second. */
static void store_memory(void)
{
    const struct elastic_memory memory = elastic_remember(world.job);

    world.directory.memory.main = memory.main;
    if (memory.identity.run != 0 || world.directory.is_restart)
        world.directory.memory.identity = memory.identity;
    world.directory.is_restart |= memory.identity.run != 0;
    if (world.now < world.stored_ns + second)
        return;
    world.stored_ns = world.now;
    world.directory.memory.furthest = memory.furthest;
    world.directory.memory.furthest.view = 0;
}

static void on_event(void *state, const struct event *event, uint64_t now_ns)
{
    const ptrdiff_t idx = (struct machine *)state - world.machines;

    if (world.verbose)
        fprintf(stderr, "%8.3f %td %s\n", (double)now_ns / 1e9, idx, event->text);
    require(event->kind != EVENT_DISCONNECT || strstr(event->text, "refused"), event->text);
    require(!strstr(event->text, "protocol-error"), event->text);
    world.rewinds += event->kind == EVENT_REWOUND;
    if (world.hooks->on_event && !world.is_over)
        world.hooks->on_event(event);
}

static void on_record(void *state, const void *bytes, uint64_t now_ns)
{
    struct record record;

    (void)state;
    (void)now_ns;
    memcpy(&record, bytes, sizeof record);
    const bool is_in_range = world.has_free_loss || (record.loss > 0.99 && record.loss < 2.01);

    require(record.kind != RECORD_STEP || (world.has_no_loss ? isnan(record.loss) : is_in_range),
            "a wrong loss");
    if (world.hooks->on_record)
        world.hooks->on_record(&record);
}

static void close_member(struct machine *machine)
{
    member_end(&machine->member);
    if (!machine->worker)
        return;
    world.computed += machine->script.computed;
    if (world.hooks->on_close)
        world.hooks->on_close(machine);
    worker_free(machine->worker);
    trainer_fini(&machine->script.trainer);
    machine->worker = NULL;
}

/* The one after the end is of a new run, and never has enough members for it. */
static void open_coordinator(void)
{
    const struct lifecycle_config config = {.members = {.run_id = ++world.coordinators + 1},
                                            .nodes = world.is_over                ? MACHINES
                                                     : world.directory.is_restart ? 1
                                                                                  : world.nodes,
                                            .wait_ns = 1000 * second};

    if (world.is_over)
        world.directory = (struct elastic_config){.is_restart = false};
    world.directory.use_all = world.use_all;
    world.directory.is_new_run = world.is_new_run;
    world.directory.grace_ns = world.grace_ns;
    free(world.job);
    world.job = calloc(1, sizeof *world.job);
    require(world.job, "out of memory");
    elastic_init(world.job, &config, &world.directory);
}

static void open_member(struct machine *machine, uint64_t instance)
{
    struct worker_config config = {.peers = {addr_of(HUB)},
                                   .peers_count = 1,
                                   .instance = instance,
                                   .threads = 1,
                                   .wait_ns = UINT64_MAX,
                                   .rejoin_ns = world.rejoin_ns,
                                   .zone = machine->zone};

    text_format(config.name, sizeof config.name, "m%td", machine - world.machines);
    machine->is_counted = false;
    world.hooks->open_script(machine, instance);
    require(participant_open_worker(&machine->worker, &machine->script.participant, &config) == 0,
            "out of memory");
}

static void start(struct machine *machine)
{
    struct member_config config = {
        .name = "machine",
        .addr = addr_of(machine - world.machines),
        .client = {machine, step, deadline, run, on_event, on_record, NULL},
        .transport = host_transport_config(4 * MACHINES),
        .seed = random_next(&world.random) | 1};

    config.transport.listen = true;
    config.transport.datagram_max = 8000;
    config.transport.busy_max = 2 * MACHINES;
    config.transport.pool_bytes = 16 << 20;
    config.transport.receive_buffer_bytes = 425984; /* what Linux grants an ordinary user */
    config.transport.allocator = regions_allocator();
    close_member(machine);
    if (machine == &world.machines[HUB])
        open_coordinator();
    else
        open_member(machine, config.seed);
    machine->start_ns = UINT64_MAX;
    machine->member_due_ns = machine->busy_until_ns = 0;
    member_start(&machine->member, &config, world.now);
}

static void drain(const struct machine *machine)
{
    struct members *members = &world.job->life.members;

    for (struct member *at = members->all; at < members->all + members->end; at++)
        at->must_drain |= at->instance == machine->script.participant.instance;
}

void world_strike(struct machine *machine, enum mishap mishap, uint64_t until_ns)
{
    if (world.verbose)
        fprintf(stderr, "%8.3f %td mishap %d until %.3f\n", (double)world.now / 1e9,
                machine - world.machines, mishap, (double)until_ns / 1e9);
    if (!machine->member.running)
        return;
    assert(machine->worker || mishap <= MISHAP_OUTAGE);
    machine->struck = machine->worker ? machine->script.participant.instance : 1;
    if (mishap == MISHAP_KILL)
        close_member(machine);
    else if (mishap == MISHAP_OUTAGE)
        machine->dark_until_ns = until_ns;
    else if (mishap == MISHAP_HANG)
        machine->hung_until_ns = until_ns;
    else if (mishap == MISHAP_CLOSE)
        member_stop(&machine->member, world.now);
    else if (mishap == MISHAP_DRAIN && world.job)
        drain(machine);
    machine->script.must_leave |= mishap == MISHAP_SIGNAL;
    if (mishap == MISHAP_SIGNAL && machine->script.is_waiting)
        machine->script.ready_ns = world.now;
}

/* ---------- datagrams and turns ---------- */

/* `after` is the link of a site that the datagram has just passed, or NULL. */
static void pass_on(const struct rdt_arrival *datagram, const struct rdt_link *after)
{
    const struct machine *from = &world.machines[datagram->from.port - FIRST_PORT];
    const struct machine *to = &world.machines[datagram->local.port - FIRST_PORT];
    struct rdt_link *next = sites_route(from->sites, to->sites, after, datagram->len);

    rdt_link_put(next ? next : to->link, datagram, world.now);
}

static void send_all(struct machine *from)
{
    static uint8_t buf[65507];
    struct rdt_train train;

    while (from->member.running &&
           rdt_next_train(from->member.ep, world.now, buf, sizeof buf, &train)) {
        struct machine *to = &world.machines[train.to.port - FIRST_PORT];
        const bool share_host =
            from->sites[LAYOUT_HOST] && from->sites[LAYOUT_HOST] == to->sites[LAYOUT_HOST];
        const bool is_lost = world.now < from->dark_until_ns ||
                             (from->is_behind_nat && to->is_behind_nat && !share_host);

        for (size_t at = 0; !is_lost && at < train.len; at += train.segment_len) {
            const struct rdt_arrival datagram = {
                .from = from->member.addr,
                .local = train.to,
                .bytes = buf + at,
                .len = train.len - at < train.segment_len ? train.len - at : train.segment_len};

            if (from->uplink)
                rdt_link_put(from->uplink, &datagram, world.now);
            else
                pass_on(&datagram, NULL);
        }
    }
}

/* Moves the datagrams that are due into `next`, or without one towards their receivers. */
static void forward(struct rdt_link *link, struct rdt_link *next)
{
    struct rdt_arrival datagram;

    while (link && rdt_link_next(link, world.now, &datagram)) {
        if (next)
            rdt_link_put(next, &datagram, world.now);
        else
            pass_on(&datagram, NULL);
    }
}

static void forward_from_site(struct rdt_link *link)
{
    struct rdt_arrival datagram;

    while (rdt_link_next(link, world.now, &datagram))
        pass_on(&datagram, link);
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

static uint64_t link_ns(const struct rdt_link *link)
{
    return link ? rdt_link_deadline(link) : UINT64_MAX;
}

static uint64_t process_ns(const struct machine *machine)
{
    uint64_t own_ns = UINT64_MAX;

    if (machine->busy_until_ns > 0)
        return machine->busy_until_ns;
    if (machine->member.running)
        own_ns =
            world.skips_idle_turns ? machine->member_due_ns : member_deadline(&machine->member);
    return earlier(earlier(own_ns, script_ns(machine)), link_ns(machine->link));
}

/* Returns the first of the machines that are due soonest. */
static struct machine *next_machine(uint64_t *due_ns)
{
    struct machine *next = world.machines;

    *due_ns = UINT64_MAX;
    for (struct machine *at = world.machines; at < world.machines + MACHINES; at++) {
        if (!at->member.name && at->start_ns == UINT64_MAX && world.skips_idle_turns &&
            at != &world.machines[HUB])
            continue; /* it has never run, so no datagram is addressed to it */
        const uint64_t at_ns = earlier(earlier(process_ns(at), link_ns(at->uplink)), at->start_ns);

        if (at_ns < *due_ns) {
            *due_ns = at_ns;
            next = at;
        }
    }
    return next;
}

static void run_script(struct machine *machine)
{
    struct script *script = &machine->script;
    const uint32_t saved = script->results_saved;

    script_run(script, world.now);
    world.results_saved += script->results_saved - saved;
}

static void count_release(struct machine *machine)
{
    const struct script *script = &machine->script;
    const struct participant *p = &script->participant;

    if (!machine->worker || !p->is_released || machine->is_counted)
        return;
    machine->is_counted = true;
    world.mains += p->is_main;
    world.released += !p->is_main;
    require(world.mains == 1, "not exactly one member is the main one");
    require(!p->result.is_saved || world.results_saved > 0, "the result is not on disk");
    require(!p->is_main || p->result.is_saved == (script->can_save && !script->fails_to_save),
            "the main member has not saved the result");
}

static void end_member(struct machine *machine)
{
    struct script *script = &machine->script;

    /* The tasks that are left. */
    while (script->participant.is_released && !script_has_finished(script) && !script->has_failed)
        run_script(machine);
    if (world.hooks->on_exit)
        world.hooks->on_exit(machine);
}

static void take_turn(struct machine *machine)
{
    struct sim_member *member = &machine->member;
    struct rdt_arrival arrival;

    if (world.now >= machine->start_ns)
        start(machine);
    forward(machine->uplink, world.medium);
    if (world.skips_idle_turns && world.now < process_ns(machine))
        return;
    if (machine->busy_until_ns > 0)
        send_all(machine);
    machine->busy_until_ns = 0;
    while (rdt_link_next(machine->link, world.now, &arrival))
        if (member->running && world.now >= machine->dark_until_ns)
            member_arrival(member, &arrival, world.now);
    if (!member->running)
        return;
    if (world.now >= script_ns(machine)) {
        run_script(machine);
        if (world.hooks->after_script && machine->script.stage == 0)
            world.hooks->after_script(machine);
        if (machine->script.has_failed || script_has_finished(&machine->script))
            member_stop(member, world.now);
    }
    member_turn(member, world.now);
    require(!member->watch.fault, member->watch.fault);
    count_release(machine);
    if (!machine->worker)
        store_memory();
    if (world.hooks->after_turn)
        world.hooks->after_turn(machine);
    const uint64_t busy_ns = script_take_charge();

    if (busy_ns > 0) {
        assert(world.skips_idle_turns);
        machine->busy_until_ns = world.now + busy_ns;
        return;
    }
    send_all(machine);
    machine->member_due_ns = member_deadline(member);
    if (!member_is_done(member, world.now))
        return;
    if (machine->worker)
        end_member(machine);
    else if (!world.is_over || world.rejoin_ns == 0)
        machine->start_ns = world.now + second;
    member_end(member);
}

/* ---------- a run ---------- */

void world_open(uint64_t seed, const struct world_hooks *hooks, bool verbose)
{
    memset(&world, 0, sizeof world);
    world.hooks = hooks;
    world.seed = world.random = seed;
    world.verbose = verbose;
    world.grace_ns = grace_ns;
    world.fault_ns = UINT64_MAX;
    world.limit_ns = LIMIT_S * second;
    world.views_max = VIEWS_MAX;
    for (uint32_t i = 0; i < MACHINES; i++) {
        const struct rdt_link_config link = {.seed = seed * MACHINES + i};

        require(rdt_link_open(&world.machines[i].link, &link, 0) == 0, "out of memory");
        world.machines[i].start_ns = UINT64_MAX;
    }
}

void world_close(void)
{
    for (struct machine *at = world.machines; at < world.machines + MACHINES; at++) {
        close_member(at);
        rdt_link_free(at->link);
        if (at->uplink)
            rdt_link_free(at->uplink);
    }
    rdt_link_free(world.medium);
    sites_close(&world.sites);
    free(world.job);
}

void world_set_uplink(struct machine *machine, const struct rdt_link_config *config)
{
    assert(!machine->uplink);
    require(rdt_link_open(&machine->uplink, config, 0) == 0, "out of memory");
}

static const struct script_state *train_alone(const struct script *result, uint32_t variant)
{
    static struct script alone;
    struct script_plan plan = world.plan;

    plan.stop_step = progress_steps(&result->trainer.progress, 0);
    script_open(&alone, &plan, 0, variant);
    alone.may_stop = result->trainer.progress.is_stopped;
    alone.asks_for_whole = true;
    while (!script_has_finished(&alone))
        script_run(&alone, 0);
    require(alone.unforeseen == 0 || plan.whole_step > 0, "a forecast of one process was wrong");
    trainer_fini(&alone.trainer);
    return &alone.state;
}

bool world_equals_one_process(const struct script *result)
{
    /* The group starts from the weights of one of its members. */
    for (uint32_t variant = 0; variant < 2; variant++)
        if (memcmp((const void *)train_alone(result, variant), (const void *)&result->state,
                   sizeof result->state) == 0)
            return true;
    return false;
}

bool world_counts_like_one_process(const struct script *result)
{
    const float *marks = train_alone(result, 0)->weights, tolerance = 1e-6f;

    for (size_t i = 0; i < SCRIPT_MARKS_MAX; i++)
        if (fabsf(result->state.weights[i] - marks[i]) > tolerance * fabsf(marks[i]))
            return false;
    return true;
}

void world_draw_costs(float *costs, size_t count)
{
    world_draw_spread_costs(costs, count, 0.6);
}

void world_draw_spread_costs(float *costs, size_t count, double sigma)
{
    enum { TERMS = 12, RESOLUTION = 1 << 16 }; /* the sum of so many has a variance of 1 */

    for (size_t i = 0; i < count; i++) {
        double normal = 0;

        for (uint32_t term = 0; term < TERMS; term++)
            normal += (double)draw(RESOLUTION) / RESOLUTION - 0.5;
        costs[i] = (float)exp(sigma * normal - sigma * sigma / 2);
    }
}

static void note_end(void)
{
    if (world.is_over || !world.job || world.job->life.phase != LIFECYCLE_END)
        return;
    const uint64_t main = world.job->ending.main.instance;

    world.is_over = true;
    world.code = world.job->life.code;
    world.end_ns = world.now;
    world.end_step = world.job->life.step;
    world.fault_ns = UINT64_MAX;
    require(world.code == EXIT_DONE ||
                (world.code == EXIT_NODES && (main != 0 || world.must_fail)) ||
                (world.code == EXIT_OTHER && world.job->ending.is_saving),
            world.job->life.text);
    bool is_explained =
        world.code != EXIT_NODES || world.machines[HUB].struck != 0 || world.must_fail;

    for (struct machine *at = world.machines; at < world.machines + HUB; at++) {
        is_explained |= at->struck == main;
        at->start_ns = UINT64_MAX;
    }
    require(is_explained, "the run has failed, though its main member had no fault");
}

/* A process that has not been in the group rightly waits for the next one. */
static bool is_member_left(void)
{
    for (const struct machine *at = world.machines; at < world.machines + HUB; at++)
        if (at->member.running && (at->script.participant.group != 0 || at->member.exited))
            return true;
    return false;
}

static void print_members(void)
{
    fprintf(stderr, "coordinator: phase %d, wanted %d, halting %d, saving %d\n", world.job->phase,
            world.job->wanted, world.job->halting, world.job->ending.is_saving);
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

/* A coordinator that restarts after its only member has ended waits for members. */
static bool is_deserted(void)
{
    for (const struct machine *at = world.machines; at < world.machines + HUB; at++)
        if (at->member.running || at->start_ns != UINT64_MAX)
            return false;
    return world.mains == 1 && world.machines[HUB].struck != 0;
}

void world_run(void)
{
    while (world.is_over ? is_member_left() : !is_deserted()) {
        uint64_t machine_ns;
        struct machine *next = next_machine(&machine_ns);
        struct rdt_link *site_link = sites_next_link(&world.sites);
        const uint64_t links_ns = earlier(link_ns(world.medium), link_ns(site_link));
        const uint64_t due = earlier(earlier(machine_ns, links_ns), world.fault_ns);

        world.now = due > world.now ? due : world.now + 1;
        if (world.now >= world.limit_ns)
            print_members();
        require(world.job == NULL || world.job->view < world.views_max, "the plan keeps changing");
        require(world.now < world.limit_ns,
                world.is_over ? "a member does not end" : "the run does not end");
        if (world.now >= world.fault_ns)
            world.hooks->strike();
        else if (world.now >= link_ns(world.medium))
            forward(world.medium, NULL);
        else if (world.now >= link_ns(site_link))
            forward_from_site(site_link);
        else
            take_turn(next);
        note_end();
    }
    require(world.code == EXIT_DONE ? world.mains == 1 : world.released == 0,
            "the members do not end as their run does");
}
