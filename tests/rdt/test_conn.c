/* SPDX-License-Identifier: MIT */
#include "rdt/core/endpoint/endpoint.h"
#include "sim_bulk.h"
#include "suite.h"

static struct conn *conn_of(struct bulk *b, int side)
{
    return &b->sim.ep[side]->conns[0];
}

static struct bulk *open_bulk(uint64_t delay_ns)
{
    struct bulk *b = bulk_make();

    b->config.link[0].delay_ns = delay_ns;
    b->config.link[1].delay_ns = delay_ns;
    bulk_open(b);
    return b;
}

START_TEST(conn__handshake_takes_one_round_trip)
{
    struct bulk *b = open_bulk(SIM_MS(10));

    ck_assert_uint_eq(b->sim.now_ns, SIM_MS(30)); /* INIT, ACCEPT, CONFIRM */
    ck_assert_uint_ge(conn_of(b, 0)->rtt.smoothed_ns, SIM_MS(20));
    ck_assert_uint_ge(conn_of(b, 1)->rtt.smoothed_ns, SIM_MS(20));
    ck_assert_uint_eq(conn_of(b, 0)->key.seed, conn_of(b, 1)->key.seed);
    bulk_free(b);
}
END_TEST

/* Messages queued before the handshake is done go out with it, and stand for CONFIRM. */
START_TEST(conn__early_data_confirms)
{
    struct bulk *b = bulk_make();

    b->config.link[0].delay_ns = SIM_MS(10);
    b->config.link[1].delay_ns = SIM_MS(10);
    sim_open(&b->sim, &b->config);
    bulk_add(b, 1000);
    sim_connect(&b->sim);
    ck_assert(bulk_run(b, SIM_S(1)));
    ck_assert_uint_eq(b->done_ns, SIM_MS(30));
    bulk_free(b);
}
END_TEST

/* Both take the smaller of the two datagram limits. */
START_TEST(conn__datagram_limit_is_the_smaller)
{
    struct bulk *b = bulk_make();

    b->config.endpoint[0].datagram_max = 9000;
    b->config.endpoint[1].datagram_max = 600;
    bulk_open(b);
    ck_assert_uint_eq(conn_of(b, 0)->datagram, 600);
    ck_assert_uint_eq(conn_of(b, 1)->datagram, 600);
    bulk_add(b, 100000);
    ck_assert(bulk_run(b, SIM_S(1)));
    bulk_free(b);
}
END_TEST

/* A small message does not wait for acknowledgement until a timer runs out. */
START_TEST(conn__lone_message_is_acknowledged_at_once)
{
    struct bulk *b = open_bulk(SIM_US(10));
    uint64_t start_ns;

    sim_run(&b->sim, b->sim.now_ns + SIM_MS(100));
    bulk_add(b, 100);
    start_ns = b->sim.now_ns;
    ck_assert(bulk_run(b, SIM_S(1)));
    ck_assert_uint_eq(b->sim.now_ns - start_ns, SIM_US(20));
    bulk_free(b);
}
END_TEST

/* A full window, and a message of a lower channel: how many datagrams leave at once? */
static uint64_t sent_past_the_window(size_t len, enum rdt_kind kind)
{
    static const uint8_t body[1000];
    const struct rdt_message message = {.body = body, .body_len = len, .kind = kind};
    struct bulk *b = bulk_make();
    uint64_t before;
    uint64_t sent;

    b->config.link[0].delay_ns = SIM_MS(10);
    b->config.link[1].delay_ns = SIM_MS(10);
    b->config.endpoint[0].cc = RDT_CC_FIXED;
    b->config.endpoint[0].fixed_window = 20000;
    bulk_open(b);
    bulk_add(b, 60000);
    sim_run(&b->sim, b->sim.now_ns + SIM_MS(5));
    before = sim_stats(&b->sim, 0).datagrams_sent;
    ck_assert_int_eq(rdt_send(b->sim.ep[0], b->sim.conn[0], &message, b->sim.now_ns), 0);
    sim_run(&b->sim, b->sim.now_ns + SIM_MS(1));
    sent = sim_stats(&b->sim, 0).datagrams_sent - before;
    bulk_free(b);
    return sent;
}

/* rdt.h names the lengths. */
START_TEST(conn__small_messages_pass_a_full_window)
{
    ck_assert_uint_eq(sent_past_the_window(336, RDT_DATA), 1);
    ck_assert_uint_eq(sent_past_the_window(337, RDT_DATA), 0);
    ck_assert_uint_eq(sent_past_the_window(328, RDT_UPDATE), 1);
    ck_assert_uint_eq(sent_past_the_window(329, RDT_UPDATE), 0);
}
END_TEST

/* A message and its acknowledgement are two packets, not four: news of room can wait. */
START_TEST(conn__lone_message_is_two_packets)
{
    struct bulk *b = open_bulk(SIM_MS(1));
    uint64_t before;

    sim_run(&b->sim, b->sim.now_ns + SIM_MS(300));
    before = b->sim.datagrams;
    bulk_add(b, 100);
    ck_assert(bulk_run(b, SIM_S(1)));
    sim_run(&b->sim, b->sim.now_ns + SIM_MS(100));
    ck_assert_uint_eq(b->sim.datagrams - before, 2);
    bulk_free(b);
}
END_TEST

static bool drop_answers(struct bulk *bulk, int side, struct rdt_arrival *datagram)
{
    (void)bulk;
    (void)datagram;
    return side == 0;
}

/* On loopback a datagram has 64 KiB; a peer that only is late need not get all of that again.  (The
 * second probe may be too short for its part: the rest follows, twice.) */
START_TEST(conn__probes_repeat_little_of_a_large_datagram)
{
    const struct rdt_config large = {
        .size = sizeof large, .datagram_max = 65507, .datagram_fixed = true};
    struct bulk *b = bulk_make();
    struct rdt_stats stats;

    b->config.endpoint[0] = b->config.endpoint[1] = large;
    bulk_open(b);
    bulk_add(b, 60000);
    ck_assert(bulk_run(b, SIM_S(1)));
    b->on_datagram = drop_answers;
    bulk_add(b, 60000);
    ck_assert(!bulk_run(b, SIM_MS(20)));
    b->on_datagram = NULL;
    ck_assert(bulk_run(b, SIM_S(1)));
    stats = sim_stats(&b->sim, 0);
    ck_assert_uint_gt(stats.ptos, 0);
    ck_assert_uint_gt(stats.payload_retransmitted, 0);
    ck_assert_uint_le(stats.payload_retransmitted, stats.ptos * 4 * 1472);
    bulk_free(b);
}
END_TEST

static bool count_and_drop(struct bulk *bulk, int side, struct rdt_arrival *datagram)
{
    unsigned *count = bulk->ctx;

    (void)datagram;
    count[side]++;
    return false;
}

/* Who has only news to tell probes little: thousands who do, and whose answers wait in a queue of
 * seconds, would fill that for good. */
START_TEST(conn__news_are_probed_for_with_little)
{
    struct bulk *b = bulk_make();
    unsigned count[2] = {0, 0};
    struct conn *c;

    bulk_open(b);
    bulk_add(b, 1000);
    ck_assert(bulk_run(b, SIM_S(1)));
    sim_run(&b->sim, b->sim.now_ns + SIM_MS(100));
    b->on_datagram = count_and_drop;
    b->ctx = count;
    c = conn_of(b, 1);
    news_hurry(&c->news);
    endpoint_settle(b->sim.ep[1], c);
    sim_run(&b->sim, b->sim.now_ns + SIM_S(2));
    ck_assert_uint_ge(c->pto_count, 8);
    ck_assert_uint_eq(count[1], 1 + c->pto_count + 2);
    bulk_free(b);
}
END_TEST

/* A queue that has gone made round trips long: a peer is not dead because one question got lost. */
START_TEST(conn__asks_more_than_once)
{
    struct bulk *b = open_bulk(SIM_MS(1));
    unsigned count[2] = {0, 0};

    sim_run(&b->sim, b->sim.now_ns + SIM_MS(100));
    rtt_sample(&conn_of(b, 0)->rtt, SIM_S(3), 0);
    b->on_datagram = count_and_drop;
    b->ctx = count;
    sim_run(&b->sim, b->sim.now_ns + SIM_S(3));
    ck_assert(b->sim.is_closed[0]);
    ck_assert_uint_ge(count[0], 4);
    bulk_free(b);
}
END_TEST

/* ... and a peer that made them long by itself holds no slot for a quarter of an hour. */
START_TEST(conn__a_goodbye_is_over_soon)
{
    struct bulk *b = open_bulk(SIM_MS(1));
    unsigned count[2] = {0, 0};

    rtt_sample(&conn_of(b, 0)->rtt, SIM_S(20), 0);
    b->on_datagram = count_and_drop;
    b->ctx = count;
    ck_assert_int_eq(rdt_abort(b->sim.ep[0], b->sim.conn[0], b->sim.now_ns), 0);
    sim_run(&b->sim, b->sim.now_ns + SIM_S(32));
    ck_assert_uint_eq(count[0], CONN_CLOSE_TRIES);
    ck_assert_int_eq(conn_of(b, 0)->state, CONN_FREE);
    bulk_free(b);
}
END_TEST

/* The path changes after two seconds: the share of its rate that is used in the third and the
 * fourth second from then on. */
static double share_after(const struct rdt_link_config *before, const struct rdt_link_config *after)
{
    struct bulk *b = bulk_make();
    uint64_t received;

    b->config.link[0] = b->config.link[1] = *before;
    bulk_open(b);
    for (int i = 0; i < 80; i++)
        bulk_add(b, 1 << 20);
    ck_assert(!bulk_run(b, SIM_S(2)));
    for (int side = 0; side < 2; side++)
        rdt_link_set(b->sim.link[side], after);
    ck_assert(!bulk_run(b, SIM_S(2)));
    received = sim_stats(&b->sim, 1).payload_received;
    ck_assert(!bulk_run(b, SIM_S(2)));
    received = sim_stats(&b->sim, 1).payload_received - received;
    bulk_free(b);
    return (double)received * 8 / 2 / (double)after->rate_bps;
}

START_TEST(conn__another_way_is_soon_full)
{
    const struct {
        struct rdt_link_config before;
        struct rdt_link_config after;
        double least;
    } ways[] = {
        /* Five times as long: a window made for the old one starved the flow for ten seconds. */
        {{.rate_bps = 100000000, .delay_ns = SIM_MS(5)},
         {.rate_bps = 100000000, .delay_ns = SIM_MS(25)},
         0.9},
        /* Ten times the rate were found in seven seconds, a quarter more with each cycle. */
        {{.rate_bps = 5000000, .delay_ns = SIM_MS(40)},
         {.rate_bps = 50000000, .delay_ns = SIM_MS(40)},
         0.9},
        /* What overflowed on the old one bounded what was in flight on the new one. */
        {{.rate_bps = 60000000, .delay_ns = SIM_MS(20), .queue_bytes = 100000},
         {.rate_bps = 30000000, .delay_ns = SIM_MS(50), .queue_bytes = 100000},
         0.9},
        /* All round trips are a fifth longer than the shortest was: that is no queue. */
        {{.rate_bps = 5000000, .delay_ns = SIM_MS(40)},
         {.rate_bps = 20000000, .delay_ns = SIM_MS(48)},
         0.8},
    };

    for (size_t i = 0; i < sizeof ways / sizeof ways[0]; i++) {
        const double share = share_after(&ways[i].before, &ways[i].after);

        ck_assert_msg(share >= ways[i].least, "%zu: %.2f", i, share);
    }
}
END_TEST

/* The delay shifts the phase of the probing cycle in which the route changes. */
START_TEST(conn__a_slower_and_longer_route_is_filled_in_any_phase)
{
    const struct rdt_link_config after = {
        .rate_bps = 30000000, .delay_ns = SIM_MS(50), .queue_bytes = 100000};

    for (uint64_t delay_ns = SIM_MS(20); delay_ns < SIM_MS(22); delay_ns += 350000) {
        const struct rdt_link_config before = {
            .rate_bps = 60000000, .delay_ns = delay_ns, .queue_bytes = 100000};

        ck_assert_double_ge(share_after(&before, &after), 0.9);
    }
}
END_TEST

START_TEST(conn__small_messages_on_a_longer_route_do_not_lower_the_rate)
{
    const struct rdt_link_config before = {.rate_bps = 100000000, .delay_ns = SIM_MS(10)};
    const struct rdt_link_config after = {.rate_bps = 100000000, .delay_ns = SIM_MS(30)};
    struct bulk *b = bulk_make();

    b->config.link[0] = b->config.link[1] = before;
    bulk_open(b);
    bulk_add(b, 8 << 20);
    ck_assert(bulk_run(b, SIM_S(2)));
    for (int side = 0; side < 2; side++)
        rdt_link_set(b->sim.link[side], &after);
    for (int i = 0; i < 300; i++) {
        bulk_add(b, 200);
        sim_run(&b->sim, b->sim.now_ns + SIM_MS(10));
    }
    const uint64_t start_ns = b->sim.now_ns;

    bulk_add(b, 8 << 20); /* 0.7 s at the link's rate */
    ck_assert(bulk_run(b, SIM_S(60)));
    ck_assert_uint_le(b->done_ns - start_ns, SIM_MS(1200));
    bulk_free(b);
}
END_TEST

struct caught {
    uint8_t bytes[2048];
    struct rdt_arrival datagram;
};

static bool catch_answer(struct bulk *bulk, int side, struct rdt_arrival *datagram)
{
    struct caught *caught = bulk->ctx;

    if (side == 0)
        return true;
    caught->datagram = *datagram;
    memcpy(caught->bytes, datagram->bytes, datagram->len);
    caught->datagram.bytes = caught->bytes;
    return false;
}

/* Sends a word whose answer waits for the program for 400 ms. */
static void be_away(struct bulk *b, struct caught *caught)
{
    caught->datagram.len = 0;
    bulk_add(b, 10);
    sim_run(&b->sim, b->sim.now_ns + SIM_MS(2));
    ck_assert_uint_gt(caught->datagram.len, 0);
    b->sim.now_ns += SIM_MS(400);
    rdt_input(b->sim.ep[0], &caught->datagram, b->sim.now_ns);
    ck_assert_uint_eq(conn_of(b, 0)->sent.in_flight_count, 0);
}

/* A program that computes finds the answer in its socket, where it lay for as long.  One that does
 * so all the time has long round trips. */
START_TEST(conn__an_absence_is_no_round_trip)
{
    struct bulk *b = open_bulk(SIM_MS(1));
    struct caught caught = {.datagram = {.len = 0}};

    bulk_add(b, 10);
    ck_assert(bulk_run(b, SIM_S(1)));
    b->on_datagram = catch_answer;
    b->ctx = &caught;
    be_away(b, &caught);
    ck_assert_uint_lt(conn_pto_ns(conn_of(b, 0)), SIM_MS(10));
    be_away(b, &caught);
    ck_assert_uint_gt(conn_pto_ns(conn_of(b, 0)), SIM_MS(100));
    bulk_free(b);
}
END_TEST

START_TEST(conn__no_answer_that_waited_through_an_absence_is_a_round_trip)
{
    struct bulk *b = open_bulk(SIM_MS(1));
    struct caught caught[2] = {{.datagram = {.len = 0}}, {.datagram = {.len = 0}}};

    bulk_add(b, 10);
    ck_assert(bulk_run(b, SIM_S(1)));
    b->on_datagram = catch_answer;
    for (int i = 0; i < 2; i++) {
        b->ctx = &caught[i];
        bulk_add(b, 10);
        sim_run(&b->sim, b->sim.now_ns + SIM_MS(2));
        ck_assert_uint_gt(caught[i].datagram.len, 0);
    }
    b->sim.now_ns += SIM_MS(400);
    for (int i = 0; i < 2; i++)
        rdt_input(b->sim.ep[0], &caught[i].datagram, b->sim.now_ns);
    ck_assert_uint_eq(conn_of(b, 0)->sent.in_flight_count, 0);
    ck_assert_uint_lt(conn_pto_ns(conn_of(b, 0)), SIM_MS(10));
    bulk_free(b);
}
END_TEST

/* One acknowledgement for a batch of arrivals, not one for each. */
START_TEST(conn__few_acknowledgements)
{
    struct bulk *b = open_bulk(SIM_MS(1));
    struct rdt_stats before = sim_stats(&b->sim, 1);
    struct rdt_stats after;

    bulk_add(b, 10 << 20);
    ck_assert(bulk_run(b, SIM_S(5)));
    after = sim_stats(&b->sim, 1);
    ck_assert_uint_lt((after.datagrams_sent - before.datagrams_sent) * 7,
                      after.datagrams_received - before.datagrams_received);
    bulk_free(b);
}
END_TEST

/* Many small messages share datagrams. */
START_TEST(conn__small_messages_share_datagrams)
{
    struct bulk *b = open_bulk(SIM_MS(1));
    uint64_t before = sim_stats(&b->sim, 0).datagrams_sent;

    for (int i = 0; i < 200; i++)
        bulk_add(b, 50);
    ck_assert(bulk_run(b, SIM_S(5)));
    ck_assert_uint_lt(sim_stats(&b->sim, 0).datagrams_sent - before, 80);
    bulk_free(b);
}
END_TEST

/* Trains: equal segments, only the last shorter, never more than was allowed. */
START_TEST(conn__trains_keep_to_their_limits)
{
    struct bulk *b = bulk_make();
    static uint8_t buf[65536];
    struct rdt_train train;
    uint32_t full = 0;

    b->config.endpoint[0].train_segments_max = 5;
    b->config.endpoint[0].cc = RDT_CC_FIXED;
    b->config.endpoint[1].receive_buffer_bytes = 1 << 20;
    bulk_open(b);
    bulk_add(b, 60000);
    b->config.app.on_turn(&b->sim, 0, b);
    while (rdt_next_train(b->sim.ep[0], b->sim.now_ns, buf, sizeof buf, &train)) {
        ck_assert_uint_le(train.len, 5 * 1452);
        ck_assert_uint_le(train.segment_len, 1452);
        full += train.len == 5 * 1452;
    }
    ck_assert_uint_ge(full, 8);
    bulk_free(b);
}
END_TEST

/* A control message overtakes bulk that was queued before it. */
static void on_event(struct sim_pair *sim, int side, const struct rdt_event *event, void *ctx)
{
    uint64_t *arrived_ns = ctx;

    if (side == 1 && event->kind == RDT_EV_MESSAGE && event->channel == 0)
        *arrived_ns = sim->now_ns;
    if (event->kind == RDT_EV_MESSAGE && event->pooled)
        rdt_release(sim->ep[side], event->bytes, sim->now_ns);
}

START_TEST(conn__control_overtakes_bulk)
{
    uint64_t arrived_ns = 0;
    struct sim_config config = {.seed = 1, .app = {.on_event = on_event, .ctx = &arrived_ns}};
    struct rdt_message bulk = {.body_len = 60000, .channel = 1};
    struct rdt_message control = {.channel = 0, .ordered = true};
    uint8_t *body = calloc(1, bulk.body_len);
    struct sim_pair sim;
    uint64_t start_ns;

    bulk.body = body;
    config.link[0] = (struct rdt_link_config){.delay_ns = SIM_MS(5), .rate_bps = 10000000};
    config.link[1].delay_ns = SIM_MS(5);
    sim_open(&sim, &config);
    sim_connected(&sim);
    for (int i = 0; i < 30; i++)
        ck_assert_int_eq(rdt_send(sim.ep[0], sim.conn[0], &bulk, sim.now_ns), 0);
    sim_run(&sim, sim.now_ns + SIM_MS(500));
    start_ns = sim.now_ns;
    ck_assert_int_eq(rdt_send(sim.ep[0], sim.conn[0], &control, sim.now_ns), 0);
    while (arrived_ns == 0)
        sim_step(&sim, start_ns + SIM_S(1));
    /* What is in flight goes first: two round trips' worth of it. */
    ck_assert_uint_le(arrived_ns - start_ns, SIM_MS(40));
    sim_close(&sim);
    free(body);
}
END_TEST

/* While nothing is said, each side knows that the other lives, for a packet or two a second. */
START_TEST(conn__pings_when_idle)
{
    struct bulk *b = open_bulk(SIM_MS(1));
    uint64_t before = b->sim.datagrams;

    sim_run(&b->sim, b->sim.now_ns + SIM_S(10));
    ck_assert(!b->sim.is_closed[0]);
    ck_assert_uint_le(b->sim.datagrams - before, 2 * 22); /* a PING may be a little early */
    ck_assert_uint_ge(b->sim.datagrams - before, 2 * 15);
    bulk_free(b);
}
END_TEST

/* The states may change as the table of rdt/docs/protocol.md says and in no other way. */
START_TEST(conn__impossible_transition_dies)
{
    struct bulk *b = open_bulk(SIM_MS(1));

    conn_set_state(conn_of(b, 0), CONN_ACCEPTING);
    bulk_free(b);
}
END_TEST

static int run(int argc, char **argv)
{
    const TTest *const tests[] = {
        conn__handshake_takes_one_round_trip,
        conn__early_data_confirms,
        conn__datagram_limit_is_the_smaller,
        conn__lone_message_is_acknowledged_at_once,
        conn__lone_message_is_two_packets,
        conn__probes_repeat_little_of_a_large_datagram,
        conn__news_are_probed_for_with_little,
        conn__asks_more_than_once,
        conn__another_way_is_soon_full,
        conn__a_slower_and_longer_route_is_filled_in_any_phase,
        conn__small_messages_on_a_longer_route_do_not_lower_the_rate,
        conn__an_absence_is_no_round_trip,
        conn__no_answer_that_waited_through_an_absence_is_a_round_trip,
        conn__a_goodbye_is_over_soon,
        conn__few_acknowledgements,
        conn__small_messages_share_datagrams,
        conn__trains_keep_to_their_limits,
        conn__control_overtakes_bulk,
        conn__pings_when_idle,
        conn__small_messages_pass_a_full_window,
    };

    return SUITE_MAIN(argc, argv, "conn", tests);
}

/* Dies by assertion, which is what it tests. */
static int run_fatal(void)
{
    Suite *suite = suite_create("conn_fatal");
    TCase *tcase = tcase_create("conn_fatal");
    SRunner *runner;
    int failed;

    tcase_add_test_raise_signal(tcase, conn__impossible_transition_dies, 6);
    suite_add_tcase(suite, tcase);
    runner = srunner_create(suite);
    srunner_run_all(runner, CK_NORMAL);
    failed = srunner_ntests_failed(runner);
    srunner_free(runner);
    return failed > 0;
}

int main(int argc, char **argv)
{
    int failed = run(argc, argv);

    return failed + run_fatal() > 0;
}
