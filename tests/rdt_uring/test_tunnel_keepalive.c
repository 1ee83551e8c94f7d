/* SPDX-License-Identifier: MIT */
/* The keep-alives of a tunnel with one idle stream, between two endpoints in virtual time. */
#include "rdt/tools/tunnel/keepalive.h"

#include <check.h>

enum { CLIENT, LISTENER, SIDE_COUNT, STEP_NS = 50000000, IP_UDP_HEADER_BYTES = 48 };

static const uint64_t second_ns = 1000000000;

static struct side {
    struct sender sender;
    struct keepalive keepalive;
    struct rdt_addr address;
    bool is_open;
} sides[SIDE_COUNT];

static uint64_t now_ns, sent_bytes;
static bool is_client_asleep; /* its NAT then answers "port unreachable" */

static void send_all(struct side *from, struct side *to)
{
    static uint8_t bytes[1 << 16];
    struct rdt_train train;

    while (rdt_next_train(from->sender.ep, now_ns, bytes, sizeof bytes, &train)) {
        const struct rdt_arrival arrival = {
            .from = from->address, .local = to->address, .bytes = bytes, .len = train.len};
        const bool has_source =
            train.local.port == 0 || rdt_addr_equal(&train.local, &from->address);

        sent_bytes += train.len + IP_UDP_HEADER_BYTES;
        if (is_client_asleep)
            rdt_input_unreachable(from->sender.ep, &to->address, bytes, train.len, now_ns);
        else if (has_source && rdt_addr_equal(&train.to, &to->address))
            rdt_input_train(to->sender.ep, &arrival, train.segment_len, now_ns);
    }
}

static void run_side(struct side *side)
{
    struct rdt_event event;

    if (now_ns >= rdt_deadline(side->sender.ep))
        rdt_on_timeout(side->sender.ep, now_ns);
    while (rdt_next_event(side->sender.ep, &event)) {
        if (event.kind == RDT_EV_CONNECTED || event.kind == RDT_EV_CLOSED) {
            side->is_open = event.kind == RDT_EV_CONNECTED;
            side->sender.conn = event.conn;
        }
    }
    if (!side->is_open)
        return;
    sender_update(&side->sender, now_ns);
    keepalive_update(&side->keepalive, &(struct keepalive_config){.has_timeout = false},
                     &side->sender, side == &sides[LISTENER]);
}

static void run(uint64_t seconds)
{
    for (const uint64_t end_ns = now_ns + seconds * second_ns; now_ns < end_ns; now_ns += STEP_NS) {
        for (size_t i = is_client_asleep ? LISTENER : CLIENT; i < SIDE_COUNT; i++) {
            run_side(&sides[i]);
            send_all(&sides[i], &sides[1 - i]);
        }
    }
}

static void set_up(void)
{
    static const uint8_t key[RDT_KEY_BYTES] = {1};

    now_ns = second_ns;
    is_client_asleep = false;
    for (size_t i = 0; i < SIDE_COUNT; i++) {
        const struct rdt_config config = {.size = sizeof config,
                                          .connections_max = 1,
                                          .listen = i == LISTENER,
                                          .key = key,
                                          .entropy = {(uint8_t)(i + 1)},
                                          .outage_ns = KEEPALIVE_OUTAGE_NS};

        sides[i] = (struct side){.address = rdt_addr_v4(127, 0, 0, 1, (uint16_t)(i + 1))};
        ck_assert_int_eq(rdt_open(&sides[i].sender.ep, &config), 0);
    }
    struct sender *client = &sides[CLIENT].sender;

    ck_assert_int_eq(rdt_connect(client->ep, &sides[LISTENER].address, now_ns, &client->conn), 0);
    run(1);
    client->queued_ns = sides[LISTENER].keepalive.heard_ns = now_ns;
    run(1);
    ck_assert(sides[CLIENT].is_open && sides[LISTENER].is_open);
}

static void tear_down(void)
{
    for (size_t i = 0; i < SIDE_COUNT; i++)
        rdt_free(sides[i].sender.ep);
}

START_TEST(keepalive__an_idle_month_takes_less_than_30_mb_and_keeps_a_nat_open)
{
    run(20);
    sent_bytes = 0;
    for (int i = 0; i < 120; i++) {
        const uint64_t before_bytes = sent_bytes;

        run(30);
        ck_assert_uint_gt(sent_bytes, before_bytes);
    }
    ck_assert_uint_lt(sent_bytes * 24 * 30, 30000000);
}
END_TEST

START_TEST(keepalive__a_connection_survives_ten_minutes_of_sleep_but_not_sixteen)
{
    run(20);
    is_client_asleep = true;
    run(600);
    is_client_asleep = false;
    run(60);
    ck_assert(sides[CLIENT].is_open && sides[LISTENER].is_open);
    is_client_asleep = true;
    run(960);
    ck_assert(!sides[LISTENER].is_open);
}
END_TEST

START_TEST(keepalive__a_busy_client_whose_port_has_closed_is_given_up)
{
    is_client_asleep = true;
    run(4);
    ck_assert(!sides[LISTENER].is_open);
}
END_TEST

/* The loop takes each side, and each second of two intervals between keep-alives. */
START_TEST(keepalive__an_idle_side_that_moves_is_found_before_the_client_gives_up)
{
    struct side *moved = &sides[_i % SIDE_COUNT];
    const struct sender *other = &sides[1 - _i % SIDE_COUNT].sender;
    const struct sender *client = &sides[CLIENT].sender;
    struct rdt_addr known;

    run(20 + (uint64_t)_i / SIDE_COUNT);
    moved->address = rdt_addr_v4(127, 0, 0, 2, moved->address.port);
    for (int i = 0; i < 35; i++) {
        run(1);
        ck_assert_uint_lt(rdt_silence_ns(client->ep, client->conn, now_ns), 33 * second_ns);
    }
    ck_assert_int_eq(rdt_peer(other->ep, other->conn, &known), 0);
    ck_assert(rdt_addr_equal(&known, &moved->address));
}
END_TEST

int main(void)
{
    Suite *suite = suite_create("tunnel_keepalive");
    TCase *pair = tcase_create("pair");
    SRunner *runner = srunner_create(suite);

    tcase_add_checked_fixture(pair, set_up, tear_down);
    tcase_add_test(pair, keepalive__an_idle_month_takes_less_than_30_mb_and_keeps_a_nat_open);
    tcase_add_test(pair, keepalive__a_connection_survives_ten_minutes_of_sleep_but_not_sixteen);
    tcase_add_test(pair, keepalive__a_busy_client_whose_port_has_closed_is_given_up);
    tcase_add_loop_test(pair,
                        keepalive__an_idle_side_that_moves_is_found_before_the_client_gives_up, 0,
                        50 * SIDE_COUNT);
    suite_add_tcase(suite, pair);
    srunner_run_all(runner, CK_NORMAL);
    const int failed = srunner_ntests_failed(runner);

    srunner_free(runner);
    return failed ? 1 : 0;
}
