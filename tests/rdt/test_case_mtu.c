/* SPDX-License-Identifier: MIT */
/*
 * What size of datagrams two endpoints come to, and that neither loss nor a path that changes keeps
 * them from delivering.
 */
#include "rdt/core/wire/frame.h"
#include "sim_bulk.h"
#include "suite.h"

enum { IP_UDP = 28 };

/* The first algorithm from this number on that there is; past RDT_CC_MAX: none. */
static unsigned from(unsigned cc)
{
    while (cc <= RDT_CC_MAX && !rdt_cc_name((enum rdt_cc)cc))
        cc++;
    return cc;
}

/* Side 0 sends over this path with these settings; both sides take `most`. */
static struct bulk *bulk_over(struct rdt_link_config path, uint32_t most, enum rdt_cc cc)
{
    struct bulk *b = bulk_make();

    for (int side = 0; side < 2; side++) {
        b->config.link[side] = path;
        b->config.endpoint[side] =
            (struct rdt_config){.datagram_max = most, .cc = cc, .fixed_window = 128 << 10};
    }
    return b;
}

static void set_path(struct bulk *b, const struct rdt_link_config *path)
{
    for (int side = 0; side < 2; side++)
        rdt_link_set(b->sim.link[side], path);
}

static struct rdt_stats stats_of(const struct bulk *b)
{
    struct rdt_stats stats = {.size = sizeof stats};

    ck_assert_int_eq(rdt_conn_stats(b->sim.ep[0], b->sim.conn[0], &stats), 0);
    return stats;
}

static uint64_t received(const struct bulk *b)
{
    return sim_stats(&b->sim, 1).payload_received;
}

/* ---------- up ---------- */

/* The driver may send long pieces from where the application has them. */
START_TEST(mtu__large_datagrams_need_no_copy)
{
    struct bulk *b = bulk_over((struct rdt_link_config){.delay_ns = SIM_US(200), .loss = 0.02},
                               65507, RDT_CC_AUTO);

    for (size_t i = 0; i < 40; i++)
        bulk_add(b, (size_t)1 << (i % 22));
    bulk_open(b);
    ck_assert(bulk_run(b, SIM_S(20)));
    ck_assert_uint_gt(b->sim.lent, 20);
    bulk_free(b);
}
END_TEST

START_TEST(mtu__grows_to_what_path_and_peers_take)
{
    static const struct {
        uint32_t path; /* MTU of the link; 0: none */
        uint32_t most[2];
        uint32_t size;
    } cases[] = {
        {0, {65507, 65507}, 65507},   {9000, {65507, 65507}, 8972}, {1500, {65507, 65507}, 1472},
        {1300, {65507, 65507}, 1272}, {0, {65507, 9000}, 9000},     {0, {600, 65507}, 600},
        {1500, {1472, 1472}, 1472},   {0, {1300, 1200}, 1200},      {1228, {65507, 65507}, 1200},
    };

    for (size_t i = 0; i < sizeof cases / sizeof cases[0]; i++) {
        struct rdt_link_config path = {
            .delay_ns = SIM_US(100), .rate_bps = 100000000, .mtu = cases[i].path};
        struct bulk *b = bulk_over(path, 0, RDT_CC_AUTO);
        struct rdt_stats stats;

        for (int side = 0; side < 2; side++)
            b->config.endpoint[side].datagram_max = cases[i].most[side];
        bulk_open(b);
        bulk_add(b, 8 << 20);
        ck_assert(bulk_run(b, SIM_S(5)));
        stats = stats_of(b);
        ck_assert_uint_eq(stats.datagram_bytes, cases[i].size);
        /* Probes that do not pass are no losses. */
        ck_assert_uint_eq(stats.lost, 0);
        ck_assert_uint_eq(stats.mtu_falls, 0);
        bulk_free(b);
    }
}
END_TEST

START_TEST(mtu__short_handshake_begins_short)
{
    struct rdt_link_config path = {.delay_ns = SIM_MS(1), .mtu = 576};
    struct bulk *b = bulk_over(path, 65507, RDT_CC_AUTO);

    bulk_open(b);
    bulk_add(b, 1 << 20);
    ck_assert(bulk_run(b, SIM_S(5)));
    ck_assert_uint_eq(stats_of(b).datagram_bytes, 548);
    ck_assert_uint_eq(stats_of(b).lost, 0);
    bulk_free(b);
}
END_TEST

/* The first INIT is lost by chance, the path is wide. */
START_TEST(mtu__short_handshake_is_no_verdict)
{
    struct rdt_link_config path = {.delay_ns = SIM_MS(1), .rate_bps = 100000000, .mtu = 576};
    struct bulk *b = bulk_over(path, 65507, RDT_CC_AUTO);

    bulk_open(b);
    path.mtu = 1500;
    set_path(b, &path);
    bulk_add(b, 4 << 20);
    ck_assert(bulk_run(b, SIM_S(5)));
    ck_assert_uint_eq(stats_of(b).datagram_bytes, 1472);
    bulk_free(b);
}
END_TEST

START_TEST(mtu__path_that_widens_is_found)
{
    struct rdt_link_config path = {.delay_ns = SIM_US(100), .rate_bps = 100000000, .mtu = 1500};
    struct bulk *b = bulk_over(path, 65507, RDT_CC_AUTO);

    bulk_open(b);
    bulk_add(b, 4 << 20);
    ck_assert(bulk_run(b, SIM_S(5)));
    ck_assert_uint_eq(stats_of(b).datagram_bytes, 1472);
    path.mtu = 9000;
    set_path(b, &path);
    sim_run(&b->sim, b->sim.now_ns + SIM_S(11));
    bulk_add(b, 4 << 20);
    ck_assert(bulk_run(b, SIM_S(5)));
    ck_assert_uint_eq(stats_of(b).datagram_bytes, 8972);
    bulk_free(b);
}
END_TEST

static bool count_probes(struct bulk *b, int side, struct rdt_arrival *datagram)
{
    uint32_t *probes = b->ctx;

    probes[side] += ((const uint8_t *)datagram->bytes)[8] == FRAME_PROBE;
    return true;
}

/* Whoever has no use for larger datagrams asks for none. */
START_TEST(mtu__small_messages_and_idleness_ask_nothing)
{
    struct rdt_link_config path = {.delay_ns = SIM_US(100)};
    struct bulk *b = bulk_over(path, 65507, RDT_CC_AUTO);
    uint32_t probes[2] = {0};

    b->on_datagram = count_probes;
    b->ctx = probes;
    bulk_open(b);
    for (int i = 0; i < 100; i++) {
        bulk_add(b, 500);
        ck_assert(bulk_run(b, SIM_S(1)));
        sim_run(&b->sim, b->sim.now_ns + SIM_MS(300));
    }
    ck_assert_uint_eq(probes[0] + probes[1], 0);
    bulk_add(b, 1 << 20);
    ck_assert(bulk_run(b, SIM_S(5)));
    ck_assert_uint_eq(probes[0], 1);
    ck_assert_uint_eq(stats_of(b).mtu_probes, 1);
    ck_assert_uint_eq(probes[1], 0);
    sim_run(&b->sim, b->sim.now_ns + SIM_S(60));
    ck_assert_uint_eq(probes[0], 1);
    bulk_free(b);
}
END_TEST

START_TEST(mtu__fixed_never_asks)
{
    struct rdt_link_config path = {.delay_ns = SIM_US(100)};
    struct bulk *b = bulk_over(path, 9000, RDT_CC_AUTO);
    uint32_t probes[2] = {0};

    b->on_datagram = count_probes;
    b->ctx = probes;
    b->config.endpoint[0].datagram_fixed = true;
    bulk_open(b);
    ck_assert_uint_eq(stats_of(b).datagram_bytes, 9000);
    bulk_add(b, 1 << 20);
    ck_assert(bulk_run(b, SIM_S(5)));
    ck_assert_uint_eq(probes[0], 0);
    ck_assert_uint_eq(stats_of(b).datagram_bytes, 9000);
    bulk_free(b);
}
END_TEST

/* ---------- loss ---------- */

static void lose_by_chance(unsigned cc, uint64_t seed)
{
    struct rdt_link_config path = {
        .delay_ns = SIM_MS(2), .rate_bps = 200000000, .mtu = 1500, .loss = 0.15};
    struct bulk *b = bulk_over(path, 65507, (enum rdt_cc)cc);
    struct rdt_stats stats;

    b->config.seed = seed;
    b->config.endpoint[0].datagram_first = 1472;
    bulk_open(b);
    bulk_add(b, 4 << 20);
    ck_assert(bulk_run(b, SIM_S(120)));
    stats = stats_of(b);
    ck_assert_uint_gt(stats.lost, 300);
    ck_assert_uint_eq(stats.datagram_bytes, 1472);
    ck_assert_uint_eq(stats.mtu_falls, 0);
    bulk_free(b);
}

START_TEST(t61__random_loss_leaves_the_size_alone)
{
    for (unsigned cc = from(0); cc <= RDT_CC_MAX; cc = from(cc + 1))
        for (unsigned n = 0; n < 3; n++)
            lose_by_chance(cc, suite_seed(n));
}
END_TEST

/* Messages that come one at a time, each a datagram: every loss is a burst of its own. */
static void lose_lone_messages(unsigned cc, int count)
{
    struct rdt_link_config path = {.delay_ns = SIM_MS(1), .mtu = 1500, .loss = 0.15};
    struct bulk *b = bulk_over(path, 1472, (enum rdt_cc)cc);

    b->config.endpoint[0].datagram_first = 1472;
    b->config.seed = suite_seed(0);
    bulk_open(b);
    for (int i = 0; i < count; i++) {
        bulk_add(b, 1400);
        ck_assert(bulk_run(b, SIM_S(20)));
    }
    ck_assert_uint_gt(stats_of(b).lost, (uint64_t)count / 10);
    ck_assert_uint_eq(stats_of(b).mtu_falls, 0);
    ck_assert_uint_eq(stats_of(b).datagram_bytes, 1472);
    bulk_free(b);
}

START_TEST(t61__lone_messages_under_loss)
{
    for (unsigned cc = from(0); cc <= RDT_CC_MAX; cc = from(cc + 1))
        lose_lone_messages(cc, cc == RDT_CC_AUTO ? BULK_MAX : BULK_MAX / 4);
}
END_TEST

/* ---------- down ---------- */

/* A transfer over 100 Mbit/s is under way when the path's MTU falls.  Returns how long it takes
 * until another half a megabyte has arrived. */
static uint64_t fall_to(uint32_t mtu, uint64_t rtt_ns, unsigned cc)
{
    struct rdt_link_config path = {
        .delay_ns = rtt_ns / 2, .rate_bps = 100000000, .queue_bytes = 128 << 10, .mtu = 1500};
    struct bulk *b = bulk_over(path, 1472, (enum rdt_cc)cc);
    uint64_t fallen_ns;
    uint64_t had;
    uint64_t took_ns;

    bulk_open(b);
    bulk_add(b, 12 << 20);
    sim_run(&b->sim, b->sim.now_ns + SIM_MS(400));
    ck_assert_uint_eq(b->delivered, 0);
    ck_assert_uint_eq(stats_of(b).datagram_bytes, 1472);
    path.mtu = mtu;
    set_path(b, &path);
    fallen_ns = b->sim.now_ns;
    sim_run(&b->sim, fallen_ns + rtt_ns + SIM_MS(15)); /* what was under way arrives */
    had = received(b);
    while (received(b) < had + (512 << 10) && b->sim.now_ns < fallen_ns + SIM_S(10))
        sim_step(&b->sim, UINT64_MAX);
    took_ns = b->sim.now_ns - fallen_ns;
    ck_assert(bulk_run(b, SIM_S(120)));
    ck_assert_uint_le(stats_of(b).datagram_bytes + IP_UDP, mtu);
    bulk_free(b);
    return took_ns;
}

START_TEST(t62__path_mtu_falls_in_mid_transfer)
{
    for (unsigned cc = from(0); cc <= RDT_CC_MAX; cc = from(cc + 1)) {
        ck_assert_uint_lt(fall_to(1300, SIM_US(200), cc), SIM_S(3));
        ck_assert_uint_lt(fall_to(1300, SIM_MS(10), cc), SIM_S(3));
        ck_assert_uint_lt(fall_to(1300, SIM_MS(100), cc), SIM_S(3));
    }
}
END_TEST

/* Below what every path was thought to carry. */
START_TEST(t62__path_mtu_falls_twice)
{
    for (unsigned cc = from(0); cc <= RDT_CC_MAX; cc = from(cc + 1))
        ck_assert_uint_lt(fall_to(600, SIM_MS(10), cc), SIM_S(3));
}
END_TEST

START_TEST(t62__a_hint_from_the_route_saves_the_search)
{
    struct rdt_link_config path = {.delay_ns = SIM_MS(5), .rate_bps = 100000000, .mtu = 1500};
    struct bulk *b = bulk_over(path, 1472, RDT_CC_AUTO);
    uint64_t had;

    bulk_open(b);
    bulk_add(b, 16 << 20);
    sim_run(&b->sim, b->sim.now_ns + SIM_MS(500));
    path.mtu = 1300;
    set_path(b, &path);
    had = received(b);
    rdt_route_limit(b->sim.ep[0], &b->sim.addr[1], 1272);
    ck_assert_uint_eq(stats_of(b).datagram_bytes, 1272);
    sim_run(&b->sim, b->sim.now_ns + SIM_MS(200));
    ck_assert_uint_gt(received(b), had + (1 << 20));
    ck_assert(bulk_run(b, SIM_S(60)));
    ck_assert_uint_eq(stats_of(b).datagram_bytes, 1272);
    bulk_free(b);
}
END_TEST

/* Only lone messages, none of which fills a datagram: they, too, get through again. */
START_TEST(t62__lone_messages)
{
    for (unsigned cc = from(0); cc <= RDT_CC_MAX; cc = from(cc + 1)) {
        struct rdt_link_config path = {.delay_ns = SIM_MS(5), .mtu = 1500};
        struct bulk *b = bulk_over(path, 1472, (enum rdt_cc)cc);

        b->config.endpoint[0].datagram_first = 1472;
        bulk_open(b);
        bulk_add(b, 1400);
        ck_assert(bulk_run(b, SIM_S(1)));
        path.mtu = 1300;
        set_path(b, &path);
        for (int i = 0; i < 10; i++)
            bulk_add(b, 1400);
        ck_assert(bulk_run(b, SIM_S(3)));
        bulk_free(b);
    }
}
END_TEST

int main(int argc, char **argv)
{
    const TTest *const tests[] = {
        mtu__large_datagrams_need_no_copy,
        mtu__grows_to_what_path_and_peers_take,
        mtu__short_handshake_begins_short,
        mtu__short_handshake_is_no_verdict,
        mtu__path_that_widens_is_found,
        mtu__small_messages_and_idleness_ask_nothing,
        mtu__fixed_never_asks,
        t61__random_loss_leaves_the_size_alone,
        t61__lone_messages_under_loss,
        t62__path_mtu_falls_in_mid_transfer,
        t62__path_mtu_falls_twice,
        t62__a_hint_from_the_route_saves_the_search,
        t62__lone_messages,
    };

    return SUITE_MAIN(argc, argv, "case_mtu", tests);
}
