/* SPDX-License-Identifier: MIT */
/*
 * Cases about peers that move to another address; named after the promise they keep.
 */
#include "rdt/core/endpoint/endpoint.h"
#include "suite.h"
#include "town.h"

/* The port changes while four megabytes are under way, of which no window lets all go before: the
 * new one has answered and is followed within three round trips, and new bytes come with the
 * next. */
static void move_in_mid_transfer(enum rdt_cc cc)
{
    enum { COUNT = 64 };
    struct town *town = town_make();
    struct party *server = &town->party[SERVER];
    struct rdt_addr seen;
    uint64_t before;

    for (unsigned i = CLIENT; i <= SERVER; i++) {
        town->party[i].config.cc = cc;
        town->party[i].config.fixed_window = 256 << 10;
        town_start(town, i);
    }
    town_connect(town, CLIENT, SERVER);
    town_run(town, TOWN_MS(100));
    for (int i = 0; i < COUNT; i++)
        town_say(town, CLIENT, 60000);
    town_run(town, 10 * TOWN_DELAY_NS);
    ck_assert_uint_lt(server->messages, COUNT);
    town->party[CLIENT].addr.port += 1000;
    town_run(town, 6 * TOWN_DELAY_NS);
    before = town_stats(town, SERVER).payload_received;
    ck_assert_msg(town_stats(town, SERVER).paths_changed == 1, "%s", rdt_cc_name(cc));
    ck_assert_int_eq(rdt_peer(server->ep, server->conn, &seen), 0);
    ck_assert(rdt_addr_equal(&seen, &town->party[CLIENT].addr));
    town_run(town, 2 * TOWN_DELAY_NS);
    ck_assert_msg(town_stats(town, SERVER).payload_received > before, "%s", rdt_cc_name(cc));
    town_run(town, TOWN_MS(3000));
    ck_assert_uint_eq(server->messages, COUNT);
    ck_assert_uint_eq(town->party[CLIENT].released, COUNT);
    ck_assert_uint_eq(server->closed + town->party[CLIENT].closed, 0);
    town_kill(town, SERVER); /* found by its new address, too */
    town_run(town, TOWN_MS(2800));
    ck_assert_uint_eq(town->party[CLIENT].closed, 1);
    town_free(town);
}

/* Another network has other round trips, and another rate: nothing of the old one counts. */
static void move_to_another_network(enum rdt_cc cc)
{
    struct town *town = town_make();
    struct conn *c;

    for (unsigned i = CLIENT; i <= SERVER; i++) {
        town->party[i].config.cc = cc;
        town_start(town, i);
    }
    town_connect(town, CLIENT, SERVER);
    town_run(town, TOWN_MS(100));
    c = &town->party[SERVER].ep->conns[0];
    c->rtt = (struct rtt){.smoothed_ns = 1, .var_ns = 1, .min_ns = 1};
    c->cc.model.min_rtt_ns = 1;
    c->cc.cwnd_bytes = 1 << 30;
    town->party[CLIENT].addr.ip[15] += 100;
    town_say(town, CLIENT, 1000);
    town_run(town, TOWN_MS(100));
    ck_assert_uint_eq(town_stats(town, SERVER).paths_changed, 1);
    town_say(town, SERVER, 1000);
    town_run(town, TOWN_MS(100));
    ck_assert_uint_ge(c->rtt.min_ns, 2 * TOWN_DELAY_NS);
    ck_assert_uint_ge(rtt_smoothed_ns(&c->rtt), 2 * TOWN_DELAY_NS);
    ck_assert_uint_ge(c->cc.model.min_rtt_ns, 2 * TOWN_DELAY_NS);
    ck_assert_uint_le(c->cc.cwnd_bytes, 1 << 20);
    town_free(town);
}

START_TEST(t51__another_network_is_measured_anew)
{
    for (int cc = 0; cc <= RDT_CC_MAX; cc++)
        if (rdt_cc_name((enum rdt_cc)cc))
            move_to_another_network((enum rdt_cc)cc);
}
END_TEST

START_TEST(t51__client_moves_in_mid_transfer)
{
    for (int cc = 0; cc <= RDT_CC_MAX; cc++) {
        if (rdt_cc_name((enum rdt_cc)cc))
            move_in_mid_transfer((enum rdt_cc)cc);
    }
}
END_TEST

/* Who only receives is found again with its next PING. */
START_TEST(t51__a_silent_client_moves)
{
    struct town *town = town_open_connected(RDT_COOKIES_AUTO);

    town->party[CLIENT].addr.port += 1000;
    town_run(town, TOWN_MS(100));
    town_say(town, SERVER, 50000);
    town_run(town, TOWN_MS(600));
    ck_assert_uint_eq(town->party[CLIENT].messages, 1);
    ck_assert_uint_eq(town->party[CLIENT].closed + town->party[SERVER].closed, 0);
    town_free(town);
}
END_TEST

static const struct rdt_addr elsewhere = {.ip = {[10] = 0xff, [11] = 0xff, 192, 0, 2, 1},
                                          .port = 99};

/* Packets of the client's come to the server first, under another address. */
static bool divert(struct town *town, const struct letter *letter)
{
    if (rdt_addr_equal(&letter->to, &town->party[SERVER].addr))
        town_throw(town, SERVER, &elsewhere, letter->bytes, letter->len);
    return true;
}

START_TEST(t51__an_address_that_does_not_answer_is_not_followed)
{
    struct town *town = town_open_connected(RDT_COOKIES_AUTO);
    struct party *server = &town->party[SERVER];
    struct rdt_addr seen;

    town->on_letter = divert;
    for (int i = 0; i < 8; i++)
        town_say(town, CLIENT, 60000);
    town_run(town, TOWN_MS(2000));
    town_say(town, SERVER, 60000);
    town_run(town, TOWN_MS(1000));
    ck_assert_uint_eq(server->messages, 8);
    ck_assert_uint_eq(town->party[CLIENT].messages, 1);
    ck_assert_int_eq(rdt_peer(server->ep, server->conn, &seen), 0);
    ck_assert(rdt_addr_equal(&seen, &town->party[CLIENT].addr));
    ck_assert_uint_eq(town_stats(town, SERVER).paths_changed, 0);
    ck_assert_uint_gt(town->letters_to_strangers, 0);
    ck_assert_uint_eq(town->longest_to_strangers, PATH_BYTES);
    town_free(town);
}
END_TEST

int main(int argc, char **argv)
{
    const TTest *const tests[] = {
        t51__another_network_is_measured_anew,
        t51__client_moves_in_mid_transfer,
        t51__a_silent_client_moves,
        t51__an_address_that_does_not_answer_is_not_followed,
    };

    return SUITE_MAIN(argc, argv, "case_move", tests);
}
