/* SPDX-License-Identifier: MIT */
/* The delivery rate of the statistics, against simulated links of known rates. */
#include "sim_pair.h"
#include "suite.h"

#include <stddef.h>

enum {
    PAYLOAD = 1404, /* message bytes in a datagram */
    ON_WIRE = 1480, /* what that datagram takes of a link */
    MESSAGE_LEN = 60000,
    QUEUED_MAX = 16, /* messages of one connection */
    CONNS_MAX = 3,
};

static struct sim_pair sim;
static struct sender {
    struct rdt_conn conn;
    uint32_t unsent, queued;
} senders[CONNS_MAX];
static size_t message_len;

static void fill(struct sender *sender)
{
    static const uint8_t body[MESSAGE_LEN];
    const struct rdt_message message = {.body = body, .body_len = message_len, .user = sender};

    for (; sender->unsent > 0 && sender->queued < QUEUED_MAX; sender->unsent--, sender->queued++)
        ck_assert_int_eq(rdt_send(sim.ep[0], sender->conn, &message, sim.now_ns), 0);
}

static void on_event(struct sim_pair *pair, int side, const struct rdt_event *event, void *ctx)
{
    (void)ctx;
    if (event->kind == RDT_EV_MESSAGE)
        rdt_release(pair->ep[side], event->bytes, pair->now_ns);
    if (event->kind == RDT_EV_RELEASED) {
        struct sender *sender = event->user;

        sender->queued--;
        fill(sender);
    }
}

static void open_path(enum rdt_cc algorithm, const char *impairments)
{
    struct sim_config config = {.seed = 1, .start_ns = SIM_S(1), .app = {.on_event = on_event}};
    char why[200];

    for (int side = 0; side < 2; side++) {
        ck_assert_int_eq(rdt_link_parse(&config.link[side], impairments, why, sizeof why), 0);
        config.endpoint[side].cc = algorithm;
        config.endpoint[side].fixed_window = 50000; /* fills each link, and overflows no queue */
        config.endpoint[side].connections_max = CONNS_MAX;
    }
    sim_open(&sim, &config);
    for (size_t i = 0; i < CONNS_MAX; i++) {
        sim.is_connected[0] = sim.is_connected[1] = false; /* the pair follows the newest one */
        sim_connect(&sim);
        senders[i] = (struct sender){.conn = sim.conn[0]};
        sim_run(&sim, sim.now_ns + SIM_S(1));
    }
    message_len = MESSAGE_LEN;
}

static void start(size_t idx, uint32_t messages)
{
    senders[idx].unsent = messages;
    fill(&senders[idx]);
}

static bool is_done(void *ctx)
{
    const struct sender *sender = ctx;

    return sender->queued == 0;
}

static void transfer(size_t idx, uint32_t messages)
{
    start(idx, messages);
    ck_assert(sim_run_until(&sim, sim.now_ns + SIM_S(60), is_done, &senders[idx]));
}

static struct rdt_stats stats_of(size_t idx)
{
    struct rdt_stats stats = {.size = sizeof stats};

    ck_assert_int_eq(rdt_conn_stats(sim.ep[0], senders[idx].conn, &stats), 0);
    return stats;
}

static void expect_rate(struct rdt_stats stats, double link_bits_per_s)
{
    const double possible = link_bits_per_s / 8 * PAYLOAD / ON_WIRE;

    ck_assert_double_eq_tol((double)stats.delivery_bytes_per_s, possible, 0.05 * possible);
}

START_TEST(delivery__every_algorithm_reports_the_rate_of_the_link)
{
    static const struct {
        const char *impairments;
        double bits_per_s;
        uint32_t messages;
    } links[] = {{"rate=2mbit,delay=20ms", 2e6, 16},
                 {"rate=50mbit,delay=2ms", 5e7, 60},
                 {"rate=1gbit,delay=100us", 1e9, 300}};

    for (enum rdt_cc algorithm = 0; (int)algorithm <= RDT_CC_MAX; algorithm++) {
        for (size_t i = 0; rdt_cc_name(algorithm) && i < sizeof links / sizeof *links; i++) {
            open_path(algorithm, links[i].impairments);
            transfer(0, links[i].messages);
            expect_rate(stats_of(0), links[i].bits_per_s);
            sim_close(&sim);
        }
    }
}
END_TEST

START_TEST(delivery__bytes_count_once_and_pauses_do_not_count)
{
    uint64_t busy_ns = 0, bytes = 0;

    open_path(RDT_CC_BBR, "rate=50mbit,delay=2ms,jitter=1ms,loss=10%");
    for (; message_len > 0; message_len /= 4) {
        const uint64_t began_ns = sim.now_ns;

        transfer(0, 20);
        busy_ns += sim.now_ns - began_ns;
        bytes += 20 * message_len;
        sim_run(&sim, sim.now_ns + SIM_S(1));
    }
    ck_assert_uint_gt(stats_of(0).payload_retransmitted, 0);
    ck_assert_uint_eq(stats_of(0).payload_delivered, bytes);
    ck_assert_uint_eq(stats_of(0).delivery_ns, busy_ns);
    sim_close(&sim);
}
END_TEST

START_TEST(delivery__small_messages_leave_the_rate_alone)
{
    open_path(RDT_CC_BBR, "rate=50mbit,delay=2ms");
    transfer(0, 60);
    message_len = 1000;
    for (size_t i = 0; i < 200; i++)
        transfer(i % 2, 1);
    expect_rate(stats_of(0), 5e7);
    ck_assert_uint_eq(stats_of(1).delivery_bytes_per_s, 0);
    sim_close(&sim);
}
END_TEST

START_TEST(delivery__an_endpoint_reports_the_link_that_its_connections_share)
{
    open_path(RDT_CC_FIXED, "rate=50mbit,delay=2ms,queue=1000000");
    for (size_t i = 0; i < CONNS_MAX; i++) {
        transfer(i, 60);
        expect_rate(stats_of(i), 5e7);
        expect_rate(sim_stats(&sim, 0), 5e7);
    }
    for (size_t i = 0; i < CONNS_MAX; i++)
        start(i, 1000);
    sim_run(&sim, sim.now_ns + SIM_S(1));
    ck_assert_double_lt((double)stats_of(0).delivery_bytes_per_s, 0.5 * 5e7 / 8);
    expect_rate(sim_stats(&sim, 0), 5e7);
    sim_close(&sim);
}
END_TEST

START_TEST(delivery__an_aborted_connection_does_not_keep_its_endpoint_busy)
{
    open_path(RDT_CC_BBR, "rate=50mbit,delay=2ms");
    start(0, QUEUED_MAX);
    ck_assert_int_eq(rdt_abort(sim.ep[0], senders[0].conn, sim.now_ns), 0);
    sim_run(&sim, sim.now_ns + SIM_S(1));
    sim.is_closed[0] = sim.is_closed[1] = false; /* the other connections are still open */
    transfer(1, 10);
    ck_assert_uint_eq(sim_stats(&sim, 0).delivery_ns, stats_of(1).delivery_ns);
    sim_close(&sim);
}
END_TEST

START_TEST(delivery__a_caller_with_the_older_struct_gets_no_new_fields)
{
    struct rdt_stats stats = {.size = offsetof(struct rdt_stats, payload_delivered)};

    open_path(RDT_CC_BBR, "rate=50mbit,delay=2ms");
    transfer(0, 1);
    ck_assert_int_eq(rdt_conn_stats(sim.ep[0], senders[0].conn, &stats), 0);
    ck_assert_uint_eq(stats.payload_sent, MESSAGE_LEN);
    ck_assert_uint_eq(stats.payload_delivered, 0);
    sim_close(&sim);
}
END_TEST

int main(int argc, char **argv)
{
    const TTest *const tests[] = {
        delivery__every_algorithm_reports_the_rate_of_the_link,
        delivery__bytes_count_once_and_pauses_do_not_count,
        delivery__small_messages_leave_the_rate_alone,
        delivery__an_endpoint_reports_the_link_that_its_connections_share,
        delivery__an_aborted_connection_does_not_keep_its_endpoint_busy,
        delivery__a_caller_with_the_older_struct_gets_no_new_fields,
    };

    return SUITE_MAIN(argc, argv, "delivery", tests);
}
