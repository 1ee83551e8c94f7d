/* SPDX-License-Identifier: MIT */
/* The dialer of a node that has two addresses of its coordinator and a tunnel. */
#include <cluster/member/dialer.h>

#include <check.h>
#include <stdlib.h>

enum { NONE, FIRST, SECOND, TUNNEL }; /* the ports of the addresses */

static struct worker_config config;
static struct actions actions;
static struct uplink uplink;
static struct dialer dialer;

static struct rdt_addr address(int port)
{
    return rdt_addr_v4(127, 0, 0, 1, (uint16_t)port);
}

static void set_up(void)
{
    config = (struct worker_config){
        .peers = {address(FIRST), address(SECOND)}, .peers_count = 2, .tunnel = address(TUNNEL)};
    uplink = (struct uplink){.out = &actions};
    dialer = (struct dialer){.state = DIALER_IDLE};
    dialer_init(&dialer, &config, &uplink);
}

static void tear_down(void)
{
    actions_close(&actions);
    actions = (struct actions){.count = 0};
}

static uint16_t dialled(void)
{
    for (size_t i = 0; i < actions.count; i++)
        if (actions.items[i].kind == ACT_CONNECT)
            return actions.items[i].peer.port;
    return NONE;
}

static uint16_t dials_at(uint64_t now_ms)
{
    actions.count = 0;
    uplink.now = now_ms * 1000000;
    dialer_advance(&dialer);
    return dialled();
}

/* Passes the outcome of an attempt as the worker does. */
static void report(enum input_kind kind, int port)
{
    const struct input input = {
        .kind = kind, .conn = {.slot = (uint32_t)port, .generation = 1}, .peer = address(port)};

    actions.count = 0;
    if (dialer_absorbs(&dialer, &input))
        return;
    ck_assert(dialer_owns(&dialer, &input));
    if (kind == IN_CONNECTED)
        dialer_on_connected(&dialer, &input);
    else
        dialer_on_closed(&dialer, false);
}

static void dial_all(void)
{
    ck_assert_uint_eq(dials_at(0), FIRST);
    ck_assert_uint_eq(dials_at(249), NONE);
    ck_assert_uint_eq(dials_at(250), SECOND);
    ck_assert_uint_eq(dials_at(1249), NONE);
    ck_assert_uint_eq(dials_at(1250), TUNNEL);
}

START_TEST(dialer__takes_the_first_connection_and_aborts_later_ones)
{
    const int winner = _i;

    dial_all();
    report(IN_CONNECTED, winner);
    dialer_hand_over(&dialer);
    ck_assert_int_eq(uplink.addr.port, winner);
    for (int port = FIRST; port <= TUNNEL; port++) {
        if (port == winner)
            continue;
        report(IN_CONNECTED, port);
        ck_assert_uint_eq(actions.count, 1);
        ck_assert_int_eq(actions.items[0].kind, ACT_ABORT);
        ck_assert_int_eq(actions.items[0].conn.slot, port);
        report(IN_CLOSED, port);
    }
    ck_assert_int_eq(dialer_seeks_direct_path(&dialer), winner == TUNNEL);
}
END_TEST

START_TEST(dialer__keeps_trying_the_addresses_from_the_tunnel)
{
    dial_all();
    report(IN_CONNECTED, TUNNEL);
    dialer_hand_over(&dialer);
    report(IN_CLOSED, FIRST);
    report(IN_CLOSED, SECOND);
    ck_assert_uint_eq(dials_at(3000), FIRST);
    report(IN_CLOSED, FIRST);
    ck_assert_uint_eq(dialled(), SECOND);
    report(IN_CLOSED, SECOND);
    ck_assert_uint_eq(dialled(), NONE);
    ck_assert(!dialer_seeks_direct_path(&dialer));

    ck_assert_uint_eq(dials_at(5000), FIRST);
    ck_assert(dialer_seeks_direct_path(&dialer));
    report(IN_CONNECTED, FIRST);
    dialer_hand_over(&dialer);
    ck_assert(!dialer_seeks_direct_path(&dialer));
}
END_TEST

START_TEST(dialer__believes_a_refusal_once_the_tunnel_has_failed)
{
    dials_at(0);
    for (int port = FIRST; port <= TUNNEL; port++) {
        ck_assert_int_eq(dialer_doubts_refusal(&dialer), port != TUNNEL);
        report(IN_CLOSED, port);
    }
    ck_assert_uint_eq(dials_at(1000), FIRST);
    ck_assert(!dialer_doubts_refusal(&dialer));
}
END_TEST

START_TEST(dialer__overlaps_nothing_without_a_tunnel)
{
    config.tunnel.port = 0;
    ck_assert_uint_eq(dials_at(0), FIRST);
    ck_assert_uint_eq(dials_at(60000), NONE);
}
END_TEST

int main(void)
{
    Suite *suite = suite_create("dialer");
    TCase *tcase = tcase_create("dialer");

    tcase_add_checked_fixture(tcase, set_up, tear_down);
    tcase_add_loop_test(tcase, dialer__takes_the_first_connection_and_aborts_later_ones, FIRST,
                        TUNNEL + 1);
    tcase_add_test(tcase, dialer__keeps_trying_the_addresses_from_the_tunnel);
    tcase_add_test(tcase, dialer__believes_a_refusal_once_the_tunnel_has_failed);
    tcase_add_test(tcase, dialer__overlaps_nothing_without_a_tunnel);
    suite_add_tcase(suite, tcase);
    SRunner *runner = srunner_create(suite);
    srunner_run_all(runner, CK_NORMAL);
    const int failed = srunner_ntests_failed(runner);
    srunner_free(runner);
    return failed ? EXIT_FAILURE : EXIT_SUCCESS;
}
