/* SPDX-License-Identifier: MIT */
/*
 * Large messages in both directions at once, as in an all-reduce, with small ones beside them.
 * DUPLEX_SHOW=1 prints the figures, and DUPLEX_COMPARE=1 selects the long comparisons.
 */
#include "flow.h"
#include "rdt/core/endpoint/endpoint.h"
#include "sim_load.h"
#include "suite.h"

enum {
    CONNECTIONS = 3,
    CONNECTIONS_MAX = 30, /* on links whose results vary much */
    EXCHANGES = 5,        /* on each connection, from its first on */
    WIRE_MS = 80,         /* that an exchange needs at the rate of its links */
    DATAGRAM = 1472,
    PAYLOAD = 1424,
    FRAME = 1514,
    SMALL_CHANNEL = 0,
    LARGE_CHANNEL = 1,
    SMALL_EVERY_US = 7300,
};

struct scene {
    unsigned mbit_per_s;
    unsigned delay_us;    /* one way */
    uint64_t burst_bytes; /* of a token bucket; 0: a wire, which sends packet by packet */
    uint64_t queue_us;
    double loss;
    uint64_t tick_us; /* added to the time between two runs of side 1 */
    uint64_t jitter_us;
    uint64_t foreign_queue_us; /* that others add from side 0, after the first exchange */
};

struct outcome {
    double median; /* of the exchanges' times, divided by WIRE_MS and the delay */
    double slowest;
    double small_ms; /* the mean delay of small messages */
    double mean;
};

struct limits {
    double median;
    double slowest;
    double small_ms;
};

struct exchange {
    uint8_t *body;
    uint8_t *landing;
    size_t len;
    bool has_begun[2];  /* that side has sent its large message */
    unsigned missing;   /* large messages */
    uint64_t due_ns[2]; /* of its next message */
    uint64_t small_sum_ns;
    uint64_t small_count;
};

/* The linker routes BBR's calls through this, so that a test can compare with plain BBR. */
static bool is_corrected = true;

/* NOLINTBEGIN(*-reserved-identifier,readability-identifier-naming): the linker's names. */
__typeof__(cc_duplex_on_ack) __real_cc_duplex_on_ack, __wrap_cc_duplex_on_ack;

void __wrap_cc_duplex_on_ack(struct cc_duplex *d, const struct cc_model *m,
                             const struct cc_ack *ack)
{
    if (is_corrected)
        __real_cc_duplex_on_ack(d, m, ack);
}
/* NOLINTEND(*-reserved-identifier,readability-identifier-naming) */

static void on_event(struct sim_pair *sim, int side, const struct rdt_event *event, void *ctx)
{
    struct exchange *x = ctx;

    if (event->kind != RDT_EV_MESSAGE)
        return;
    if (event->channel == LARGE_CHANNEL) {
        x->missing--;
    } else {
        x->small_sum_ns += sim->now_ns - event->tag;
        x->small_count++;
    }
    if (event->pooled)
        rdt_release(sim->ep[side], event->bytes, sim->now_ns);
}

static uint64_t on_turn(struct sim_pair *sim, int side, void *ctx)
{
    struct exchange *x = ctx;
    const struct rdt_message large = {
        .body = x->body, .body_len = x->len, .channel = LARGE_CHANNEL};
    const struct rdt_message small = {
        .head = x->body, .head_len = 32, .channel = SMALL_CHANNEL, .tag = sim->now_ns};

    if (x->missing == 0)
        return UINT64_MAX;
    if (sim->now_ns >= x->due_ns[side]) {
        const struct rdt_message *next = x->has_begun[side] ? &small : &large;

        ck_assert_int_eq(rdt_send(sim->ep[side], sim->conn[side], next, sim->now_ns), RDT_OK);
        x->has_begun[side] = true;
        x->due_ns[side] = sim->now_ns + SIM_US(SMALL_EVERY_US);
    }
    return x->due_ns[side];
}

static struct rdt_link_config link_of(const struct scene *scene)
{
    return (struct rdt_link_config){
        .rate_bps = scene->burst_bytes > 0 ? 0 : scene->mbit_per_s * UINT64_C(1000000),
        .queue_bytes = scene->mbit_per_s * scene->queue_us / 8,
        .overhead_bytes = FRAME - DATAGRAM,
        .delay_ns = SIM_US(scene->delay_us),
        .jitter_ns = SIM_US(30 + scene->jitter_us),
        .loss = scene->loss};
}

static void add_foreign_queue(struct sim_pair *sim, const struct scene *scene)
{
    struct rdt_link_config link = link_of(scene);

    link.delay_ns += SIM_US(scene->foreign_queue_us);
    rdt_link_set(sim->link[0], &link);
}

static void open_pair(struct sim_pair *sim, const struct scene *scene, struct exchange *x,
                      uint64_t seed)
{
    struct sim_config config = {.seed = seed,
                                .start_ns = SIM_S(1),
                                .app = {.on_event = on_event, .on_turn = on_turn, .ctx = x}};

    for (int side = 0; side < 2; side++) {
        config.endpoint[side] = (struct rdt_config){
            .datagram_max = DATAGRAM, .datagram_fixed = true, .receive_buffer_bytes = 8 << 20};
        config.link[side] = link_of(scene);
    }
    sim_open(sim, &config);
    for (int side = 0; side < 2; side++) {
        sim->tick_ns[side] =
            SIM_US(side == 0 ? 37 : 43 + scene->tick_us); /* a program handles packets in batches */
        if (scene->burst_bytes > 0)
            sim->shaper[side] = (struct sim_shaper){.mbit_per_s = scene->mbit_per_s,
                                                    .burst_bytes = scene->burst_bytes,
                                                    .latency_ns = SIM_US(scene->queue_us)};
    }
    sim_connected(sim);
}

static bool is_done(void *ctx)
{
    return ((const struct exchange *)ctx)->missing == 0;
}

/* Side 0 begins lead_ns earlier.  Returns the time from the start of side 1. */
static uint64_t exchange(struct sim_pair *sim, struct exchange *x, uint64_t lead_ns)
{
    const uint64_t start_ns = sim->now_ns + SIM_MS(50);

    for (int side = 0; side < 2; side++) {
        const struct rdt_landing landing = {
            .buf = x->landing, .cap = x->len, .channel = LARGE_CHANNEL};

        ck_assert_int_eq(rdt_post(sim->ep[side], sim->conn[side], &landing, sim->now_ns), RDT_OK);
        x->has_begun[side] = false;
        x->due_ns[side] = sim->app_next_ns[side] = side == 0 ? start_ns - lead_ns : start_ns;
    }
    x->missing = 2;
    ck_assert(sim_run_until(sim, start_ns + SIM_S(10), is_done, x));
    return sim->now_ns - start_ns;
}

static struct outcome play(const struct scene *scene, unsigned connections)
{
    const unsigned samples = connections * EXCHANGES;
    const double least_ns = (double)(SIM_MS(WIRE_MS) + SIM_US(scene->delay_us));
    struct exchange x = {.missing = 0};
    uint64_t took_ns[CONNECTIONS_MAX * EXCHANGES];
    struct outcome out = {.median = 0};

    x.len = (size_t)scene->mbit_per_s * 1000 / 8 * WIRE_MS * PAYLOAD / FRAME;
    x.body = calloc(1, x.len);
    x.landing = malloc(x.len);
    ck_assert(x.body && x.landing);
    for (unsigned i = 0; i < connections; i++) {
        struct sim_pair sim;

        open_pair(&sim, scene, &x, suite_seed(i));
        for (unsigned k = 0; k < EXCHANGES; k++) {
            if (k == 1 && scene->foreign_queue_us > 0)
                add_foreign_queue(&sim, scene);
            took_ns[i * EXCHANGES + k] = exchange(&sim, &x, SIM_US((i + k) % 3 * 400));
        }
        sim_close(&sim);
    }
    free(x.landing);
    free(x.body);
    for (size_t i = 0; i < samples; i++)
        out.mean += (double)took_ns[i] / least_ns / (double)samples;
    out.median = (double)load_quantile(took_ns, samples, 0.5) / least_ns;
    out.slowest = (double)load_quantile(took_ns, samples, 1) / least_ns;
    out.small_ms = (double)x.small_sum_ns / (double)x.small_count / 1e6;
    if (getenv("DUPLEX_SHOW"))
        fprintf(stderr, "mean %.3f, median %.3f, slowest %.2f, small messages %.2f ms\n", out.mean,
                out.median, out.slowest, out.small_ms);
    return out;
}

static void check(struct scene scene, struct limits most)
{
    struct outcome out = play(&scene, CONNECTIONS);

    /* Under random loss, the median of 15 exchanges varies by a tenth from seed to seed. */
    if (scene.loss > 0)
        out.median = play(&scene, CONNECTIONS_MAX).median;
    ck_assert_msg(out.median <= most.median && out.slowest <= most.slowest &&
                      out.small_ms <= most.small_ms,
                  "%u Mbit/s, delay %u us: median %.3f, slowest %.2f, small messages %.2f ms",
                  scene.mbit_per_s, scene.delay_us, out.median, out.slowest, out.small_ms);
}

/* Each limit on small messages is about their delay without cc_duplex.c, or less. */

START_TEST(duplex__a_token_bucket_is_filled_from_the_first_exchange)
{
    check(
        (struct scene){.mbit_per_s = 1000, .delay_us = 30, .burst_bytes = 262144, .queue_us = 7000},
        (struct limits){1.0, 1.1, 2.0});
    check(
        (struct scene){.mbit_per_s = 2500, .delay_us = 30, .burst_bytes = 262144, .queue_us = 5800},
        (struct limits){1.01, 1.1, 1.2});
}
END_TEST

START_TEST(duplex__a_wire_is_filled_from_the_first_exchange)
{
    check((struct scene){.mbit_per_s = 1000, .delay_us = 50, .queue_us = 10000},
          (struct limits){1.02, 1.1, 1.1});
    check((struct scene){.mbit_per_s = 1000, .delay_us = 1000, .queue_us = 10000},
          (struct limits){1.02, 1.2, 3.9});
}
END_TEST

START_TEST(duplex__a_shallow_queue_or_random_loss_costs_little)
{
    check((struct scene){.mbit_per_s = 1000, .delay_us = 50, .queue_us = 1000},
          (struct limits){1.08, 1.3, 0.65});
    check((struct scene){.mbit_per_s = 1000, .delay_us = 100, .queue_us = 5000, .loss = 0.01},
          (struct limits){1.1, 1.3, 1.7});
}
END_TEST

START_TEST(duplex__the_window_bridges_the_pauses_of_a_peer)
{
    check((struct scene){.mbit_per_s = 1000, .delay_us = 50, .queue_us = 20000, .tick_us = 3000},
          (struct limits){1.35, 1.6, 4.2});
}
END_TEST

/* Without cc_duplex.c, the medians are 1.13 and 1.09. */
START_TEST(duplex__fast_ethernet_is_filled)
{
    check((struct scene){.mbit_per_s = 100, .delay_us = 100, .queue_us = 20000},
          (struct limits){1.05, 1.4, 3.6});
    check(
        (struct scene){.mbit_per_s = 100, .delay_us = 30, .burst_bytes = 32768, .queue_us = 20000},
        (struct limits){1.06, 1.5, 5.2});
}
END_TEST

/* Without cc_duplex.c, the medians are 1.06 and 1.22. */
START_TEST(duplex__the_jitter_of_wifi_costs_little)
{
    check((struct scene){.mbit_per_s = 100, .delay_us = 500, .queue_us = 20000, .jitter_us = 4000},
          (struct limits){1.12, 1.7, 7.7});
    check((struct scene){.mbit_per_s = 300,
                         .delay_us = 1000,
                         .queue_us = 20000,
                         .loss = 0.01,
                         .jitter_us = 3000},
          (struct limits){1.3, 2.4, 6.0});
}
END_TEST

/* The margins are for chance: the two runs lose and delay different packets. */
START_TEST(duplex__loss_and_jitter_cost_no_more_than_with_plain_bbr)
{
    const struct scene scenes[] = {
        {.mbit_per_s = 300, .delay_us = 200, .queue_us = 5000, .loss = 0.05},
        {.mbit_per_s = 100, .delay_us = 500, .queue_us = 20000, .loss = 0.2},
        {.mbit_per_s = 100, .delay_us = 500, .queue_us = 20000, .jitter_us = 4000},
        {.mbit_per_s = 300, .delay_us = 1000, .queue_us = 20000, .loss = 0.01, .jitter_us = 3000}};

    for (size_t i = 0; i < sizeof scenes / sizeof scenes[0]; i++) {
        is_corrected = false;
        const struct outcome plain = play(&scenes[i], CONNECTIONS_MAX);

        is_corrected = true;
        const struct outcome corrected = play(&scenes[i], CONNECTIONS_MAX);

        ck_assert_double_le(corrected.mean, 1.02 * plain.mean);
        ck_assert_double_le(corrected.small_ms, 1.05 * plain.small_ms);
    }
}
END_TEST

/* The median is 6.5 without cc_duplex.c, and 4.0 if the common rate always bounds the window. */
START_TEST(duplex__the_windows_grow_behind_the_queue_of_others)
{
    check(
        (struct scene){
            .mbit_per_s = 1000, .delay_us = 50, .queue_us = 10000, .foreign_queue_us = 4000},
        (struct limits){3.0, 6.0, 2.2});
}
END_TEST

enum peer { PEER_SILENT, PEER_GIGABIT, PEER_LEVEL };

/* The part of a link that CUBIC gets beside a flow with such a peer.  It starts first in even runs.
 */
static double cubic_share(const char *link, enum peer peer, unsigned run)
{
    const unsigned first = run % 2;
    struct flow_config configs[2];
    struct flow_result results[2];

    for (unsigned i = 0; i < 2; i++) {
        configs[i] =
            (struct flow_config){.forward = link,
                                 .back = "delay=100us",
                                 .algorithm = i == 0 ? RDT_CC_CUBIC : RDT_CC_AUTO,
                                 .start_ns = SIM_MS(i == first ? 1000 : 1200 + run / 2 * 14),
                                 .measure_from_ns = SIM_MS(1200),
                                 .duration_ns = SIM_S(6),
                                 .peer_bytes_per_s = peer == PEER_GIGABIT ? 120000000 : 0,
                                 .peer_keeps_level = peer == PEER_LEVEL,
                                 .seed = suite_seed(run / 2 * 2 + i)};
    }
    flow_run_all(configs, 2, results);
    return results[0].received_bps / (results[0].received_bps + results[1].received_bps);
}

/* The peer's direction is free, so matching its rate would take the whole link from CUBIC. */
START_TEST(duplex__cubic_keeps_its_part_of_a_shared_direction)
{
    enum { RUNS = 16 };
    const char *const links[] = {"rate=1gbit,delay=100us,queue=128k",
                                 "rate=1gbit,delay=100us,queue=500k",
                                 "rate=1gbit,delay=2ms,queue=300k"};
    double total_change = 0;

    for (size_t i = 0; i < sizeof links / sizeof links[0]; i++) {
        double one_way = 0;
        double two_way = 0;

        for (unsigned run = 0; run < RUNS; run++) {
            one_way += cubic_share(links[i], PEER_SILENT, run) / RUNS;
            two_way += cubic_share(links[i], PEER_GIGABIT, run) / RUNS;
        }
        if (getenv("DUPLEX_SHOW"))
            fprintf(stderr, "%s: CUBIC has %.2f, or %.2f one way\n", links[i], two_way, one_way);
        ck_assert_double_ge(two_way, one_way - 0.02);
        total_change += two_way - one_way;
    }
    ck_assert_double_ge(total_change, 0);
}
END_TEST

/* CUBIC starts later, so its queue is not in the minimum RTT.  cc_duplex.c does nothing for a
 * silent peer. */
START_TEST(duplex__cubic_does_not_starve_two_way_data)
{
    const char *const links[] = {
        "rate=1gbit,delay=100us,queue=250k", "rate=1gbit,delay=100us,queue=500k",
        "rate=100mbit,delay=100us,queue=128k", "rate=100mbit,delay=1ms,jitter=4ms,queue=256k"};

    for (size_t i = 0; i < sizeof links / sizeof links[0]; i++) {
        const double one_way = 1 - cubic_share(links[i], PEER_SILENT, 1);
        const double two_way = 1 - cubic_share(links[i], PEER_LEVEL, 1);

        if (getenv("DUPLEX_SHOW"))
            fprintf(stderr, "%s: BBR has %.2f, or %.2f one way\n", links[i], two_way, one_way);
        ck_assert_double_ge(two_way, 0.7 * one_way);
    }
}
END_TEST

/* Whether the sender of a one-way transfer has taken the acknowledgements for bulk data. */
static bool mistakes_acks(struct scene scene)
{
    enum { LEN = 2 << 20 };
    static uint8_t body[LEN], buf[LEN];
    const struct rdt_landing landing = {.buf = buf, .cap = LEN, .channel = LARGE_CHANNEL};
    struct exchange x = {.body = body, .len = LEN, .due_ns = {0, UINT64_MAX}};
    struct sim_pair sim;

    open_pair(&sim, &scene, &x, suite_seed(0));
    ck_assert_int_eq(rdt_post(sim.ep[1], sim.conn[1], &landing, sim.now_ns), RDT_OK);
    x.missing = 1;
    sim.app_next_ns[0] = sim.now_ns;
    ck_assert(sim_run_until(&sim, sim.now_ns + SIM_S(10), is_done, &x));
    const bool has_tried = endpoint_find(sim.ep[0], sim.conn[0])->cc.bbr.duplex.trial_count > 0;

    sim_close(&sim);
    return has_tried;
}

START_TEST(duplex__acknowledgements_are_not_bulk_data)
{
    for (unsigned rate = 10; rate <= 1000; rate *= 10) {
        struct scene scene = {.mbit_per_s = rate, .delay_us = 500, .queue_us = 20000};

        ck_assert_msg(!mistakes_acks(scene), "%u Mbit/s", rate);
        scene.loss = 0.05;
        ck_assert_msg(!mistakes_acks(scene), "%u Mbit/s with loss", rate);
    }
}
END_TEST

int main(int argc, char **argv)
{
    const TTest *const tests[] = {
        duplex__a_token_bucket_is_filled_from_the_first_exchange,
        duplex__a_wire_is_filled_from_the_first_exchange,
        duplex__a_shallow_queue_or_random_loss_costs_little,
        duplex__the_window_bridges_the_pauses_of_a_peer,
        duplex__fast_ethernet_is_filled,
        duplex__the_jitter_of_wifi_costs_little,
        duplex__the_windows_grow_behind_the_queue_of_others,
        duplex__cubic_does_not_starve_two_way_data,
        duplex__acknowledgements_are_not_bulk_data,
    };
    const TTest *const comparisons[] = {
        duplex__loss_and_jitter_cost_no_more_than_with_plain_bbr,
        duplex__cubic_keeps_its_part_of_a_shared_direction,
    };

    if (getenv("DUPLEX_COMPARE"))
        return SUITE_MAIN(argc, argv, "duplex", comparisons);
    return SUITE_MAIN(argc, argv, "duplex", tests);
}
