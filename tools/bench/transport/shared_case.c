/* SPDX-License-Identifier: MIT */
/*
 * One case of time_map.py's shared bottlenecks: clients send requests through one link, in virtual
 * time, with or without a stream under CUBIC beside them.  Every flow has its own two endpoints, as
 * on separate machines.  It uses only librdt's public interface, and prints one line of JSON.
 */
#include "mesh.h"

#include <inttypes.h>
#include <stdio.h>

enum {
    FLOWS_MAX = 33,
    MESSAGE_BYTES = 65536,
    REPLY_BYTES = 64,
    PAUSE_NS = 10000000,    /* between a reply and the next request */
    STAGGER_NS = 300000000, /* the flows start within this time */
    SEEDS = 2,
    FIFTHS = 5, /* the first is warm-up */
    MILLISECONDS_MAX = 600000,
    WHY_MAX = 256,
};

static const char usage[] = "shared-case LINK MILLISECONDS CUBIC_FLOWS CLIENTS REQUEST_BYTES";

enum side { SENDER, RECEIVER, SIDES };

struct scenario {
    const char *link;
    uint64_t length_ns;
    uint64_t request_bytes; /* 0: the clients send streams */
    int cubic_count;
    int flow_count;
};

struct flow {
    struct rdt_endpoint *eps[SIDES];
    struct rdt_conn conns[SIDES];
    uint64_t due_ns[SIDES];
    uint64_t size;     /* of a request; UINT64_MAX for a stream */
    uint64_t start_ns; /* of its next request; RDT_FOREVER during one */
    uint64_t unsent_bytes, received_bytes;
    bool is_cubic, is_connected, owes_reply;
};

/* These count after the warm-up. */
struct totals {
    uint64_t cubic_bytes, client_bytes; /* of payload */
    uint64_t put_count, dropped_count;  /* of packets at the bottleneck */
};

struct run {
    struct flow flows[FLOWS_MAX];
    int flow_count;
    struct rdt_link *links[SIDES]; /* for what that side sends */
    uint64_t now_ns;
    struct totals totals;
};

static struct rdt_addr address_of(int idx, enum side side)
{
    return rdt_addr_v4(10, 0, (uint8_t)side, (uint8_t)(idx + 1), 7);
}

static uint64_t least(uint64_t a, uint64_t b)
{
    return a < b ? a : b;
}

static void on_event(struct run *run, struct flow *flow, enum side side,
                     const struct rdt_event *event)
{
    if (event->kind == RDT_EV_CONNECTED) {
        flow->conns[side] = event->conn;
        flow->is_connected = flow->is_connected || side == SENDER;
    } else if (event->kind == RDT_EV_CLOSED) {
        mesh_fail("a connection has closed", rdt_closed_name(event->reason));
    }
    if (event->kind != RDT_EV_MESSAGE)
        return;
    rdt_release(flow->eps[side], event->bytes, run->now_ns);
    if (side == SENDER) {
        flow->start_ns = run->now_ns + PAUSE_NS;
        return;
    }
    *(flow->is_cubic ? &run->totals.cubic_bytes : &run->totals.client_bytes) += event->len;
    flow->received_bytes += event->len;
    if (flow->received_bytes == flow->size) {
        flow->received_bytes = 0;
        flow->owes_reply = true;
    }
}

static bool send_message(const struct run *run, struct flow *flow, enum side side, uint64_t len)
{
    static const uint8_t body[MESSAGE_BYTES];
    const struct rdt_message message = {
        .body = body, .body_len = (uint32_t)len, .channel = 1, .ordered = true};
    const int err = rdt_send(flow->eps[side], flow->conns[side], &message, run->now_ns);

    if (err != RDT_EAGAIN)
        mesh_require(err, "rdt_send");
    return err == 0;
}

static void send_request(const struct run *run, struct flow *flow)
{
    if (flow->is_connected && flow->start_ns <= run->now_ns) {
        flow->start_ns = RDT_FOREVER;
        flow->unsent_bytes = flow->size;
    }
    while (flow->unsent_bytes > 0) {
        const uint64_t len = least(flow->unsent_bytes, MESSAGE_BYTES);

        if (!send_message(run, flow, SENDER, len))
            break;
        flow->unsent_bytes -= len;
    }
}

static void run_side(struct run *run, int idx, enum side side)
{
    struct flow *flow = &run->flows[idx];
    struct rdt_endpoint *ep = flow->eps[side];
    struct rdt_event event;

    if (rdt_deadline(ep) <= run->now_ns)
        rdt_on_timeout(ep, run->now_ns);
    while (rdt_next_event(ep, &event))
        on_event(run, flow, side, &event);
    if (side == SENDER)
        send_request(run, flow);
    else if (flow->owes_reply)
        flow->owes_reply = !send_message(run, flow, RECEIVER, REPLY_BYTES);
    mesh_send_packets(ep, address_of(idx, side), run->links[side], run->now_ns);
    flow->due_ns[side] = rdt_deadline(ep);
    if (side == SENDER && flow->is_connected)
        flow->due_ns[side] = least(flow->due_ns[side], flow->start_ns);
}

static void deliver(struct run *run, enum side from, enum side to)
{
    struct rdt_arrival packet;

    while (rdt_link_next(run->links[from], run->now_ns, &packet)) {
        struct flow *flow = &run->flows[packet.local.ip[sizeof packet.local.ip - 1] - 1];

        rdt_input(flow->eps[to], &packet, run->now_ns);
        flow->due_ns[to] = 0;
    }
}

static void run_until(struct run *run, uint64_t end_ns)
{
    while (run->now_ns < end_ns) {
        uint64_t next_ns = end_ns;

        deliver(run, SENDER, RECEIVER);
        deliver(run, RECEIVER, SENDER);
        for (int idx = 0; idx < run->flow_count; idx++) {
            for (enum side side = SENDER; side < SIDES; side++) {
                if (run->flows[idx].due_ns[side] <= run->now_ns)
                    run_side(run, idx, side);
                next_ns = least(next_ns, run->flows[idx].due_ns[side]);
            }
        }
        next_ns = least(next_ns, rdt_link_deadline(run->links[SENDER]));
        next_ns = least(next_ns, rdt_link_deadline(run->links[RECEIVER]));
        run->now_ns = next_ns > run->now_ns ? next_ns : run->now_ns + 1;
    }
}

/* The way back has only the delay. */
static void open_links(struct run *run, const char *text, uint64_t seed)
{
    struct rdt_link_config forward;
    struct rdt_link_model *model;
    char why[WHY_MAX];

    if (rdt_link_model_load(&model, &forward, text, why, sizeof why))
        mesh_fail(text, why);
    forward.seed = seed;
    const struct rdt_link_config back = {.delay_ns = forward.delay_ns};

    mesh_require(rdt_link_open(&run->links[SENDER], &forward, 0), "rdt_link_open");
    mesh_require(rdt_link_follow(run->links[SENDER], &forward, model, 0, run->now_ns),
                 "rdt_link_follow");
    mesh_require(rdt_link_open(&run->links[RECEIVER], &back, 0), "rdt_link_open");
    rdt_link_model_free(model);
}

static void open_flow(struct run *run, const struct scenario *scenario, int idx, uint64_t seed)
{
    struct flow *flow = &run->flows[idx];
    const struct rdt_addr to = address_of(idx, RECEIVER);
    const uint64_t scattered = (seed * FLOWS_MAX + (uint64_t)idx) * 2654435761u;

    flow->is_cubic = idx < scenario->cubic_count;
    flow->size = flow->is_cubic || !scenario->request_bytes ? UINT64_MAX : scenario->request_bytes;
    flow->start_ns = run->now_ns + scattered % STAGGER_NS;
    for (enum side side = SENDER; side < SIDES; side++) {
        flow->eps[side] = mesh_open_endpoint(seed, idx * SIDES + (int)side,
                                             flow->is_cubic ? RDT_CC_CUBIC : RDT_CC_AUTO);
    }
    mesh_require(rdt_connect(flow->eps[SENDER], &to, run->now_ns, &flow->conns[SENDER]),
                 "rdt_connect");
}

static void measure(const struct scenario *scenario, uint64_t seed, struct totals *sum)
{
    struct run run = {.flow_count = scenario->flow_count, .now_ns = MESH_START_NS};
    struct rdt_link_stats before = {.size = sizeof before}, after = before;

    open_links(&run, scenario->link, seed);
    for (int idx = 0; idx < run.flow_count; idx++)
        open_flow(&run, scenario, idx, seed);
    run_until(&run, MESH_START_NS + scenario->length_ns / FIFTHS);
    rdt_link_stats(run.links[SENDER], &before);
    run.totals = *sum;
    run_until(&run, MESH_START_NS + scenario->length_ns);
    rdt_link_stats(run.links[SENDER], &after);
    *sum = run.totals;
    sum->put_count += after.put - before.put;
    sum->dropped_count += after.queue_dropped - before.queue_dropped;
    for (enum side side = SENDER; side < SIDES; side++) {
        for (int idx = 0; idx < run.flow_count; idx++)
            rdt_free(run.flows[idx].eps[side]);
        rdt_link_free(run.links[side]);
    }
}

int main(int argc, char **argv)
{
    struct totals sum = {.put_count = 0};

    if (argc != 6)
        mesh_fail("usage", usage);
    struct scenario scenario = {.link = argv[1],
                                .length_ns = mesh_number(argv[2], 1, MILLISECONDS_MAX) * 1000000,
                                .cubic_count = (int)mesh_number(argv[3], 0, 1),
                                .request_bytes = mesh_number(argv[5], 0, UINT32_MAX)};
    const uint64_t timed_ns = scenario.length_ns - scenario.length_ns / FIFTHS;

    scenario.flow_count = scenario.cubic_count + (int)mesh_number(argv[4], 1, FLOWS_MAX - 1);
    for (uint64_t seed = 1; seed <= SEEDS; seed++)
        measure(&scenario, seed, &sum);
    printf("{\"timed_ms\": %.6f, \"cubic_bytes\": %" PRIu64 ", \"client_bytes\": %" PRIu64
           ", \"packets\": %" PRIu64 ", \"dropped\": %" PRIu64 "}\n",
           SEEDS * (double)timed_ns / 1e6, sum.cubic_bytes, sum.client_bytes, sum.put_count,
           sum.dropped_count);
    return 0;
}
