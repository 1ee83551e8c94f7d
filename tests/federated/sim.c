/* SPDX-License-Identifier: MIT */
/* sim_federated FIRST COUNT: federated runs of the simulator's processes, one for each seed.  A
 * single seed prints its events. */
#include "exposure.h"
#include "oracle.h"
#include "tests/regions.h"
#include "tests/sim/member.h"
#include "tests/sim/plan.h"

#include <coordinator/federated/round.h>

#include <inttypes.h>
#include <math.h>
#include <stdio.h>
#include <stdlib.h>

static const uint64_t second = 1000000000;

enum { HUB = STUDY_SITES, MACHINES, FIRST_PORT = 9000, FAULTS_MAX = 3 };
enum mishap { KILL, LEAVE, HANG, PARTITION, MISHAPS };

struct machine {
    struct sim_member member;
    struct worker *worker;
    struct rdt_link *link; /* towards it */
    uint64_t start_ns, dark_until_ns;
    uint32_t countdown; /* messages, or the coordinator's rounds, until its mishap; 0: none */
    enum mishap mishap;
    bool counts_unmasking; /* only those requests, because that stage is short */
    bool is_struck;
    uint32_t task_id;           /* its member id when it was last sent a task */
    struct federated_plan plan; /* of its last training task */
    bool has_returned;          /* from an absence, since then */
};

static struct world {
    uint64_t seed, random, now;
    bool verbose, has_faults;
    struct machine machines[MACHINES];
    struct federation_config config;
    struct federation *fed;
    struct oracle_state expected, finished, saved; /* after the last part, and round */
    struct oracle_sites sites;
    enum { FORGETS_NOTHING, SITES_FORGET, HUB_FORGETS, MEMORIES } memory; /* of the groups */
    char groups[4 * STUDY_SITES];                                         /* groups.txt */
    struct exposure exposure;
    uint32_t reshuffles;      /* of the last task */
    uint32_t summed_shuffles; /* a bit for the reshuffles of each sum of this round */
} world;

static struct {
    uint32_t dropouts[SECAGG_DONE], aborted, late, stuck, resumed, waited, kept;
    uint32_t withheld, left_out, grouped_sets, isolated, probes, corrected;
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

static void count_down(struct machine *machine)
{
    machine->is_struck |= machine->countdown > 0 && --machine->countdown == 0;
}

/* ---------- observing ---------- */

static uint32_t site_bit(const struct participant *participant)
{
    for (uint32_t site = 0; site < STUDY_SITES; site++)
        if (world.machines[site].task_id == participant->id)
            return 1u << site;
    return 0;
}

/* A sum counts as revealed once shares are requested, because they may arrive after an abort. */
static void note_exposure(const struct aggregation *aggregation)
{
    uint32_t row = 0;

    if (!aggregation->began_unmasking)
        return;
    for (uint32_t i = 0; i < aggregation->config.params.client_count; i++) {
        if (secagg_server_has_input(aggregation->server, i))
            row |= site_bit(&aggregation->cohort[i]);
        seen.withheld += aggregation->cohort[i].is_held;
    }
    require((uint32_t)__builtin_popcount(row) == aggregation->inputs, "an unknown site in a sum");
    world.exposure.has_row[row] = true;
}

static void check_exposure(void)
{
    const uint32_t threshold = world.config.settings.threshold;
    uint32_t rows = 0;
    bool is_required = false;

    for (uint32_t row = 0; row < 1u << STUDY_SITES; row++)
        rows += world.exposure.has_row[row];
    for (uint32_t site = 0; threshold > 0 && site < STUDY_SITES; site++) {
        const uint32_t smallest = exposure_smallest(&world.exposure, site);
        const uint32_t required = study_offers(site)->secure_min;

        require(smallest >= required, "the sums isolate fewer sites than one of them requires");
        require(smallest >= threshold || world.has_faults, "the draw isolates a site");
        seen.isolated += smallest == 1;
        is_required |= required > 0;
    }
    seen.grouped_sets += is_required && rows > 1;
}

static void step(void *state, const struct input *input, uint64_t now_ns, struct actions *out)
{
    struct machine *machine = state;

    if (machine->worker) {
        const bool is_unmasking = world.fed && world.fed->aggregation.began_unmasking &&
                                  input->head.kind == MSG_FED_SECURE;

        if (input->kind == IN_MESSAGE && input->head.kind >= MSG_FED_SETUP &&
            (is_unmasking || !machine->counts_unmasking))
            count_down(machine);
        worker_step(machine->worker, input, now_ns, out);
        return;
    }
    const struct aggregation *aggregation = &world.fed->aggregation;

    require(input->head.kind != MSG_FED_RESULT || world.config.settings.threshold == 0,
            "a plain result in a secure run");
    if (input->kind == IN_CLOSED && aggregation->state == AGGREGATION_COLLECTING &&
        aggregation->server)
        seen.dropouts[secagg_server_stage(aggregation->server)]++;
    lifecycle_step(&world.fed->life, input, now_ns, out);
    note_exposure(aggregation);
    for (size_t i = 0; i < out->count; i++) {
        const struct member *to = &world.fed->life.members.all[out->items[i].conn.slot];

        if (out->items[i].head.kind != MSG_FED_TASK)
            continue;
        world.reshuffles = (uint32_t)out->items[i].head.fed_task.reshuffles;
        world.machines[to->name[1] - '0'].task_id = to->id;
        world.machines[to->name[1] - '0'].has_returned = false;
        if (out->items[i].head.fed_task.type == TASK_TRAIN)
            require(federated_plan_decode(&world.machines[to->name[1] - '0'].plan,
                                          out->items[i].body, out->items[i].body_len),
                    "a malformed plan");
    }
}

static uint64_t deadline(const void *state)
{
    const struct machine *machine = state;

    return machine->worker ? worker_deadline(machine->worker)
                           : lifecycle_deadline(&world.fed->life);
}

static void check_corrections(const struct federation *fed, struct oracle_round round)
{
    const struct aggregation *aggregation = &fed->aggregation;
    const uint32_t count = aggregation->config.params.client_count;

    for (uint32_t i = 0; aggregation->config.is_secure && i < count; i++) {
        const struct participant *first = &aggregation->cohort[aggregation->config.labels[i]];
        const uint32_t both = site_bit(first) | site_bit(&aggregation->cohort[i]);

        require((round.corrected & both) == both || !(round.corrected & both),
                "only a part of a group has corrections");
    }
    require(round.is_probe || round.round == 0 || count == 1 || world.has_faults ||
                round.corrected == round.chosen,
            "a round without corrections");
    seen.probes += round.is_probe;
    seen.corrected += round.corrected != 0;
}

static void check_parts(const struct federation *fed)
{
    const struct federated_plan *plan = &fed->plan;
    uint32_t pooled = 0;

    for (uint32_t site = 0; site < world.config.run.lifecycle.nodes; site++)
        pooled += STUDY_BATCH * (1 + site % 3);
    if (world.config.settings.has_old_rules)
        require(plan->parts == 1, "a round of an old run has several parts");
    else if (!world.has_faults)
        require(plan->samples_max == pooled / plan->parts, "a round is not an epoch");
}

static void check_round(const struct federation *fed)
{
    const struct aggregation *aggregation = &fed->aggregation;
    const struct lifecycle_config *life = &world.config.run.lifecycle;
    struct oracle_round round = {.round = (uint32_t)fed->life.step,
                                 .reshuffles = world.reshuffles,
                                 .is_probe = fed->is_probe,
                                 .plan = fed->plan};

    for (uint32_t i = 0; i < aggregation->config.params.client_count; i++) {
        for (uint32_t site = 0; site < STUDY_SITES; site++) {
            const uint32_t bit =
                world.machines[site].task_id == aggregation->cohort[i].id ? 1u << site : 0;

            round.chosen |= bit;
            round.corrected |= world.machines[site].plan.keeps_correction ? bit : 0;
            round.answered |= aggregation->cohort[i].has_input ? bit : 0;
            seen.kept +=
                aggregation->cohort[i].has_input && bit && world.machines[site].has_returned;
        }
    }
    const uint32_t count = (uint32_t)__builtin_popcount(round.answered);

    require(count >= life->min_nodes, "a sum of too few nodes");
    require(world.has_faults || fed->sites.group_min > 1 ||
                count == (uint32_t)fmax(life->min_nodes, ceil(world.config.fraction * life->nodes)),
            "the wrong share of the nodes");
    check_corrections(fed, round);
    check_parts(fed);
    require(!(world.summed_shuffles >> round.reshuffles & 1), "two sums hold the same batches");
    world.summed_shuffles = round.is_probe ? 1u << round.reshuffles : 0;
    oracle_train(&world.expected, &world.sites, &world.config, round);
    require(nn_hash64(fed->weights, sizeof world.expected.weights) ==
                nn_hash64(world.expected.weights, sizeof world.expected.weights),
            "the weights differ from the oracle's");
    if (!round.is_probe && round.plan.part + 1 == round.plan.parts)
        world.finished = world.expected;
}

static void run(void *state, void *job)
{
    struct machine *machine = state;

    if (machine->worker) {
        worker_run(machine->worker, job);
        return;
    }
    lifecycle_run(&world.fed->life, job);
    if (job == &world.fed->aggregation && world.fed->task == TASK_TRAIN) {
        check_round(world.fed);
        count_down(machine);
    }
}

static void on_event(void *state, const struct event *event, uint64_t now_ns)
{
    const char *text = event->text;

    if (world.verbose)
        fprintf(stderr, "%8.3f %td %s\n", (double)now_ns / 1e9,
                (struct machine *)state - world.machines, text);
    require(!strstr(text, "protocol-error") && !strstr(text, "disconnect"), text);
    if (event->kind == EVENT_RETURNED && state == &world.machines[HUB])
        world.machines[text[strlen("returned node=n")] - '0'].has_returned = true;
    seen.aborted += strstr(text, "aborted=") != NULL;
    seen.late += strstr(text, "straggler") != NULL;
    seen.stuck += strstr(text, "reason=stuck") != NULL;
    seen.left_out += strstr(text, "left-out=") != NULL;
    seen.waited += strstr(text, "too-few-nodes") != NULL;
}

static void on_record(void *state, const void *bytes, uint64_t now_ns)
{
    struct record record;

    (void)state;
    (void)now_ns;
    memcpy(&record, bytes, sizeof record);
    if (record.kind == RECORD_GROUPS && world.memory != HUB_FORGETS)
        snprintf(world.groups, sizeof world.groups, "%s", federation_groups(world.fed));
    if (record.kind == RECORD_STEP || record.kind == RECORD_EVAL)
        require(record.loss > 0 && record.loss < 10 && record.samples % STUDY_BATCH == 0,
                "an impossible result");
}

static void save(void *context, struct save *job)
{
    (void)context;
    memcpy(world.saved.weights, job->weights, sizeof world.saved.weights);
    memcpy(world.saved.momentum, job->optimizer, sizeof world.saved.momentum);
    require(nn_hash64(&world.saved, sizeof world.saved) ==
                nn_hash64(&world.finished, sizeof world.finished),
            "a wrong checkpoint");
    world.config.run.step = job->step;
    world.config.has_statistics = true;
}

/* ---------- processes and datagrams ---------- */

static void start(uint32_t idx)
{
    struct machine *machine = &world.machines[idx];
    struct member_config config = {.name = "machine",
                                   .addr = addr_of(idx),
                                   .client = {.state = machine,
                                              .step = step,
                                              .deadline = deadline,
                                              .run = run,
                                              .on_event = on_event,
                                              .on_record = on_record},
                                   .transport = host_transport_config(idx == HUB ? 16 : 2),
                                   .seed = plan_random(&world.random),
                                   .sample_ns = idx == HUB ? 0 : 1e5 * (1 + draw(100)),
                                   .jitter = idx == HUB ? 50 : 1};

    config.transport.listen = idx == HUB;
    config.transport.datagram_max = 1452;
    config.transport.pool_bytes = 4 << 20;
    config.transport.allocator = regions_allocator();
    member_end(&machine->member);
    if (idx == HUB) {
        struct lifecycle_config *life = &world.config.run.lifecycle;

        if (world.fed && world.has_faults && draw(2)) /* resume --nodes */
            life->nodes = life->min_nodes;
        federation_free(world.fed);
        life->members.run_id++;
        world.expected = world.finished = world.saved;
        world.summed_shuffles = 0;
        for (uint32_t i = 0; i < STUDY_SITES; i++)
            world.machines[i].task_id = 0;
        seen.resumed += world.config.run.step > 0;
        require(federation_open(&world.fed, &world.config) == 0, "out of memory");
    } else {
        worker_free(machine->worker);
        if (world.memory == SITES_FORGET)
            study_offers(idx)->list[0].group[0] = '\0';
        machine->worker = study_node(idx, config.seed, addr_of(HUB));
    }
    machine->start_ns = UINT64_MAX;
    member_start(&machine->member, &config, world.now);
}

static void strike(struct machine *machine)
{
    const uint64_t until_ns = world.now + (3 + draw(15)) * second;

    machine->is_struck = false;
    if (machine->mishap == HANG)
        machine->member.hung_until_ns = until_ns;
    else if (machine->mishap == PARTITION)
        machine->dark_until_ns =
            draw(2) ? until_ns : world.now + 27 * second / 10; /* or just absent */
    else
        machine->start_ns = until_ns;
    if (machine->mishap == LEAVE)
        member_stop(&machine->member, world.now);
    else if (machine->mishap == KILL)
        member_end(&machine->member);
}

static void send_all(struct machine *from)
{
    static uint8_t buf[65507];
    struct rdt_train train;

    while (from->member.running &&
           rdt_next_train(from->member.ep, world.now, buf, sizeof buf, &train)) {
        for (size_t at = 0; world.now >= from->dark_until_ns && at < train.len;
             at += train.segment_len) {
            const struct rdt_arrival datagram = {
                .from = from->member.addr,
                .local = train.to,
                .bytes = buf + at,
                .len = train.len - at < train.segment_len ? train.len - at : train.segment_len};

            rdt_link_put(world.machines[train.to.port - FIRST_PORT].link, &datagram, world.now);
        }
    }
}

static uint64_t due_ns(const struct machine *machine)
{
    const uint64_t own = machine->member.running ? member_deadline(&machine->member) : UINT64_MAX;
    const uint64_t arrival = rdt_link_deadline(machine->link), next = own < arrival ? own : arrival;

    return next < machine->start_ns ? next : machine->start_ns;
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
    member_turn(member, world.now);
    require(!member->watch.fault, member->watch.fault);
    if (machine->is_struck)
        strike(machine);
    send_all(machine);
    if (member->running && member_is_done(member, world.now)) {
        require(idx == HUB || member->code != WORKER_NOT_STARTED, member->text);
        member_end(member);
        if (idx != HUB && machine->start_ns == UINT64_MAX)
            machine->start_ns = world.now + second;
    }
}

/* ---------- a run ---------- */

/* Every site has --require-secure, or none, or only the first. */
static void draw_rules(void)
{
    const uint32_t threshold = world.config.settings.threshold, kind = draw(4);
    const uint32_t required = threshold > 0 && kind > 0 ? 2 + draw(threshold - 1) : 0;

    for (uint32_t i = 0; i < STUDY_SITES; i++) {
        study_offers(i)->secure_min = kind > 1 || i == 0 ? required : 0;
        study_offers(i)->list[0].group[0] = '\0';
    }
    world.memory = draw(required > 0 && kind > 1 ? MEMORIES : HUB_FORGETS);
    world.config.groups = world.groups;
}

static void draw_plan(void)
{
    struct federation_config *config = &world.config;
    const uint32_t nodes = 2 + draw(STUDY_SITES - 1), faults = draw(FAULTS_MAX + 1);
    const bool is_secure = draw(2);

    *config = study_config(nodes);
    config->run.lifecycle.min_nodes = draw(2) ? 1u + is_secure : 2 + draw(nodes - 1);
    config->settings.threshold = is_secure ? config->run.lifecycle.min_nodes : 0;
    config->settings.local_epochs = 1 + draw(2);
    config->settings.has_old_rules = world.seed % 2 == 0;
    config->settings.proximal = 0.5 * draw(2);
    config->fraction = draw(2) ? 1 : is_secure && draw(2) ? 0.75 : 0.5;
    config->eval_every = 1 + draw(3);
    config->clip = world.seed % 3 == 0 ? 0.25f : config->clip; /* some sites reach the smaller */
    config->run.save = save;
    config->run.save_every = draw(3);
    config->run.start_optimizer = world.saved.momentum;
    config->run.start_weights = world.saved.weights;
    nn_model_init(config->run.model, world.seed, world.saved.weights);
    world.has_faults = faults > 0;
    draw_rules();
    for (uint32_t i = 0; i < MACHINES; i++) {
        struct rdt_link_config link = {
            .reorder = 0.05, .duplicate = 0.02, .corrupt = 0.01, .seed = world.seed * MACHINES + i};

        link.loss = 0.04 * draw(3);
        link.delay_ns = draw(20000000);
        require(rdt_link_open(&world.machines[i].link, &link, 0) == 0, "out of memory");
        world.machines[i].start_ns = i < nodes || i == HUB ? second + draw(100000000) : UINT64_MAX;
    }
    for (uint32_t i = nodes; faults > 0 && i < STUDY_SITES && (i == nodes || is_secure); i++)
        world.machines[i].start_ns = 2 * second + draw(8) * second / (1 + draw(4));
    for (uint32_t i = 0; i < faults; i++) {
        const uint32_t idx = draw(6) ? draw(nodes) : HUB;

        world.machines[idx].mishap = (enum mishap)draw(MISHAPS);
        world.machines[idx].countdown = 1 + draw(idx == HUB ? STUDY_ROUNDS : is_secure ? 30 : 10);
        world.machines[idx].counts_unmasking = is_secure && world.machines[idx].countdown <= 6;
    }
}

static void simulate(uint64_t seed, bool verbose)
{
    const struct machine *hub = &world.machines[HUB];

    memset(&world, 0, sizeof world);
    world.seed = world.random = seed;
    world.verbose = verbose;
    draw_plan();
    while (!hub->member.exited || hub->start_ns != UINT64_MAX) {
        uint32_t next = 0;

        for (uint32_t i = 1; i < MACHINES; i++)
            next = due_ns(&world.machines[i]) < due_ns(&world.machines[next]) ? i : next;
        const uint64_t due = due_ns(&world.machines[next]);

        world.now = due > world.now ? due : world.now + 1;
        require(world.now < 300 * second, "the run does not end");
        take_turn(next);
    }
    if (!world.has_faults || !strstr(hub->member.text, "unmasking the statistics"))
        require(hub->member.code == EXIT_DONE && federation_steps(world.fed) == STUDY_ROUNDS,
                hub->member.text);
    require(world.has_faults || world.fed->scores.last.step == STUDY_ROUNDS, "no final evaluation");
    check_exposure();
    for (uint32_t i = 0; i < MACHINES; i++) {
        member_end(&world.machines[i].member);
        worker_free(world.machines[i].worker);
        rdt_link_free(world.machines[i].link);
    }
    federation_free(world.fed);
    nn_schema_free(world.config.schema);
}

int main(int argc, char **argv)
{
    require(argc == 3, "usage: sim_federated FIRST COUNT");
    const uint64_t first = strtoull(argv[1], NULL, 10), count = strtoull(argv[2], NULL, 10);

    for (uint64_t seed = first; seed < first + count; seed++)
        simulate(seed, count == 1);
    fprintf(stderr,
            "drop-outs by stage %u %u %u %u, aborted %u, late %u, stuck %u, resumed %u, waited %u, "
            "counted after an absence %u\n",
            seen.dropouts[0], seen.dropouts[1], seen.dropouts[2], seen.dropouts[3], seen.aborted,
            seen.late, seen.stuck, seen.resumed, seen.waited, seen.kept);
    fprintf(stderr,
            "answers withheld %u, groups left out %u, grouped runs with several sets %u, sites "
            "isolated without --require-secure %u\n",
            seen.withheld, seen.left_out, seen.grouped_sets, seen.isolated);
    require(count < 150 || (seen.withheld && seen.left_out && seen.grouped_sets && seen.isolated),
            "the groups were never put to the test");
    require(count < 150 || (seen.probes && seen.corrected), "no correction was made");
    require(count < 150 || (seen.dropouts[0] && seen.dropouts[1] && seen.dropouts[2] &&
                            seen.dropouts[3] && seen.aborted && seen.late && seen.stuck &&
                            seen.resumed && seen.waited && seen.kept),
            "some kind of fault never occurred");
    return 0;
}
