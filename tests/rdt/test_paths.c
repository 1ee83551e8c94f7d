/* SPDX-License-Identifier: MIT */

/*
 * What the default congestion control makes of paths of every kind, whole endpoints in virtual
 * time.  "Possible" is what datagrams of 1472 bytes carry over the link, less the path's own loss.
 * Links lose before they queue, so a little more than that can arrive.
 */
#include "flow.h"
#include "sim_load.h"
#include "suite.h"

enum {
    DATAGRAM = 1472,
    MESSAGES = 400, /* fresh connections */
    CONNECTIONS = 8,
    EXCHANGES = 30,
    LONE = 4000,
};

struct path {
    const char *link; /* the same both ways */
    double bits;
    double loss;
    double least;      /* of what is possible */
    uint64_t bytes;    /* 0: from 0.2 to 0.9 s */
    double overflowed; /* share of datagrams that the link's queue dropped, at most */
};

static struct load_outcome measure(const struct path *path, uint64_t seed, double *share)
{
    const struct load_config config = {
        .forward = path->link, .back = path->link, .seed = seed, .datagram = DATAGRAM};
    const struct load_stream stream = {.bytes = path->bytes,
                                       .from_ms = path->bytes > 0 ? 0 : 200,
                                       .to_ms = path->bytes > 0 ? 15000 : 900};
    const struct load_outcome o = load_measure(&config, &stream);

    *share = o.payload_bps / (load_possible(path->bits, DATAGRAM) * (1 - path->loss));
    return o;
}

static void check(const struct path *path, uint64_t seed)
{
    double share;
    const struct load_outcome o = measure(path, seed, &share);

    ck_assert_msg(share >= path->least, "%s: %.1f %%", path->link, 100 * share);
    ck_assert_msg(o.overflowed <= path->overflowed, "%s: %.2f %% overflowed", path->link,
                  100 * o.overflowed);
    ck_assert_msg(o.sent_per_received * (1 - path->loss) <= 1.03, "%s: %.3f sent for each",
                  path->link, o.sent_per_received);
}

START_TEST(paths__a_gigabit_is_used_whatever_gets_lost)
{
    const struct path paths[] = {
        {"rate=1gbit,delay=500us,queue=625k", 1e9, 0, 0.97, 0, 0.01},
        {"rate=1gbit,delay=500us,queue=625k,loss=0.1%", 1e9, 0.001, 0.97, 0, 0.01},
        {"rate=1gbit,delay=500us,queue=625k,loss=1%", 1e9, 0.01, 0.97, 0, 0.01},
        {"rate=1gbit,delay=500us,queue=625k,loss=5%", 1e9, 0.05, 0.97, 0, 0.01},
        {"rate=1gbit,delay=500us,queue=625k,loss=10%", 1e9, 0.1, 0.97, 0, 0.01},
        {"rate=1gbit,delay=500us,queue=625k,loss=20%", 1e9, 0.2, 0.9, 0, 0.01},
    };

    for (size_t i = 0; i < sizeof paths / sizeof paths[0]; i++)
        check(&paths[i], suite_seed(i));
}
END_TEST

/* Single seeds scatter: the median of twenty counts, and none collapses. */
START_TEST(paths__loss_beside_jitter_is_no_congestion)
{
    const struct path path = {
        "rate=1gbit,delay=500us,queue=625k,loss=5%,jitter=2ms", 1e9, 0.05, 0.97, 0, 0.01};
    unsigned good = 0;

    for (unsigned i = 0; i < 20; i++) {
        double share;

        measure(&path, suite_seed(i), &share);
        ck_assert_msg(share >= 0.5, "seed %u: %.1f %%", i, 100 * share);
        good += share >= path.least;
    }
    ck_assert_uint_ge(good, 10);
}
END_TEST

/* Jitter that keeps the order stretches every round trip of a busy path by half: that looks like
 * the queue of somebody else, but nobody's queue loses as much when we send less.  Nor does what it
 * loses end the start-up at a quarter of the rate: one run in five needed half a minute from there.
 */
START_TEST(paths__jitter_of_half_a_round_trip_is_no_queue)
{
    uint64_t shares[20];

    for (unsigned i = 0; i < 20; i++) {
        const struct flow_config config = {
            .forward = "rate=100mbit,jitter=20ms,loss=5%,delay=20ms,queue=250k",
            .back = "delay=20ms",
            .algorithm = RDT_CC_AUTO,
            .duration_ns = SIM_S(15),
            .measure_from_ns = SIM_S(5),
            .seed = suite_seed(i),
        };

        shares[i] = (uint64_t)(1000 * flow_run(&config).received_bps / flow_possible_bps(1e8));
    }
    ck_assert_uint_ge(load_quantile(shares, 20, 0.5), 880);
    ck_assert_uint_ge(load_quantile(shares, 20, 0.1), 850);
}
END_TEST

/* The first windows leave as bursts that a short queue does not hold.  That says nothing of the
 * path's rate: who takes it for that begins at a twentieth of it. */
START_TEST(paths__no_start_up_is_stunted)
{
    const char *const link = "rate=100mbit,jitter=20ms,delay=20ms,queue=30k";
    static uint64_t took_ns[300];

    for (unsigned i = 0; i < 300; i++) {
        const struct load_config config = {
            .forward = link, .back = "delay=20ms", .seed = suite_seed(i)};

        took_ns[i] = load_message_ns(&config, 1000000);
    }
    ck_assert_uint_le(load_quantile(took_ns, 300, 1), 2 * load_quantile(took_ns, 300, 0.5));
}
END_TEST

/* A loss now and then beside jitter is no full queue of a clean path: each would cost a third. */
START_TEST(paths__rare_losses_beside_jitter_are_no_congestion)
{
    for (unsigned i = 0; i < 4; i++) {
        const struct flow_config config = {
            .forward = "rate=500mbit,delay=5ms,queue=1250000,jitter=3ms,loss=0.1%",
            .back = "delay=5ms",
            .algorithm = RDT_CC_AUTO,
            .duration_ns = SIM_S(9),
            .measure_from_ns = SIM_S(3),
            .seed = suite_seed(i),
        };

        ck_assert_double_ge(flow_run(&config).received_bps, 0.85 * flow_possible_bps(5e8));
    }
}
END_TEST

/* Loses no more than a share of `most` there, and delivers at least so much. */
static void check_short_queue(const struct load_config *config, const struct load_stream *stream,
                              double most, double least_bps)
{
    const struct load_outcome o = load_measure(config, stream);

    ck_assert_msg(o.overflowed <= most, "%s: %.1f %% overflowed", config->forward,
                  100 * o.overflowed);
    ck_assert_double_ge(o.payload_bps, least_bps);
}

/* A start-up that floods a short queue ends, though what the program has given us seems to be all
 * that we send; and no burst is longer than the queue. */
START_TEST(paths__a_short_queue_is_not_flooded_for_ever)
{
    const struct {
        const char *link;
        const char *back;
        double bits;
    } cases[] = {{"rate=500mbit,delay=5ms,queue=60000", "delay=5ms", 5e8},
                 {"rate=500mbit,delay=10ms,queue=62500", "delay=10ms", 5e8},
                 {"rate=200mbit,delay=25ms,queue=62500", "delay=25ms", 2e8},
                 {"rate=100mbit,delay=50ms,queue=62500", "delay=50ms", 1e8}};

    for (size_t i = 0; i < sizeof cases / sizeof cases[0]; i++) {
        const struct load_config config = {
            .forward = cases[i].link, .back = cases[i].back, .seed = suite_seed(0)};
        const struct load_stream stream = {.from_ms = 4000, .to_ms = 8000};

        check_short_queue(&config, &stream, 0.03, 0.9 * load_possible(cases[i].bits, 1452));
    }
}
END_TEST

/* A neighbour may be behind a slow link with a short queue: no place for trains that nobody paces,
 * not even now and then. */
START_TEST(paths__a_slow_link_to_a_neighbour_is_not_flooded)
{
    const struct {
        const char *link;
        double bits;
    } cases[] = {{"rate=20mbit,delay=50us,queue=6000", 2e7},
                 {"rate=20mbit,delay=50us,queue=25000", 2e7},
                 {"rate=300mbit,delay=50us,queue=25000", 3e8}};

    for (size_t i = 0; i < sizeof cases / sizeof cases[0]; i++) {
        const struct load_config config = {
            .forward = cases[i].link, .back = "delay=50us", .seed = suite_seed(i)};
        const struct load_stream stream = {.from_ms = 1000, .to_ms = 11000};

        check_short_queue(&config, &stream, 0.04, 0.95 * load_possible(cases[i].bits, 1452));
    }
}
END_TEST

/* On a slow link acknowledgements wait for company: one for each packet filled a way back with a
 * twentieth of the rate.  On average: the second one is so narrow that it is full now and then. */
START_TEST(paths__a_narrow_way_back_suffices)
{
    const struct {
        const char *link, *back;
        double bits;
        double least;
    } cases[] = {{"rate=10mbit,delay=5ms,queue=125k", "delay=5ms,rate=500kbit", 1e7, 0.95},
                 {"rate=10mbit,delay=20ms,queue=125k", "delay=20ms,rate=200kbit", 1e7, 0.95},
                 {"rate=100mbit,delay=10ms", "delay=10ms,rate=1mbit", 1e8, 0.88}};
    const struct load_stream stream = {.from_ms = 5000, .to_ms = 15000};
    const unsigned seeds = 5;

    for (size_t i = 0; i < sizeof cases / sizeof cases[0]; i++) {
        double sum = 0;

        for (unsigned seed = 0; seed < seeds; seed++) {
            const struct load_config config = {
                .forward = cases[i].link, .back = cases[i].back, .seed = suite_seed(seed)};

            sum += load_measure(&config, &stream).payload_bps;
        }
        ck_assert_msg(sum / seeds >= cases[i].least * load_possible(cases[i].bits, 1452),
                      "%s, %s: %.1f Mbit/s", cases[i].link, cases[i].back, 1e-6 * sum / seeds);
    }
}
END_TEST

/* A path that holds less than the least window is full whatever gets lost: who made up for what the
 * queue behind it loses would lose a fifth for ever. */
START_TEST(paths__a_queue_of_two_datagrams_is_not_drowned)
{
    const char *const links[] = {"rate=2mbit,delay=5ms,queue=3000",
                                 "rate=2mbit,delay=5ms,queue=3000,loss=5%"};

    for (size_t i = 0; i < sizeof links / sizeof links[0]; i++) {
        const struct load_config config = {
            .forward = links[i], .back = "delay=5ms", .seed = suite_seed(i)};
        const struct load_stream stream = {.from_ms = 10000, .to_ms = 30000};

        check_short_queue(&config, &stream, 0.08, 0.85 * load_possible(2e6, 1452));
    }
}
END_TEST

/* What the start-up left in the queue is gone when a datagram or two are under way, though the path
 * may hold less than one: who waited for that would crawl through the rest of a message. */
START_TEST(paths__a_message_does_not_crawl_over_a_path_that_holds_nothing)
{
    const struct {
        const char *link;
        size_t bytes;
        double bits;
    } cases[] = {{"rate=100mbit,delay=100us,queue=15000,loss=1%", 204800, 1e8},
                 {"rate=50mbit,delay=100us,queue=6000,loss=1%", 100000, 5e7}};

    for (size_t i = 0; i < sizeof cases / sizeof cases[0]; i++) {
        uint64_t took_ns[50];

        for (unsigned k = 0; k < 50; k++) {
            const struct load_config config = {
                .forward = cases[i].link, .back = "delay=100us", .seed = suite_seed(k)};

            took_ns[k] = load_message_ns(&config, cases[i].bytes);
        }
        ck_assert_double_le((double)load_quantile(took_ns, 50, 0.9),
                            1.25e9 * (double)cases[i].bytes * 8 / cases[i].bits);
    }
}
END_TEST

/* Start-up included. */
START_TEST(paths__long_and_lossy_ones_are_used)
{
    const struct path paths[] = {
        {"rate=100mbit,delay=20ms,queue=500k", 1e8, 0, 0.92, 40000000, 0.01},
        {"rate=100mbit,delay=20ms,queue=500k,loss=1%", 1e8, 0.01, 0.92, 40000000, 0.01},
        {"rate=100mbit,delay=20ms,queue=500k,loss=5%", 1e8, 0.05, 0.92, 40000000, 0.01},
        {"rate=50mbit,delay=50ms,queue=625k,loss=2%,burst=4", 5e7, 0.02, 0.84, 20000000, 0.02},
        {"rate=20mbit,delay=150ms,queue=750k,loss=1%", 2e7, 0.01, 0.85, 20000000, 0.025},
    };

    for (size_t i = 0; i < sizeof paths / sizeof paths[0]; i++) {
        double share;
        const struct load_outcome o = measure(&paths[i], suite_seed(i), &share);

        ck_assert_msg(share >= paths[i].least, "%s: %.1f %%", paths[i].link, 100 * share);
        ck_assert_msg(o.overflowed <= paths[i].overflowed, "%s: %.2f %% overflowed", paths[i].link,
                      100 * o.overflowed);
    }
}
END_TEST

/* Medians of three seeds. */
START_TEST(paths__reordering_costs_next_to_nothing)
{
    const struct path clean = {
        .link = "rate=100mbit,delay=20ms,queue=500k", .bits = 1e8, .bytes = 40000000};
    const struct path reordered = {
        .link = "rate=100mbit,delay=20ms,queue=500k,reorder=5%", .bits = 1e8, .bytes = 40000000};
    uint64_t shares[2][3];

    for (unsigned i = 0; i < 3; i++) {
        double share;

        measure(&clean, suite_seed(i), &share);
        shares[0][i] = (uint64_t)(share * 1e6);
        measure(&reordered, suite_seed(i), &share);
        shares[1][i] = (uint64_t)(share * 1e6);
    }
    ck_assert_uint_ge(load_quantile(shares[1], 3, 0.5) * 100,
                      load_quantile(shares[0], 3, 0.5) * 97);
}
END_TEST

/* 200 KiB on a connection that has just been opened: the initial window of 32 datagrams, the
 * doubling after it and the repair of the last packets.  Six round trips at p99. */
START_TEST(paths__a_fresh_connection_is_fast_beside_loss)
{
    const char *const link = "rate=100mbit,delay=20ms,queue=500k,loss=5%";
    uint64_t took_ns[MESSAGES];

    for (unsigned i = 0; i < MESSAGES; i++) {
        const struct load_config config = {.forward = link, .back = link, .seed = suite_seed(i)};

        took_ns[i] = load_message_ns(&config, 204800);
    }
    ck_assert_uint_le(load_quantile(took_ns, MESSAGES, 0.99), SIM_MS(240));
    ck_assert_uint_le(load_quantile(took_ns, MESSAGES, 0.5), SIM_MS(175));
}
END_TEST

/* The first ones of a connection, too: its first flight tells how much may follow it. */
START_TEST(paths__exchanges_take_two_round_trips_beside_loss)
{
    const char *const link = "rate=100mbit,delay=20ms,queue=500k,loss=1%";
    static uint64_t took_ns[CONNECTIONS * EXCHANGES];
    uint64_t first_ns[CONNECTIONS];

    for (unsigned i = 0; i < CONNECTIONS; i++) {
        const struct load_config config = {.forward = link, .back = link, .seed = suite_seed(i)};

        load_exchange(&config, 247000, EXCHANGES, 0, took_ns + (size_t)i * EXCHANGES);
        first_ns[i] = took_ns[i * EXCHANGES];
    }
    ck_assert_uint_le(load_quantile(first_ns, CONNECTIONS, 0.5), SIM_MS(130));
    ck_assert_uint_le(load_quantile(took_ns, CONNECTIONS * EXCHANGES, 0.5), SIM_MS(80));
    ck_assert_uint_le(load_quantile(took_ns, CONNECTIONS * EXCHANGES, 0.99), SIM_MS(150));
}
END_TEST

/* Messages of about what the path holds, both ways at once, again and again: each is over after its
 * bytes' time and the way, as nothing leaves faster than the path is for long. */
START_TEST(paths__exchanges_do_not_flood_a_queue)
{
    const struct {
        const char *link;
        uint32_t bytes;
        uint32_t gap_ms;
        uint32_t most_us; /* 1.1 times the least */
    } cases[] = {{"rate=100mbit,delay=20ms,queue=200k", 600000, 100, 77000},
                 {"rate=100mbit,delay=20ms,queue=200k", 300000, 100, 50000},
                 {"rate=100mbit,delay=20ms,queue=500k", 600000, 0, 77000},
                 {"rate=1gbit,delay=500us,queue=200k", 250000, 0, 3500},
                 {"rate=10mbit,delay=10ms,queue=30k", 50000, 100, 58000}};
    uint64_t took_ns[2 * EXCHANGES];

    for (size_t i = 0; i < sizeof cases / sizeof cases[0]; i++) {
        const struct load_config config = {
            .forward = cases[i].link, .back = cases[i].link, .seed = suite_seed(i)};

        load_exchange(&config, cases[i].bytes, 2 * EXCHANGES, SIM_MS(cases[i].gap_ms), took_ns);
        ck_assert_msg(load_quantile(took_ns + EXCHANGES, EXCHANGES, 0.5) <=
                          SIM_US(cases[i].most_us),
                      "%s, %u bytes: %.1f ms", cases[i].link, cases[i].bytes,
                      1e-6 * (double)load_quantile(took_ns + EXCHANGES, EXCHANGES, 0.5));
    }
}
END_TEST

/* Acknowledgements wait behind the peer's data, and the two do not know the same of the path: the
 * one that knows a shorter round trip does not starve. */
START_TEST(paths__neighbours_share_a_slow_link_both_ways)
{
    const struct {
        const char *link;
        uint32_t bytes;
        uint32_t most_ms; /* 1.3 times the least */
    } cases[] = {{"rate=100mbit,delay=100us", 1400000, 152},
                 {"rate=50mbit,delay=100us", 1400000, 305},
                 {"rate=200mbit,delay=100us", 5000000, 270}};
    uint64_t took_ns[2 * EXCHANGES];

    for (size_t i = 0; i < sizeof cases / sizeof cases[0]; i++) {
        const struct load_config config = {
            .forward = cases[i].link, .back = cases[i].link, .seed = suite_seed(i)};

        load_exchange(&config, cases[i].bytes, 2 * EXCHANGES, 0, took_ns);
        ck_assert_msg(load_quantile(took_ns, 2 * EXCHANGES, 0.5) <= SIM_MS(cases[i].most_ms),
                      "%s: %.1f ms", cases[i].link,
                      1e-6 * (double)load_quantile(took_ns, 2 * EXCHANGES, 0.5));
    }
}
END_TEST

/* A lost lone message is repeated as soon as it could have been answered. */
START_TEST(paths__a_lone_message_is_repaired_in_two_round_trips)
{
    const char *const link = "delay=500us,loss=1%";
    static uint64_t took_ns[LONE];
    const struct load_config config = {.forward = link, .back = link, .seed = suite_seed(0)};

    load_exchange(&config, 64, LONE, 0, took_ns);
    ck_assert_uint_le(load_quantile(took_ns, LONE, 0.5), SIM_US(1100));
    ck_assert_uint_le(load_quantile(took_ns, LONE, 0.99), SIM_US(2700));
    ck_assert_uint_le(load_quantile(took_ns, LONE, 0.999), SIM_MS(6));
}
END_TEST

int main(int argc, char **argv)
{
    const TTest *const tests[] = {
        paths__a_gigabit_is_used_whatever_gets_lost,
        paths__loss_beside_jitter_is_no_congestion,
        paths__jitter_of_half_a_round_trip_is_no_queue,
        paths__no_start_up_is_stunted,
        paths__rare_losses_beside_jitter_are_no_congestion,
        paths__a_short_queue_is_not_flooded_for_ever,
        paths__a_slow_link_to_a_neighbour_is_not_flooded,
        paths__a_narrow_way_back_suffices,
        paths__a_queue_of_two_datagrams_is_not_drowned,
        paths__a_message_does_not_crawl_over_a_path_that_holds_nothing,
        paths__long_and_lossy_ones_are_used,
        paths__reordering_costs_next_to_nothing,
        paths__a_fresh_connection_is_fast_beside_loss,
        paths__exchanges_take_two_round_trips_beside_loss,
        paths__exchanges_do_not_flood_a_queue,
        paths__neighbours_share_a_slow_link_both_ways,
        paths__a_lone_message_is_repaired_in_two_round_trips,
    };

    return SUITE_MAIN(argc, argv, "paths", tests);
}
