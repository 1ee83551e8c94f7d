/* SPDX-License-Identifier: MIT */
/*
 * Virtual time for two endpoints and the links between them.
 */
#include "sim_pair.h"

#include "tests/regions.h"
#include "usual.h"

#include <check.h>
#include <stdlib.h>
#include <string.h>

enum {
    BUF_BYTES = 65536,
    DATAGRAM = 1452,
    HEADER_BYTES = 42, /* Ethernet, IPv4 and UDP */
    TURNS_MAX = 10000, /* at one instant: more is a loop */
};

static uint64_t mix(uint64_t x)
{
    x += 0x9E3779B97F4A7C15u;
    x = (x ^ (x >> 30)) * 0xBF58476D1CE4E5B9u;
    x = (x ^ (x >> 27)) * 0x94D049BB133111EBu;
    return x ^ (x >> 31);
}

static void trace(struct sim_pair *sim, uint64_t value)
{
    sim->trace = mix(sim->trace ^ value);
}

static void trace_bytes(struct sim_pair *sim, const uint8_t *bytes, size_t len)
{
    uint64_t word = 0;

    /* The HASH in the prefix stands for the rest. */
    for (size_t at = 0; at + 8 <= len && at < 24; at += 8) {
        memcpy(&word, bytes + at, 8);
        trace(sim, word);
    }
    trace(sim, len);
}

void sim_open(struct sim_pair *sim, const struct sim_config *config)
{
    memset(sim, 0, sizeof *sim);
    sim->app = config->app;
    sim->now_ns = config->start_ns;
    sim->buf = malloc(BUF_BYTES);
    ck_assert_ptr_nonnull(sim->buf);
    for (int side = 0; side < 2; side++) {
        struct rdt_config endpoint = config->endpoint[side];
        struct rdt_link_config link = config->link[side];

        endpoint.size = sizeof endpoint;
        endpoint.listen = side == 1;
        usual_config(&endpoint);
        if (!endpoint.allocator.alloc && !config->uses_default_allocator)
            endpoint.allocator = regions_allocator();
        if (endpoint.connections_max == 0)
            endpoint.connections_max = 4;
        if (endpoint.datagram_max == 0) {
            endpoint.datagram_max = DATAGRAM;
            endpoint.datagram_fixed = true;
        }
        for (size_t i = 0; i < sizeof endpoint.entropy; i++)
            endpoint.entropy[i] = (uint8_t)mix(config->seed + i * 2 + (size_t)side);
        link.seed = sim->link_seed[side] = mix(config->seed ^ (uint64_t)side << 32);
        ck_assert_int_eq(rdt_open(&sim->ep[side], &endpoint), 0);
        ck_assert_int_eq(rdt_link_open(&sim->link[side], &link, 0), 0);
        sim->addr[side] = rdt_addr_v4(10, 0, 0, (uint8_t)(1 + side), 7000);
    }
}

void sim_close(struct sim_pair *sim)
{
    for (int side = 0; side < 2; side++) {
        rdt_free(sim->ep[side]);
        rdt_link_free(sim->link[side]);
    }
    free(sim->buf);
}

void sim_follow(struct sim_pair *sim, int side, const char *text,
                const struct rdt_link_files *files)
{
    struct rdt_link_config config;
    struct rdt_link_model *model;
    char why[256];

    if (rdt_link_model_parse(&model, &config, text, files, why, sizeof why) < 0)
        ck_abort_msg("%s", why);
    config.seed = sim->link_seed[side];
    ck_assert_int_eq(rdt_link_follow(sim->link[side], &config, model, 0, sim->now_ns), 0);
    rdt_link_model_free(model);
}

void sim_connect(struct sim_pair *sim)
{
    ck_assert_int_eq(rdt_connect(sim->ep[0], &sim->addr[1], sim->now_ns, &sim->conn[0]), 0);
}

/* ---------- one instant ---------- */

/* Here every check that holds would cost a system call (ck_assert tells its parent of each). */

static void note_event(struct sim_pair *sim, int side, const struct rdt_event *event)
{
    trace(sim, sim->now_ns);
    trace(sim, (uint64_t)event->kind << 32 | (uint32_t)event->status);
    trace(sim, event->tag);
    trace(sim, event->len);
    switch (event->kind) {
    case RDT_EV_CONNECTED:
        ck_assert(!sim->is_connected[side]);
        ck_assert_int_eq(event->incoming, side == 1);
        sim->is_connected[side] = true;
        sim->conn[side] = event->conn;
        break;
    case RDT_EV_CLOSED:
        ck_assert(!sim->is_closed[side]);
        sim->is_closed[side] = true;
        sim->reason[side] = event->reason;
        break;
    case RDT_EV_MESSAGE:
    case RDT_EV_OFFER:
    case RDT_EV_RELEASED:
    case RDT_EV_MOVED:
    case RDT_EV_WRITABLE:
    case RDT_EV_SEGMENT:
    case RDT_EV_CANCELLED:
        if (sim->is_closed[side])
            ck_abort_msg("an event follows RDT_EV_CLOSED");
        break;
    }
}

static bool take_events(struct sim_pair *sim, int side)
{
    struct rdt_event event;
    bool any = false;

    if (sim->is_deaf[side])
        return false;
    while (rdt_next_event(sim->ep[side], &event)) {
        any = true;
        note_event(sim, side, &event);
        if (sim->app.on_event)
            sim->app.on_event(sim, side, &event, sim->app.ctx);
    }
    if (sim->app.on_turn && (any || sim->now_ns >= sim->app_next_ns[side]))
        sim->app_next_ns[side] = sim->app.on_turn(sim, side, sim->app.ctx);
    return any;
}

static bool deliver(struct sim_pair *sim, int from)
{
    struct rdt_arrival arrival;
    bool any = false;

    while (rdt_link_next(sim->link[from], sim->now_ns, &arrival)) {
        rdt_input(sim->ep[!from], &arrival, sim->now_ns);
        if (rdt_has_segments(sim->ep[!from]))
            take_events(sim, !from);
        any = true;
    }
    return any;
}

/* When the batch leaves the shaper; UINT64_MAX: it is dropped. */
static uint64_t shape(struct sim_shaper *shaper, const struct rdt_train *train, uint64_t now_ns)
{
    if (shaper->mbit_per_s == 0)
        return now_ns;
    const uint64_t count = (train->len + train->segment_len - 1) / train->segment_len;
    const uint64_t cost_ns = (train->len + count * HEADER_BYTES) * 8000 / shaper->mbit_per_s;
    const uint64_t burst_ns = shaper->burst_bytes * 8000 / shaper->mbit_per_s;
    const uint64_t full_ns = (shaper->full_ns > now_ns ? shaper->full_ns : now_ns) + cost_ns;
    const uint64_t wait_ns = full_ns > now_ns + burst_ns ? full_ns - now_ns - burst_ns : 0;

    if (wait_ns > shaper->latency_ns)
        return UINT64_MAX;
    shaper->full_ns = full_ns;
    return now_ns + wait_ns;
}

static void put(struct sim_pair *sim, int side, const struct rdt_train *train)
{
    const uint64_t leaves_ns = shape(&sim->shaper[side], train, sim->now_ns);

    for (size_t at = 0; at < train->len; at += train->segment_len) {
        size_t left = train->len - at;
        struct rdt_arrival datagram = {.from = sim->addr[side],
                                       .local = train->to,
                                       .bytes = sim->buf + at,
                                       .len = left < train->segment_len ? left : train->segment_len,
                                       .ecn = train->ecn};

        trace(sim, sim->now_ns << 1 | (uint64_t)side);
        trace_bytes(sim, datagram.bytes, datagram.len);
        sim->datagrams++;
        if (sim->app.on_datagram && !sim->app.on_datagram(sim, side, &datagram, sim->app.ctx))
            continue;
        if (leaves_ns != UINT64_MAX)
            rdt_link_put(sim->link[side], &datagram, leaves_ns);
    }
}

/* Now as one would send it whole, now as one would send it from two places. */
static bool next_train(struct sim_pair *sim, int side, struct rdt_train *train)
{
    uint8_t *behind;

    if (sim->datagrams % 2 == 0)
        return rdt_next_train(sim->ep[side], sim->now_ns, sim->buf, BUF_BYTES, train);
    if (!rdt_next_train_lent(sim->ep[side], sim->now_ns, sim->buf, BUF_BYTES, train))
        return false;
    if (!train->body)
        return true;
    sim->lent++;
    ck_assert_uint_eq(train->len, train->segment_len);
    ck_assert_uint_lt(train->body_at + train->body_len, train->len + 1);
    behind = sim->buf + train->body_at;
    memmove(behind + train->body_len, behind, train->len - train->body_len - train->body_at);
    memcpy(behind, train->body, train->body_len);
    return true;
}

static bool send(struct sim_pair *sim, int side)
{
    struct rdt_train train;
    bool any = false;

    while (next_train(sim, side, &train)) {
        if (!rdt_addr_equal(&train.to, &sim->addr[!side]) || train.len == 0 ||
            train.segment_len > train.len)
            ck_abort_msg("a train for nobody, or of %zu bytes in segments of %zu", train.len,
                         train.segment_len);
        put(sim, side, &train);
        any = true;
    }
    return any;
}

/* The first time from due_ns on at which this side runs. */
static uint64_t next_run(const struct sim_pair *sim, int side, uint64_t due_ns)
{
    const uint64_t tick_ns = sim->tick_ns[side];

    if (tick_ns == 0 || due_ns == UINT64_MAX)
        return due_ns;
    if (due_ns < sim->now_ns)
        due_ns = sim->now_ns;
    return (due_ns + tick_ns - 1) / tick_ns * tick_ns;
}

static bool runs_now(const struct sim_pair *sim, int side)
{
    return next_run(sim, side, sim->now_ns) == sim->now_ns;
}

static bool instant(struct sim_pair *sim)
{
    bool any = false;

    for (int side = 0; side < 2; side++)
        any = (runs_now(sim, !side) && deliver(sim, side)) || any;
    for (int side = 0; side < 2; side++) {
        if (!runs_now(sim, side))
            continue;
        if (rdt_deadline(sim->ep[side]) <= sim->now_ns) {
            rdt_on_timeout(sim->ep[side], sim->now_ns);
            any = true;
        }
        any = take_events(sim, side) || any;
        any = send(sim, side) || any;
    }
    return any;
}

/* All that is to be done now. */
static void settle(struct sim_pair *sim)
{
    int turns = 0;

    while (instant(sim))
        if (++turns == TURNS_MAX)
            ck_abort_msg("time stands still at %llu", (unsigned long long)sim->now_ns);
}

bool sim_step(struct sim_pair *sim, uint64_t until_ns)
{
    uint64_t next = UINT64_MAX;

    settle(sim);
    for (int side = 0; side < 2; side++) {
        uint64_t due = next_run(sim, !side, rdt_link_deadline(sim->link[side]));

        next = due < next ? due : next;
        due = next_run(sim, side, rdt_deadline(sim->ep[side]));
        next = due < next ? due : next;
        due = next_run(sim, side, sim->app_next_ns[side]);
        if (sim->app.on_turn && !sim->is_deaf[side] && due < next)
            next = due;
    }
    if (next > until_ns)
        sim->now_ns = until_ns;
    else if (next > sim->now_ns)
        sim->now_ns = next;
    settle(sim);
    return next != UINT64_MAX;
}

void sim_run(struct sim_pair *sim, uint64_t until_ns)
{
    while (sim->now_ns < until_ns)
        sim_step(sim, until_ns);
}

bool sim_run_until(struct sim_pair *sim, uint64_t until_ns, bool (*done)(void *ctx), void *ctx)
{
    while (!done(ctx)) {
        if (sim->now_ns >= until_ns)
            return false;
        sim_step(sim, until_ns);
    }
    return true;
}

static bool both_connected(void *ctx)
{
    const struct sim_pair *sim = ctx;

    return sim->is_connected[0] && sim->is_connected[1];
}

void sim_connected(struct sim_pair *sim)
{
    sim_connect(sim);
    ck_assert(sim_run_until(sim, sim->now_ns + SIM_S(10), both_connected, sim));
}

/* ---------- content ---------- */

/* Whole words are handled apart from the tail, because a constant length needs no call. */

void sim_fill(uint8_t *bytes, size_t len, uint64_t key)
{
    const uint64_t word = mix(key) | 1;
    const uint64_t tail = word * (len / 8 + 1) ^ key;

    for (size_t i = 0; i < len / 8; i++) {
        const uint64_t value = word * (i + 1) ^ key;

        memcpy(bytes + 8 * i, &value, 8);
    }
    if (len % 8 > 0)
        memcpy(bytes + len - len % 8, &tail, len % 8);
}

bool sim_matches(const uint8_t *bytes, size_t len, uint64_t key)
{
    const uint64_t word = mix(key) | 1;
    const uint64_t tail = word * (len / 8 + 1) ^ key;

    for (size_t i = 0; i < len / 8; i++) {
        uint64_t value;

        memcpy(&value, bytes + 8 * i, 8);
        if (value != (word * (i + 1) ^ key))
            return false;
    }
    return len % 8 == 0 || memcmp(bytes + len - len % 8, &tail, len % 8) == 0;
}

struct rdt_stats sim_stats(const struct sim_pair *sim, int side)
{
    struct rdt_stats stats = {.size = sizeof stats};

    rdt_endpoint_stats(sim->ep[side], &stats);
    return stats;
}
