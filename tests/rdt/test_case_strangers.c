/* SPDX-License-Identifier: MIT */
/*
 * Cases about what an endpoint owes to those that it does not know yet: cookies and versions; named
 * after the promise they keep.
 */
#include "rdt/core/endpoint/endpoint.h"
#include "suite.h"
#include "town.h"

/* ---------- cookies ---------- */

START_TEST(t31__cookie_costs_a_round_trip)
{
    struct town *town = town_open(RDT_COOKIES_ALWAYS);

    town_connect(town, CLIENT, SERVER);
    town_say(town, CLIENT, 1000);
    town_run(town, TOWN_DELAY_NS);
    ck_assert_uint_eq(town->party[SERVER].ep->touched, 0); /* an INIT has cost it nothing */
    ck_assert_uint_eq(town_stats(town, SERVER).cookies_sent, 1);
    town_run(town, 3 * TOWN_DELAY_NS);
    ck_assert_uint_eq(town->party[CLIENT].connected, 1);
    town_run(town, TOWN_MS(10));
    ck_assert_uint_eq(town->party[SERVER].connected, 1);
    ck_assert_uint_eq(town->party[SERVER].messages, 1);
    ck_assert_uint_eq(town_stats(town, SERVER).half_open, 0);
    town_free(town);
}
END_TEST

/* COOKIE or the INIT with it lost, or an INIT that comes twice: it connects all the same. */
static unsigned lose_the_nth;

static bool lose_one(struct town *town, const struct letter *letter)
{
    (void)town;
    (void)letter;
    return lose_the_nth == 0 || --lose_the_nth != 0;
}

START_TEST(t31__any_packet_of_a_handshake_with_a_cookie_may_be_lost)
{
    for (unsigned nth = 1; nth <= 5; nth++) {
        struct town *town = town_open(RDT_COOKIES_ALWAYS);

        lose_the_nth = nth;
        town->on_letter = lose_one;
        town_connect(town, CLIENT, SERVER);
        town_run(town, TOWN_MS(150));
        ck_assert_uint_eq(town->party[CLIENT].connected, 1);
        ck_assert_uint_eq(town->party[SERVER].connected, 1);
        town_free(town);
    }
}
END_TEST

static unsigned inits_early, inits_late;

static bool count_inits(struct town *town, const struct letter *letter)
{
    if (letter->bytes[8] == FRAME_INIT) {
        inits_early += town->now_ns < TOWN_MS(1000);
        inits_late += town->now_ns >= TOWN_MS(9000);
    }
    return letter->bytes[8] != FRAME_ACCEPT;
}

/* A server that gives cookies and nothing else is asked no more often than a silent one. */
START_TEST(t31__cookies_and_no_answer)
{
    struct town *town = town_open(RDT_COOKIES_ALWAYS);

    town->on_letter = count_inits;
    town_connect(town, CLIENT, SERVER);
    town_run(town, TOWN_MS(12000));
    ck_assert_uint_eq(town->party[CLIENT].closed, 1);
    ck_assert_int_eq(town->party[CLIENT].reason, RDT_CLOSED_TIMEOUT);
    ck_assert_uint_gt(inits_early, inits_late);
    ck_assert_uint_le(inits_late, 3);
    town_free(town);
}
END_TEST

static void flood(struct town *town, unsigned count, uint64_t every_ns)
{
    uint8_t bytes[TOWN_BYTES];

    for (unsigned i = 0; i < count; i++) {
        const struct rdt_addr from =
            rdt_addr_v4(192, 0, (uint8_t)(i >> 8), (uint8_t)i, (uint16_t)(1 + i));
        const size_t len = town_write_init(bytes, 1000 + i, HANDSHAKE_VERSION);

        town_throw(town, SERVER, &from, bytes, len);
        town_run(town, every_ns);
    }
}

START_TEST(t31__a_flood_of_forged_addresses_takes_nothing)
{
    struct town *town = town_open(RDT_COOKIES_ALWAYS);

    flood(town, 10000, 1000);
    ck_assert_uint_eq(town->party[SERVER].ep->touched, 0);
    ck_assert_uint_gt(town->letters_to_strangers, 5000);
    ck_assert_uint_le(town->longest_to_strangers, HANDSHAKE_PAD_SMALL / 9);
    town_connect(town, CLIENT, SERVER);
    flood(town, 2000, 100000);
    ck_assert_uint_eq(town->party[CLIENT].connected, 1);
    ck_assert_uint_eq(town->party[SERVER].connected, 1);
    ck_assert_uint_eq(town->party[SERVER].ep->touched, 1);
    town_free(town);
}
END_TEST

/* By default a flood gets a quarter of the connections, and nobody else pays but with a round trip;
 * what goes to addresses that proved nothing is at most three times what came from there. */
START_TEST(t31__under_a_flood_cookies_begin_by_themselves)
{
    struct town *town = town_open(RDT_COOKIES_AUTO);
    const unsigned bound = town->party[SERVER].config.connections_max / 4;

    flood(town, 1000, 1000);
    ck_assert_uint_eq(town_stats(town, SERVER).half_open, bound);
    ck_assert_uint_ge(town_stats(town, SERVER).cookies_sent, 1000 - bound);
    town_connect(town, CLIENT, SERVER);
    flood(town, 1000, 100000);
    ck_assert_uint_eq(town->party[CLIENT].connected, 1);
    town_run(town, TOWN_MS(20000));
    ck_assert_uint_eq(town_stats(town, SERVER).half_open, 0);
    ck_assert_uint_le(town->bytes_to_strangers, 3 * 2000 * HANDSHAKE_PAD_SMALL);
    town_connect(town, CLIENT, SERVER);
    town_run(town, 2 * TOWN_DELAY_NS);
    ck_assert_uint_eq(town->party[CLIENT].connected, 2); /* as fast as before */
    town_free(town);
}
END_TEST

/* ---------- versions ---------- */

/* A server of another version: what it answers is what ours answers to one of that version. */
static void answer_with_version(struct town *town, uint32_t version)
{
    const struct conn *c = &town->party[CLIENT].ep->conns[town->party[CLIENT].conn.slot];
    const struct frame frame = {.type = FRAME_VERSION, .cid = c->cid};
    struct handshake_versions versions = {.count = 2, .versions = {version, version - 1}};
    uint8_t bytes[TOWN_BYTES];
    struct writer w = writer_make(bytes + FRAME_PREFIX, sizeof bytes - FRAME_PREFIX);
    struct frame_key key;

    memcpy(versions.client_nonce, c->client_nonce, FRAME_NONCE);
    handshake_encode_versions(&w, &versions);
    frame_encode(&frame, bytes);
    frame_key_init_public(&key);
    frame_seal(&key, bytes, FRAME_PREFIX + w.written);
    town_throw(town, CLIENT, &town->party[SERVER].addr, bytes, FRAME_PREFIX + w.written);
}

START_TEST(life__another_version_is_a_clear_end)
{
    struct town *town = town_open(RDT_COOKIES_AUTO);

    town_connect(town, CLIENT, SERVER);
    answer_with_version(town, 9);
    town_run(town, TOWN_MS(1));
    ck_assert_uint_eq(town->party[CLIENT].closed, 1);
    ck_assert_int_eq(town->party[CLIENT].reason, RDT_CLOSED_VERSION);
    ck_assert_uint_eq(town->party[CLIENT].version, 9);
    town_free(town);
}
END_TEST

START_TEST(life__version_that_lists_ours_or_comes_late_is_ignored)
{
    struct town *town = town_open(RDT_COOKIES_AUTO);

    town_connect(town, CLIENT, SERVER);
    answer_with_version(town, HANDSHAKE_VERSION + 1); /* and ours */
    town_run(town, TOWN_MS(100));
    ck_assert_uint_eq(town->party[CLIENT].connected, 1);
    answer_with_version(town, 9);
    town_run(town, TOWN_MS(100));
    ck_assert_uint_eq(town->party[CLIENT].closed, 0);
    town_say(town, CLIENT, 10);
    town_run(town, TOWN_MS(100));
    ck_assert_uint_eq(town->party[SERVER].messages, 1);
    town_free(town);
}
END_TEST

/* An INIT of the future is answered, in few words and not too often; nothing is kept. */
START_TEST(life__init_of_another_version_is_answered)
{
    struct town *town = town_open(RDT_COOKIES_AUTO);
    const struct rdt_addr from = rdt_addr_v4(192, 0, 0, 1, 1);
    uint8_t bytes[TOWN_BYTES];

    for (uint32_t i = 0; i < 1000; i++) {
        const size_t len = town_write_init(bytes, i, HANDSHAKE_VERSION + 1 + i);

        town_throw(town, SERVER, &from, bytes, len);
        town_run(town, 1000);
    }
    ck_assert_uint_ge(town->letters_to_strangers, REPLIES_LEAST);
    ck_assert_uint_le(town->letters_to_strangers, REPLIES_LEAST + 11);
    ck_assert_uint_eq(town_stats(town, SERVER).versions_sent, town->letters_to_strangers);
    ck_assert_uint_le(town->longest_to_strangers, 48);
    ck_assert_uint_eq(town->party[SERVER].ep->touched, 0);
    town_free(town);
}
END_TEST

int main(int argc, char **argv)
{
    const TTest *const tests[] = {
        t31__cookie_costs_a_round_trip,
        t31__any_packet_of_a_handshake_with_a_cookie_may_be_lost,
        t31__cookies_and_no_answer,
        t31__a_flood_of_forged_addresses_takes_nothing,
        t31__under_a_flood_cookies_begin_by_themselves,
        life__another_version_is_a_clear_end,
        life__version_that_lists_ours_or_comes_late_is_ignored,
        life__init_of_another_version_is_answered,
    };

    return SUITE_MAIN(argc, argv, "case_strangers", tests);
}
