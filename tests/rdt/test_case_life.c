/* SPDX-License-Identifier: MIT */
/*
 * Cases about how connections begin and end when not all goes well: restarts, replays; named
 * after the promise they keep.
 */
#include "rdt/core/endpoint/endpoint.h"
#include "suite.h"
#include "town.h"

/* ---------- restarts ---------- */

/* Killed and started again at once, under the same address: the server has one connection with it
 * again within a moment, and hears of the end of the old one once. */
static void restart_client(enum rdt_cookies cookies, bool with_key)
{
    struct town *town = town_open_connected(cookies);
    struct party *server = &town->party[SERVER];

    town_kill(town, CLIENT);
    if (!with_key)
        memset(town->party[CLIENT].config.reset_key, 0, 32);
    town_start(town, CLIENT);
    town_connect(town, CLIENT, SERVER);
    town_run(town, TOWN_MS(100));
    ck_assert_uint_eq(town->party[CLIENT].connected, 2);
    ck_assert_uint_eq(server->connected, 2);
    ck_assert_uint_eq(server->closed, 1);
    ck_assert_int_eq(server->reason, RDT_CLOSED_RESET);
    ck_assert_uint_ne(server->closed_conn.slot, server->conn.slot);
    town_say(town, CLIENT, 100);
    town_run(town, TOWN_MS(5000));
    ck_assert_uint_eq(server->messages, 1);
    ck_assert_uint_eq(server->closed, 1);
    ck_assert_uint_eq(town_stats(town, SERVER).connections, 1);
    town_free(town);
}

START_TEST(t43__killed_and_back_under_the_same_address)
{
    restart_client(RDT_COOKIES_AUTO, true);
    restart_client(RDT_COOKIES_AUTO, false);
    restart_client(RDT_COOKIES_ALWAYS, true);
    restart_client(RDT_COOKIES_ALWAYS, false);
}
END_TEST

/* ... even if the old one holds the last slot; somebody else is refused. */
START_TEST(t43__killed_and_back_to_a_full_server)
{
    struct town *town = town_make();
    struct party *server = &town->party[SERVER];

    server->config.connections_max = 1;
    for (unsigned i = 0; i < TOWN_PARTIES; i++)
        town_start(town, i);
    town_connect(town, CLIENT, SERVER);
    town_run(town, TOWN_MS(100));
    town_connect(town, STRANGER, SERVER);
    town_run(town, TOWN_MS(100));
    ck_assert_int_eq(town->party[STRANGER].reason, RDT_CLOSED_REFUSED);
    ck_assert_uint_eq(server->closed, 0);
    town_kill(town, CLIENT);
    town_start(town, CLIENT);
    town_connect(town, CLIENT, SERVER);
    town_run(town, TOWN_MS(100));
    ck_assert_uint_eq(server->closed, 1);
    ck_assert_int_eq(server->reason, RDT_CLOSED_RESET);
    ck_assert_uint_eq(server->connected, 2);
    ck_assert_uint_eq(town->party[CLIENT].connected, 2);
    town_free(town);
}
END_TEST

START_TEST(t43__killed_and_back_under_another_port)
{
    struct town *town = town_open_connected(RDT_COOKIES_ALWAYS);
    struct party *server = &town->party[SERVER];
    const uint64_t killed_ns = town->now_ns;

    town_kill(town, CLIENT);
    town->party[CLIENT].addr.port++;
    town_start(town, CLIENT);
    town_connect(town, CLIENT, SERVER);
    town_run(town, TOWN_MS(100));
    ck_assert_uint_eq(server->connected, 2);
    ck_assert_uint_eq(server->closed, 0);
    town_run(town, TOWN_MS(10000));
    ck_assert_uint_eq(server->closed, 1);
    ck_assert_int_eq(server->reason, RDT_CLOSED_DEAD);
    ck_assert_uint_le(server->closed_ns, killed_ns + TOWN_MS(2750));
    ck_assert_uint_eq(town_stats(town, SERVER).connections, 1);
    town_free(town);
}
END_TEST

/* A second connection of one and the same endpoint replaces nothing. */
START_TEST(t43__two_connections_of_one_endpoint_live_side_by_side)
{
    struct town *town = town_open_connected(RDT_COOKIES_AUTO);

    town_connect(town, CLIENT, SERVER);
    town_run(town, TOWN_MS(5000));
    ck_assert_uint_eq(town->party[SERVER].connected, 2);
    ck_assert_uint_eq(town->party[SERVER].closed, 0);
    ck_assert_uint_eq(town_stats(town, SERVER).connections, 2);
    town_free(town);
}
END_TEST

/* Who says that it is somebody new at a known address, and cannot receive there, ends nothing. */
static void forge_an_init(uint32_t connections_max)
{
    struct town *town = town_make();
    uint8_t bytes[TOWN_BYTES];
    const size_t len = town_write_init(bytes, 4711, HANDSHAKE_VERSION);

    town->party[SERVER].config.connections_max = connections_max;
    town_start(town, CLIENT);
    town_start(town, SERVER);
    town_connect(town, CLIENT, SERVER);
    town_run(town, TOWN_MS(100));
    town_throw(town, SERVER, &town->party[CLIENT].addr, bytes, len);
    town_run(town, TOWN_MS(15000));
    ck_assert_uint_eq(town->party[SERVER].connected, 1);
    ck_assert_uint_eq(town->party[SERVER].closed, 0);
    ck_assert_uint_eq(town_stats(town, SERVER).connections, 1);
    town_free(town);
}

START_TEST(t43__a_forged_init_replaces_nobody)
{
    forge_an_init(8);
    forge_an_init(1);
}
END_TEST

/* The listening side starts anew: whoever says something to it knows a round trip later. */
static void restart_server(size_t len)
{
    struct town *town = town_open_connected(RDT_COOKIES_AUTO);
    struct party *client = &town->party[CLIENT];
    uint64_t said_ns;

    town_kill(town, SERVER);
    town_start(town, SERVER);
    said_ns = town->now_ns;
    town_say(town, CLIENT, len);
    town_run(town, TOWN_MS(1000));
    ck_assert_uint_eq(client->closed, 1);
    ck_assert_int_eq(client->reason, RDT_CLOSED_RESET);
    /* A few bytes in a packet that is too small to be answered: the probe after it is not. */
    ck_assert_uint_le(client->closed_ns,
                      said_ns + 2 * TOWN_DELAY_NS + (len < 17 ? TOWN_MS(40) : 1000));
    ck_assert_uint_ge(town_stats(town, SERVER).resets_sent, 1);
    ck_assert_uint_eq(town_stats(town, CLIENT).resets_received, 1);
    town_connect(town, CLIENT, SERVER);
    town_run(town, TOWN_MS(100));
    ck_assert_uint_eq(client->connected, 2);
    town_free(town);
}

START_TEST(t44__restarted_server_is_noticed_at_once)
{
    restart_server(1);
    restart_server(17);
    restart_server(50000);
}
END_TEST

/* Who says nothing notices with its next PING. */
START_TEST(t44__idle_peers_notice_with_the_next_ping)
{
    struct town *town = town_open_connected(RDT_COOKIES_AUTO);

    town_kill(town, SERVER);
    town_start(town, SERVER);
    town_run(town, TOWN_MS(550));
    ck_assert_uint_eq(town->party[CLIENT].closed, 1);
    ck_assert_int_eq(town->party[CLIENT].reason, RDT_CLOSED_RESET);
    town_free(town);
}
END_TEST

/* What was sent was long enough to be answered, what is repeated of it is not. */
START_TEST(t44__short_repeats_are_followed_by_a_ping)
{
    struct town *town = town_open_connected(RDT_COOKIES_AUTO);
    struct party *client = &town->party[CLIENT];

    town_kill(town, SERVER);
    town_say(town, CLIENT, 100);
    town_run(town, TOWN_MS(1));
    ck_assert_int_eq(rdt_cancel(client->ep, client->conn, NULL, town->now_ns), 0);
    town_run(town, TOWN_MS(9));
    town_start(town, SERVER);
    town_run(town, TOWN_MS(200));
    ck_assert_uint_eq(client->closed, 1);
    ck_assert_int_eq(client->reason, RDT_CLOSED_RESET);
    town_free(town);
}
END_TEST

/* Without the key of old nobody believes it; then it is silence that ends the connection. */
START_TEST(t44__another_key_is_not_believed)
{
    struct town *town = town_open_connected(RDT_COOKIES_AUTO);

    town_kill(town, SERVER);
    town->party[SERVER].config.reset_key[31] ^= 1;
    town_start(town, SERVER);
    town_say(town, CLIENT, 50000);
    town_run(town, TOWN_MS(2000));
    ck_assert_uint_ge(town_stats(town, SERVER).resets_sent, 1);
    ck_assert_uint_eq(town->party[CLIENT].closed, 0);
    town_run(town, TOWN_MS(1000));
    ck_assert_int_eq(town->party[CLIENT].reason, RDT_CLOSED_DEAD);
    town_free(town);
}
END_TEST

static void throw_reset(struct town *town, uint32_t cid, const struct rdt_addr *from,
                        const uint8_t *token)
{
    const struct frame frame = {.type = FRAME_RESET, .cid = cid};
    uint8_t bytes[RESET_BYTES];
    struct frame_key key;

    frame_encode(&frame, bytes);
    memcpy(bytes + FRAME_PREFIX, token, HANDSHAKE_TOKEN);
    frame_key_init_public(&key);
    frame_seal(&key, bytes, sizeof bytes);
    town_throw(town, CLIENT, from, bytes, sizeof bytes);
}

START_TEST(t44__forged_resets_end_nothing)
{
    struct town *town = town_open_connected(RDT_COOKIES_AUTO);
    const struct conn *c = &town->party[CLIENT].ep->conns[0];
    const struct rdt_addr *server = &town->party[SERVER].addr;
    const struct rdt_addr elsewhere = rdt_addr_v4(10, 0, 0, 2, 7001);
    const uint64_t stray = town_stats(town, CLIENT).stray;
    uint8_t token[HANDSHAKE_TOKEN];

    memcpy(token, c->peer_identity.token, sizeof token);
    for (unsigned bit = 0; bit < 8 * sizeof token; bit++) {
        token[bit / 8] ^= (uint8_t)(1u << bit % 8);
        throw_reset(town, c->peer_cid, server, token);
        token[bit / 8] ^= (uint8_t)(1u << bit % 8);
    }
    throw_reset(town, c->peer_cid ^ 1, server, token);
    throw_reset(town, c->peer_cid, &elsewhere, token);
    ck_assert_int_eq(c->state, CONN_OPEN);
    ck_assert_uint_eq(town_stats(town, CLIENT).stray, stray + 8 * sizeof token + 2);
    ck_assert_uint_eq(town_stats(town, CLIENT).resets_received, 0);
    throw_reset(town, c->peer_cid, server, token);
    ck_assert_int_eq(c->state, CONN_DEAD);
    town_free(town);
}
END_TEST

/* RESET answers what is longer than itself, and never a RESET; a storm of strays gets few. */
START_TEST(t44__resets_are_few_and_small)
{
    struct town *town = town_open(RDT_COOKIES_AUTO);
    const struct rdt_addr from = rdt_addr_v4(192, 0, 0, 1, 1);
    struct frame frame = {.type = FRAME_DATA};
    uint8_t bytes[1400] = {0};

    for (uint32_t i = 1; i <= 1000; i++) {
        frame.cid = i;
        frame_encode(&frame, bytes);
        town_throw(town, SERVER, &from, bytes, RESET_TRIGGER_MIN - 1);
        town_run(town, 1);
    }
    ck_assert_uint_eq(town->letters_to_strangers, 0);
    throw_reset(town, 1, &town->party[STRANGER].addr, bytes);
    ck_assert_uint_eq(town_stats(town, CLIENT).resets_sent, 0);
    for (uint32_t i = 1; i <= 1000; i++) {
        frame.cid = i;
        frame_encode(&frame, bytes);
        town_throw(town, SERVER, &from, bytes, RESET_TRIGGER_MIN);
        town_run(town, 1);
    }
    ck_assert_uint_ge(town->letters_to_strangers, REPLIES_LEAST);
    ck_assert_uint_le(town->letters_to_strangers, REPLIES_LEAST + 1);
    ck_assert_uint_eq(town->longest_to_strangers, RESET_BYTES);
    town_free(town);
}
END_TEST

/* ---------- the end ---------- */

static bool lose_acks_to_the_client(struct town *town, const struct letter *letter)
{
    return letter->bytes[8] != FRAME_ACK || rdt_addr_equal(&letter->to, &town->party[SERVER].addr);
}

/* A close that flushes while every acknowledgement is lost: the server hears it all, the client
 * ends within its time, and connects again at once. */
START_TEST(t42__last_acknowledgement_lost)
{
    struct town *town = town_open_connected(RDT_COOKIES_AUTO);
    struct party *client = &town->party[CLIENT];

    town->on_letter = lose_acks_to_the_client;
    town_say(town, CLIENT, 10000);
    ck_assert_int_eq(rdt_close(client->ep, client->conn, TOWN_MS(500), town->now_ns), 0);
    town_run(town, TOWN_MS(600));
    ck_assert_uint_eq(town->party[SERVER].messages, 1);
    ck_assert_uint_eq(client->closed, 1);
    ck_assert_uint_eq(town->party[SERVER].closed, 1);
    ck_assert_int_eq(town->party[SERVER].reason, RDT_CLOSED_PEER);
    town->on_letter = NULL;
    town_connect(town, CLIENT, SERVER);
    town_run(town, TOWN_MS(50));
    ck_assert_uint_eq(client->connected, 2);
    town_free(town);
}
END_TEST

/* RDT_EV_CLOSED says that the farewell has been handed out: whoever frees the endpoint then has
 * said goodbye. */
START_TEST(t42__closed_means_that_the_goodbye_is_out)
{
    struct town *town = town_open_connected(RDT_COOKIES_AUTO);
    struct party *client = &town->party[CLIENT];
    struct rdt_event event;

    ck_assert_int_eq(rdt_close(client->ep, client->conn, 0, town->now_ns), 0);
    ck_assert(!rdt_next_event(client->ep, &event));
    while (client->closed == 0)
        town_run(town, 1);
    town_kill(town, CLIENT);
    town_run(town, TOWN_DELAY_NS + 1);
    ck_assert_uint_eq(town->party[SERVER].closed, 1);
    ck_assert_int_eq(town->party[SERVER].reason, RDT_CLOSED_PEER);
    town_free(town);
}
END_TEST

/* A peer that missed the goodbye hears of the end with its next PING. */
START_TEST(t42__goodbye_lost)
{
    struct town *town = town_open_connected(RDT_COOKIES_AUTO);
    struct party *server = &town->party[SERVER];

    town->lost_type = FRAME_CLOSE + 1;
    rdt_close(town->party[CLIENT].ep, town->party[CLIENT].conn, 0, town->now_ns);
    town_run(town, TOWN_MS(1000));
    ck_assert_uint_eq(server->closed, 1);
    ck_assert_int_eq(server->reason, RDT_CLOSED_RESET);
    town_free(town);
}
END_TEST

/* ---------- replays and clocks ---------- */

static void replay_to(struct town *town, unsigned messages)
{
    const unsigned connected = town->party[SERVER].connected;

    town->is_recording = false;
    for (unsigned i = 0; i < town->record_count; i++) {
        const struct letter *letter = &town->record[i];

        town_throw(town, SERVER, &letter->from, letter->bytes, letter->len);
        town_run(town, 1000);
    }
    ck_assert_uint_eq(town->party[SERVER].messages, messages);
    ck_assert_uint_eq(town->party[SERVER].connected, connected);
    town_run(town, TOWN_MS(20000));
    ck_assert_uint_eq(town_stats(town, SERVER).half_open, 0);
    ck_assert_uint_eq(town_stats(town, SERVER).connections, 0);
}

/* All that a client ever said, said again: while it lives, after it has gone, and to a server that
 * was started anew.  Nothing is delivered twice, nothing stays. */
static void replay(enum rdt_cookies cookies)
{
    struct town *town = town_open(cookies);

    town->is_recording = true;
    town_connect(town, CLIENT, SERVER);
    town_say(town, CLIENT, 100);
    town_say(town, CLIENT, 60000);
    town_run(town, TOWN_MS(200));
    ck_assert_uint_eq(town->party[SERVER].messages, 2);
    ck_assert_uint_gt(town->record_count, 40);
    rdt_close(town->party[CLIENT].ep, town->party[CLIENT].conn, 0, town->now_ns);
    town_run(town, TOWN_MS(100));
    town_kill(town, CLIENT);
    replay_to(town, 2);
    town_kill(town, SERVER);
    town_start(town, SERVER);
    replay_to(town, 2);
    town_free(town);
}

START_TEST(t60__a_session_said_again)
{
    replay(RDT_COOKIES_AUTO);
    replay(RDT_COOKIES_ALWAYS);
}
END_TEST

START_TEST(t60__said_again_while_it_lasts)
{
    struct town *town = town_open(RDT_COOKIES_AUTO);

    town->is_recording = true;
    town_connect(town, CLIENT, SERVER);
    town_say(town, CLIENT, 60000);
    town_run(town, TOWN_MS(200));
    town->is_recording = false;
    for (unsigned i = 0; i < town->record_count; i++)
        town_throw(town, SERVER, &town->record[i].from, town->record[i].bytes, town->record[i].len);
    town_say(town, CLIENT, 10);
    town_run(town, TOWN_MS(200));
    ck_assert_uint_eq(town->party[SERVER].messages, 2);
    ck_assert_uint_eq(town->party[SERVER].connected, 1);
    ck_assert_uint_eq(town->party[SERVER].closed, 0);
    ck_assert_uint_eq(town->party[SERVER].ep->touched, 1);
    town_free(town);
}
END_TEST

/* Clocks that differ by an hour, either way: cookies, time-outs and all else are as ever. */
START_TEST(t49__clocks_an_hour_apart)
{
    for (unsigned ahead = CLIENT; ahead <= SERVER; ahead++) {
        struct town *town = town_make();

        town->party[SERVER].config.cookies = RDT_COOKIES_ALWAYS;
        town->party[ahead].clock_ns = 3600 * TOWN_MS(1000);
        town_start(town, CLIENT);
        town_start(town, SERVER);
        town_connect(town, CLIENT, SERVER);
        town_say(town, CLIENT, 60000);
        town_run(town, TOWN_MS(100));
        ck_assert_uint_eq(town->party[SERVER].messages, 1);
        ck_assert_uint_eq(town->party[CLIENT].released, 1);
        town_run(town, TOWN_MS(10000));
        ck_assert_uint_eq(town->party[CLIENT].closed + town->party[SERVER].closed, 0);
        town_kill(town, CLIENT);
        town_run(town, TOWN_MS(2750));
        ck_assert_uint_eq(town->party[SERVER].closed, 1);
        ck_assert_int_eq(town->party[SERVER].reason, RDT_CLOSED_DEAD);
        town_free(town);
    }
}
END_TEST

int main(int argc, char **argv)
{
    const TTest *const tests[] = {
        t43__killed_and_back_under_the_same_address,
        t43__killed_and_back_to_a_full_server,
        t43__killed_and_back_under_another_port,
        t43__two_connections_of_one_endpoint_live_side_by_side,
        t43__a_forged_init_replaces_nobody,
        t44__restarted_server_is_noticed_at_once,
        t44__idle_peers_notice_with_the_next_ping,
        t44__short_repeats_are_followed_by_a_ping,
        t44__another_key_is_not_believed,
        t44__forged_resets_end_nothing,
        t44__resets_are_few_and_small,
        t42__last_acknowledgement_lost,
        t42__closed_means_that_the_goodbye_is_out,
        t42__goodbye_lost,
        t60__a_session_said_again,
        t60__said_again_while_it_lasts,
        t49__clocks_an_hour_apart,
    };

    return SUITE_MAIN(argc, argv, "case_life", tests);
}
