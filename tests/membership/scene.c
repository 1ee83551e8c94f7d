/* SPDX-License-Identifier: MIT */
#include "scene.h"

#include "tests/regions.h"

#include <cluster/member/job.h>
#include <cluster/util/text.h>

#include <check.h>
#include <stdlib.h>
#include <string.h>

enum { CONNECTIONS = 8, DATAGRAM_MAX = 1452, DELAY_NS = 5000000 };

struct scene scene;

/* ---------- the job on the coordinator ---------- */

static void on_welcome(void *job, struct member *member, struct action *welcome)
{
    (void)job;
    (void)member;
    welcome->body = "job";
    welcome->body_len = 3;
}

static bool on_up(void *job, struct member *member, const struct body_ready *ready, char *details)
{
    (void)job;
    (void)ready;
    details[0] = '\0';
    scene.member = member;
    scene.sent = scene.answered = 0;
    scene.ups++;
    return true;
}

static void on_down(void *job, struct member *member, enum member_end end, char *details)
{
    (void)job;
    (void)end;
    details[0] = '\0';
    scene.downs++;
    if (scene.member == member)
        scene.member = NULL;
}

static void on_presence(void *job, struct member *member, char *details)
{
    (void)job;
    details[0] = '\0';
    ck_assert_uint_eq(scene.life->members.able, !member->absent);
}

static void on_answer(void *job, struct member *member, const struct input *input)
{
    (void)job;
    ck_assert(member_is_able(member));
    ck_assert_uint_eq(input->head.count, scene.answered);
    scene.answered++;
}

static void on_tick(void *job)
{
    (void)job;
    if (scene.member && member_is_able(scene.member))
        member_send(&scene.life->members, scene.member,
                    (struct message){.kind = MSG_POLL, .count = scene.sent++});
}

static void on_interrupt(void *job, enum exit_code code, const char *text)
{
    (void)job;
    lifecycle_finish(scene.life, code, text);
}

static void do_nothing(void *job)
{
    (void)job;
}

/* ---------- the job on the node ---------- */

static void init(void *state, const struct worker_config *config, struct uplink *uplink,
                 struct peering *peering)
{
    (void)config;
    (void)peering;
    *(struct uplink **)state = uplink;
}

static struct node_job_error prepare(void *state, const struct message *welcome,
                                     const uint8_t *body)
{
    (void)state;
    (void)welcome;
    (void)body;
    return (struct node_job_error){.text = scene.prepare_error};
}

static struct body_ready start(void *state)
{
    (void)state;
    return (struct body_ready){.fingerprint = 0};
}

static const char *on_request(void *state, const struct input *input)
{
    const char *error = scene.message_error;

    scene.message_error = NULL;
    uplink_send(*(struct uplink **)state,
                (struct message){.kind = MSG_ACTIVITY, .count = input->head.count});
    return error;
}

static void halt(void *state)
{
    (void)state;
    scene.halts++;
}

static bool is_blocked(const void *state)
{
    (void)state;
    return false;
}

static const struct node_job_type *select_job(const struct worker_config *config, uint64_t purpose,
                                              const char **objection)
{
    static const struct node_job_type type = {.size = sizeof(struct uplink *),
                                              .init = init,
                                              .close = do_nothing,
                                              .prepare = prepare,
                                              .start = start,
                                              .message = on_request,
                                              .halt = halt,
                                              .is_blocked = is_blocked};

    (void)config;
    (void)purpose;
    *objection = NULL;
    return &type;
}

/* ---------- names ---------- */

static struct lookup *open_lookup(const char *text)
{
    ck_assert_str_eq(text, scene.worker.coordinator);
    scene.lookups++;
    scene.open_lookups++;
    return (struct lookup *)&scene;
}

static bool poll_lookup(struct lookup *lookup, struct lookup_result *out)
{
    (void)lookup;
    *out = (struct lookup_result){{scene.name}, scene.name.port != 0, "no such name"};
    return !scene.lookups_hang;
}

static void close_lookup(struct lookup *lookup)
{
    (void)lookup;
    scene.open_lookups--;
}

const struct resolver scene_resolver = {open_lookup, poll_lookup, close_lookup};

/* ---------- processes ---------- */

static void node_step(void *state, const struct input *input, uint64_t now_ns, struct actions *out)
{
    worker_step(state, input, now_ns, out);
    for (size_t i = 0; i < out->count; i++)
        if (out->items[i].kind == ACT_CONNECT)
            scene.node.dialled = out->items[i].peer;
}

static void on_event(void *state, const struct event *event, uint64_t now_ns)
{
    struct machine *machine = state == scene.life ? &scene.coordinator : &scene.node;

    (void)now_ns;
    text_append(machine->log, SCENE_LOG_MAX, "%s\n", event->text);
}

static void on_record(void *state, const void *record, uint64_t now_ns)
{
    (void)state;
    (void)record;
    (void)now_ns;
}

static void start_process(struct machine *machine, struct rdt_addr addr, struct host_client client)
{
    struct member_config config = {.name = "machine",
                                   .addr = addr,
                                   .client = client,
                                   .transport = host_transport_config(CONNECTIONS),
                                   .seed = scene.now + (machine == &scene.node)};

    config.client.on_event = on_event;
    config.client.on_record = on_record;
    config.transport.listen = true;
    config.transport.datagram_max = DATAGRAM_MAX;
    config.transport.pool_bytes = 4 << 20;
    config.transport.allocator = regions_allocator();
    if (machine == &scene.coordinator)
        config.transport.dead_ns = scene.run.members.silence_ns;
    else if (scene.worker.resolver)
        config.transport.handshake_ns = worker_handshake_ns;
    member_end(&machine->process);
    member_start(&machine->process, &config, scene.now);
}

void scene_start_coordinator(struct rdt_addr addr)
{
    static const struct job_type type = {.welcome = on_welcome,
                                         .member_up = on_up,
                                         .member_down = on_down,
                                         .member_absent = on_presence,
                                         .member_returned = on_presence,
                                         .start = do_nothing,
                                         .message = on_answer,
                                         .tick = on_tick,
                                         .advance = do_nothing,
                                         .interrupt = on_interrupt};

    free(scene.life);
    scene.life = calloc(1, sizeof *scene.life);
    ck_assert_ptr_nonnull(scene.life);
    scene.member = NULL;
    scene.run.members.run_id++;
    lifecycle_init(scene.life, &scene.run, &type, NULL);
    start_process(&scene.coordinator, addr,
                  (struct host_client){
                      .state = scene.life, .step = lifecycle_step, .deadline = lifecycle_deadline});
}

void scene_start_node(void)
{
    static const struct worker_program program = {.config_len = sizeof(struct worker_config),
                                                  .select = select_job};

    ck_assert_int_eq(worker_open(&scene.node_state, &scene.worker, &program), 0);
    start_process(&scene.node, rdt_addr_v4(10, 0, 1, 1, 9000),
                  (struct host_client){.state = scene.node_state,
                                       .step = node_step,
                                       .deadline = worker_deadline,
                                       .run = worker_run});
}

void scene_open(void)
{
    const struct rdt_link_config link = {.delay_ns = DELAY_NS};

    memset(&scene, 0, sizeof scene);
    scene.now = 1000000000;
    scene.run = (struct lifecycle_config){.nodes = 1, .wait_ns = UINT64_MAX / 2};
    scene.worker =
        (struct worker_config){.instance = 7, .name = "n", .threads = 1, .wait_ns = UINT64_MAX};
    ck_assert_int_eq(rdt_link_open(&scene.coordinator.link, &link, 0), 0);
    ck_assert_int_eq(rdt_link_open(&scene.node.link, &link, 0), 0);
}

void scene_close(void)
{
    member_end(&scene.coordinator.process);
    member_end(&scene.node.process);
    rdt_link_free(scene.coordinator.link);
    rdt_link_free(scene.node.link);
    worker_free(scene.node_state);
    free(scene.life);
    ck_assert_uint_eq(scene.open_lookups, 0);
}

/* ---------- the network ---------- */

static void send_all(struct machine *from, struct machine *to)
{
    static uint8_t buf[65507];
    struct rdt_train train;

    while (rdt_next_train(from->process.ep, scene.now, buf, sizeof buf, &train)) {
        if (from->is_mute || to->is_deaf || !rdt_addr_equal(&train.to, &to->process.addr) ||
            (to->filters && !rdt_addr_equal(&to->dialled, &from->process.addr)))
            continue;
        for (size_t at = 0; at < train.len; at += train.segment_len) {
            const size_t len =
                train.len - at < train.segment_len ? train.len - at : train.segment_len;
            const struct rdt_arrival datagram = {
                .from = from->process.addr, .local = train.to, .bytes = buf + at, .len = len};

            rdt_link_put(to->link, &datagram, scene.now);
        }
    }
}

static void take_turn(struct machine *machine, struct machine *other)
{
    struct sim_member *process = &machine->process;
    struct rdt_arrival arrival;

    while (rdt_link_next(machine->link, scene.now, &arrival)) {
        if (process->running)
            member_arrival(process, &arrival, scene.now);
        else if (machine->sends_icmp && other->process.running)
            rdt_input_unreachable(other->process.ep, &process->addr, arrival.bytes, arrival.len,
                                  scene.now);
    }
    if (!process->running)
        return;
    member_turn(process, scene.now);
    if (process->watch.fault)
        ck_abort_msg("%s", process->watch.fault);
    send_all(machine, other);
    if (member_is_done(process, scene.now))
        member_end(process);
}

static uint64_t due_ns(const struct machine *machine)
{
    const uint64_t own = machine->process.running ? member_deadline(&machine->process) : UINT64_MAX;
    const uint64_t arrival = rdt_link_deadline(machine->link);

    if (machine->is_paused)
        return UINT64_MAX;
    return own < arrival ? own : arrival;
}

void scene_run(double seconds)
{
    const uint64_t end_ns = scene.now + (uint64_t)(seconds * 1e9);

    while (scene.now < end_ns) {
        if (!scene.node.is_paused)
            take_turn(&scene.node, &scene.coordinator);
        if (!scene.coordinator.is_paused)
            take_turn(&scene.coordinator, &scene.node);
        const uint64_t node_ns = due_ns(&scene.node), coordinator_ns = due_ns(&scene.coordinator);
        uint64_t next_ns = node_ns < coordinator_ns ? node_ns : coordinator_ns;

        next_ns = next_ns < end_ns ? next_ns : end_ns;
        scene.now = next_ns > scene.now ? next_ns : scene.now + 1;
    }
}

unsigned scene_count(const struct machine *machine, const char *text)
{
    unsigned count = 0;

    for (const char *at = machine->log; (at = strstr(at, text)); at++)
        count++;
    return count;
}
