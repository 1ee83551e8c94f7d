/* SPDX-License-Identifier: MIT */

/* Starts and ends the processes of a run, and observes their step functions. */

#include "state.h"
#include "tests/regions.h"

#include <node/train/executor.h>

#include <stdlib.h>
#include <string.h>
#include <time.h>

static const uint64_t second = 1000000000;

enum { SMALL_CONNECTIONS = 32, SMALL_POOL = 4 << 20, SOCKET_BUFFER = 4 << 20 };

/* ---------- the coordinator ---------- */

static struct lifecycle *life_of(const void *state)
{
    return coord_lifecycle(((const struct machine *)state)->world->coord);
}

static uint64_t cpu_ns(const struct world *world)
{
    struct timespec time = {0};

    if (world->plan->full_size)
        clock_gettime(CLOCK_THREAD_CPUTIME_ID, &time);
    return (uint64_t)time.tv_sec * second + (uint64_t)time.tv_nsec;
}

static void coordinator_step(void *state, const struct input *input, uint64_t now_ns,
                             struct actions *out)
{
    struct world *world = ((struct machine *)state)->world;
    const uint64_t before_ns = cpu_ns(world);

    lifecycle_step(life_of(state), input, now_ns, out);
    world->meter.coordinator_cpu_ns += cpu_ns(world) - before_ns;
    world->meter.coordinator_work += (input->kind != IN_TIME) + out->count;
    world->tally->relayed += input->kind == IN_MESSAGE && input->head.kind == MSG_CHUNK;
}

static uint64_t coordinator_deadline(const void *state)
{
    return lifecycle_deadline(life_of(state));
}

static void coordinator_run(void *state, void *job)
{
    lifecycle_run(life_of(state), job);
}

static void open_coordinator(struct world *world, struct member_config *member)
{
    const struct plan *plan = world->plan;
    struct coord_config config = world->problem->coord;

    config.lifecycle.nodes = plan->nodes;
    config.lifecycle.min_nodes = plan->min_nodes;
    config.lifecycle.wait_ns = world_wait_ns;
    config.lifecycle.members.stuck_ns = 5 * second;
    config.reduce = plan->reduce;
    config.use_all_nodes = plan->use_all_nodes;
    restart_config(world, &config);
    if (coord_open(&world->coord, &config) < 0)
        abort();
    member->client.step = coordinator_step;
    member->client.deadline = coordinator_deadline;
    member->client.run = coordinator_run;
    member->jitter = 50; /* a checkpoint is written while steps go on */
    world->tally->tokens += plan->token;
    world->tally->late_coordinators += plan->coordinator_start_ns > 10 * second;
}

/* ---------- nodes ---------- */

static void measure_idling(struct world *world, const struct input *input)
{
    if (input->kind != IN_COMPUTED || ((const struct job *)input->job)->kind != JOB_GRADIENT)
        return;
    const uint64_t started_ns = world->now - input->busy_ns;

    if (started_ns > world->gradient_ns + world->idle_ns)
        world->idle_ns = started_ns - world->gradient_ns;
    world->gradient_ns = world->now;
}

/* A node whose datagrams are late for lack of a CPU has waited for one since its previous job. */
static uint64_t cpu_wait_ns(struct machine *node, const struct input *input, uint64_t now_ns)
{
    if (input->kind != IN_COMPUTED || !node->world->plan->is_slow_for_cpu)
        return 0;
    const uint64_t idle_ns = now_ns - input->busy_ns - node->job_ended_ns;

    node->job_ended_ns = now_ns;
    /* For the other half, it has waited for its peers. */
    return node->world->steps >= node->world->plan->slow_from ? idle_ns / 2 : 0;
}

static void node_step(void *state, const struct input *input, uint64_t now_ns, struct actions *out)
{
    struct machine *node = state;

    if (input->kind == IN_MESSAGE) {
        if (node->world->verbose && input->head.kind != MSG_CHUNK &&
            input->head.kind != MSG_PIECE && input->head.kind != MSG_FEED)
            printf("%10.6f %s receives %s\n", (double)(now_ns - node->world->plan->epoch_ns) / 1e9,
                   node->name, message_name(input->head.kind));
        node->world->tally->histories += input->head.kind == MSG_HISTORY;
        node->world->outcome->loads +=
            input->head.kind == MSG_LOADED || input->head.kind == MSG_LOAD;
        if (message_is_transfer(input->head.kind) && input->head.kind != MSG_PROBE &&
            step_same_conn(input->conn, worker_peering(node->worker)->uplink->conn))
            node->world->outcome->forwarded_bytes += input->body_len;
        faults_on_message(node, input->head.kind);
    }
    if (node->idx == 0)
        measure_idling(node->world, input);
    struct input measured = *input;

    measured.cpu_wait_ns = cpu_wait_ns(node, input, now_ns);
    if (input->kind == IN_COMPUTED) {
        measured.cpu_wait_ns += node->frozen_for_cpu_ns;
        node->frozen_for_cpu_ns = 0;
    }
    if (node->member.jobs_count == 0)
        card_on_idle(&node->card, node->world->steps);
    card_select(&node->card, now_ns);
    worker_step(node->worker, &measured, now_ns, out);
    for (size_t i = 0; i < out->count; i++)
        if (out->items[i].kind == ACT_SEND && out->items[i].head.kind == MSG_CHUNK)
            node->chunk_bytes += out->items[i].body_len - COLLECTIVE_HEADER;
}

static uint64_t node_deadline(const void *state)
{
    return worker_deadline(((const struct machine *)state)->worker);
}

static void node_run(void *state, void *job)
{
    struct machine *node = state;

    card_select(&node->card, node->world->now);
    worker_run(node->worker, job);
    if (((const struct job *)job)->kind == JOB_APPLY)
        verdict_on_applied(node, ((const struct executor_job *)job)->exchange);
}

static void open_node(struct machine *node, struct member_config *member)
{
    const struct world *world = node->world;
    const struct plan_node *plan = &world->plan->node[node->idx];
    const char *const dirs[] = {
        [PLAN_DATA_RIGHT] = world->files->right, [PLAN_DATA_WRONG] = world->files->wrong};
    struct node_config config = {
        .worker = {.peers = {network_addr(world->plan, world->coordinator->idx)},
                   .peers_count = 1,
                   .instance = member->seed - node->idx + plan->identity,
                   .threads = 1,
                   .wait_ns = UINT64_MAX},
        .data_dir = dirs[plan->data],
        .store = &node->store};

    memcpy(config.worker.name, node->name, sizeof node->name);
    if (!zone_name_parse(plan->zone_name, &config.worker.zone) ||
        node_open(&node->worker, &config) < 0)
        abort();
    member->client.step = node_step;
    member->client.deadline = node_deadline;
    member->client.run = node_run;
    member->sample_ns = plan->sample_ns;
    member->update_ns = plan->update_ns;
    member->rehearsal_error = plan->rehearsal_error;
    member->jitter = plan->jitter;
    member->card = &node->card;
    card_init(&node->card, &plan->card, &world->problem->coord.schedule);
    world->tally->late_nodes += plan->start_ns > world->plan->coordinator_start_ns;
    world->tally->without_data += plan->data == PLAN_DATA_NONE;
    world->tally->with_wrong_data += plan->data == PLAN_DATA_WRONG;
    world->tally->copied += plan->identity != node->idx;
    world->tally->stand_ins += node->idx >= world->plan->nodes && plan->identity == node->idx;
}

/* ---------- both ---------- */

static struct rdt_config transport_of(const struct plan *plan, bool is_node)
{
    struct rdt_config config =
        host_transport_config(is_node ? PEERING_CONNECTIONS_MAX : MEMBERS_MAX);

    config.listen = true;
    config.cookies = plan->cookies ? RDT_COOKIES_ALWAYS : RDT_COOKIES_AUTO;
    config.key = plan->token ? (const uint8_t *)"the key that all machines share." : NULL;
    config.cc = plan->cc;
    config.datagram_max = 1452;
    if (plan->full_size) {
        config.receive_buffer_bytes = SOCKET_BUFFER;
    } else {
        config.allocator = regions_allocator();
        /* A real node can keep all its peers busy, whereas a coordinator has more nodes than that.
         */
        config.busy_max = is_node ? 0 : plan->busy_max;
        config.connections_max = SMALL_CONNECTIONS;
        config.pool_bytes = SMALL_POOL;
    }
    return config;
}

void machine_start(struct machine *machine)
{
    struct world *world = machine->world;
    const bool is_node = machine != world->coordinator;
    struct member_config member = {
        .name = machine->name,
        .addr = network_addr(world->plan, machine->idx),
        .transport = transport_of(world->plan, is_node),
        .client = {.state = machine, .on_event = verdict_on_event, .on_record = verdict_on_record}};

    machine_close(machine);
    machine->restarts += machine->started;
    machine->started = true;
    machine->frozen_until = 0;
    member.seed =
        (world->plan->seed << 16) + ((uint64_t)machine->restarts << 12) + machine->idx + 1;
    if (is_node)
        open_node(machine, &member);
    else
        open_coordinator(world, &member);
    member_start(&machine->member, &member, world->now);
    machine->member.watch.stalled_ns = is_node ? world->plan->node[machine->idx].stall_ns : 0;
    machine->member.watch.all_valid = world->plan->full_size;
    network_send(machine);
}

void machine_kill(struct machine *machine)
{
    struct sim_member *member = &machine->member;
    struct tally *tally = machine->world->tally;
    struct rdt_stats stats = {.size = sizeof stats};

    if (!member->running)
        return;
    if (member->hung_until_ns > machine->world->now)
        machine->hung_killed_ns = machine->world->now;
    rdt_endpoint_stats(member->ep, &stats);
    tally->retransmits += stats.datagrams_retransmitted;
    tally->spurious += stats.spurious;
    tally->ptos += stats.ptos;
    tally->rejected += stats.corrupt + stats.malformed + stats.stray;
    tally->cookies += stats.cookies_sent;
    tally->resets += stats.resets_sent;
    tally->deaths += member->watch.deaths;
    tally->releases += member->watch.releases;
    member_end(member);
}

void machine_close(struct machine *machine)
{
    machine_kill(machine);
    worker_free(machine->worker);
    machine->worker = NULL;
    data_store_close(&machine->store);
    if (machine == machine->world->coordinator) {
        coord_free(machine->world->coord);
        machine->world->coord = NULL;
    }
}

bool machine_is_alive(const struct machine *machine)
{
    return machine->member.running && !machine->member.exited;
}

struct machine *machine_named(const struct world *world, const char *name)
{
    return &world->machines[strtoul(name + 1, NULL, 10)];
}

void machine_schedule(const struct machine *machine)
{
    const uint64_t own = machine->member.running ? member_deadline(&machine->member) : UINT64_MAX;
    const uint64_t arrival = rdt_link_deadline(machine->down);
    const uint64_t due = own < arrival ? own : arrival;

    /* While it is stalled, datagrams wait in its socket. */
    timers_set(&machine->world->turns, machine->idx, machine->stalled ? UINT64_MAX : due);
}
