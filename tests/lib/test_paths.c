/* SPDX-License-Identifier: MIT */
/* How ranks find and choose their paths, in virtual time. */
#include "network.h"

#include <check.h>
#include <stdlib.h>

enum { MS = 1000000, SLOW_MS = 15, MESSAGES = 60, COUNT = 20000 };

static struct network_rank *const ranks = network.ranks;

static const struct peer *peer_of(uint32_t from, uint32_t to)
{
    return links_peer(&ranks[from].member.links, to);
}

static void expect_path(uint32_t a, uint32_t b, uint32_t path)
{
    const struct rdt_addr at_a = network_address(a, path), at_b = network_address(b, path);

    ck_assert(peer_of(a, b)->link && rdt_addr_equal(&peer_of(a, b)->link->addr, &at_b));
    ck_assert(peer_of(b, a)->link && rdt_addr_equal(&peer_of(b, a)->link->addr, &at_a));
}

static uint64_t connections_of(uint32_t rank)
{
    struct rdt_stats stats = {.size = sizeof stats};

    rdt_endpoint_stats(ranks[rank].ep, &stats);
    return stats.connections;
}

static void add_second_interfaces(void)
{
    for (uint32_t r = 0; r < network.size; r++) {
        const struct rdt_addr second = network_address(r, 1);

        addresses_add(&ranks[r].member.links.peers.own, &second);
    }
}

static void barrier(void)
{
    struct gradwire_request *requests[NETWORK_RANKS_MAX];
    const uint32_t size = network.size;

    for (uint32_t r = 0; r < size; r++)
        requests[r] = network_start(r, CALL_BARRIER, GRADWIRE_ARGS(.count = 0));
    for (uint32_t r = 0; r < size; r++)
        network_expect(requests[r], 0, "");
}

static const struct {
    struct network_path slow;
    uint32_t fast;
} differences[] = {{{.delay_ns = (uint64_t)SLOW_MS * MS}, 0},
                   {{.delay_ns = (uint64_t)SLOW_MS * MS}, 1},
                   {{.byte_ns = 800}, 1}};

START_TEST(ranks__keep_only_the_fastest_path)
{
    const uint32_t fast = differences[_i].fast;

    network_open(3, _i % 2);
    add_second_interfaces();
    network.paths[!fast] = differences[_i].slow;
    network_connect();
    barrier();
    network_run_ms(2000);
    for (uint32_t r = 0; r < 3; r++) {
        expect_path(r, (r + 1) % 3, fast);
        ck_assert_uint_eq(connections_of(r), 2);
    }
}
END_TEST

/* The fast path opens in the middle of two streams.  In odd runs rank 0 relays them, and it is the
 * connections to that rank which change. */
START_TEST(a_change_of_path__neither_loses_nor_reorders_messages)
{
    static int32_t sent[MESSAGES][COUNT], received[COUNT];
    struct gradwire_request *sends[2][MESSAGES];
    const bool is_relayed = _i % 2;

    network_open(3, false);
    add_second_interfaces();
    network.random += (uint64_t)_i;
    network.paths[0].delay_ns = (uint64_t)4 * SLOW_MS * MS;
    network.paths[1].is_down = true;
    network_cut(1, 2, is_relayed);
    network_connect();
    network.loss_percent = 3;
    for (int32_t i = 0; i < MESSAGES; i++) {
        sent[i][0] = sent[i][COUNT - 1] = i;
        for (uint32_t r = 1; r <= 2; r++) {
            sends[r - 1][i] =
                network_start(r, CALL_SEND,
                              GRADWIRE_ARGS(.in = sent[i], .count = COUNT, .dtype = GRADWIRE_I32,
                                            .peer = 3 - (int)r));
        }
        network_run_ms(50);
        network.paths[1].is_down = false;
    }
    for (int32_t i = 0; i < 2 * MESSAGES; i++) {
        network_expect(network_start(1 + (uint32_t)i % 2, CALL_RECEIVE,
                                     GRADWIRE_ARGS(.out = received, .count = COUNT,
                                                   .dtype = GRADWIRE_I32, .peer = 2 - i % 2)),
                       0, "");
        ck_assert(received[0] == i / 2 && received[COUNT - 1] == i / 2);
        network_expect(sends[!(i % 2)][i / 2], 0, "");
    }
    expect_path(is_relayed ? 0 : 1, 2, 1);
}
END_TEST

static bool has_sent_retire(uint32_t rank)
{
    const struct peers *peers = &ranks[rank].member.links.peers;

    for (uint32_t i = 0; i < peers->links_end; i++)
        if (peers->links[i].has_sent_retire)
            return true;
    return false;
}

/* Rank 1 misses the close of the slower connection, and later gets a reset for it. */
START_TEST(a_reset_of_a_retired_connection__is_not_an_exit)
{
    network_dead_ns = RDT_FOREVER;
    network_open(2, false);
    add_second_interfaces();
    network.paths[0].delay_ns = (uint64_t)SLOW_MS * MS;
    network_connect();
    for (int ms = 0; ms < 2000 && !has_sent_retire(1); ms++)
        network_run_ms(1);
    network_run_ms(SLOW_MS / 2);
    network.paths[0].is_down = true;
    network_run_ms(40000);
    ck_assert(has_sent_retire(1) && !has_sent_retire(0));
    network.paths[0].is_down = false;
    network_run_ms(2000);
    ck_assert(!has_sent_retire(1));
    barrier();
}
END_TEST

/* The old path dies after it has carried messages, and before its connection has closed. */
START_TEST(a_retired_path_that_dies__holds_nothing_back)
{
    network_open(2, false);
    add_second_interfaces();
    network.paths[0].delay_ns = (uint64_t)SLOW_MS * MS;
    network.paths[1].is_down = true;
    network_connect();
    barrier();
    network.paths[1].is_down = false;
    for (int ms = 0; ms < 5000 && !has_sent_retire(1); ms++)
        network_run_ms(1);
    network.paths[0].is_down = true;
    barrier();
    ck_assert(has_sent_retire(1));
    expect_path(0, 1, 1);
}
END_TEST

/* As behind one NAT without hairpinning. */
START_TEST(ranks__connect_over_their_own_network)
{
    network_open(3, true);
    add_second_interfaces();
    ranks[1].is_behind_nat = ranks[2].is_behind_nat = true;
    network_connect();
    expect_path(1, 2, 1);
}
END_TEST

/* The address that all have for rank 1 leads to rank 0, to rank 2, or to a different group.
 */
START_TEST(an_address_that_leads_elsewhere__is_harmless)
{
    const struct rdt_addr wrong = network_address((uint32_t[]){0, 2, 3}[_i], 0);
    struct gradwire_request *requests[3];

    network_open(4, false);
    for (uint32_t r = 0; r < 3; r++) {
        network_reopen(r, 3);
        ranks[r].member.bootstrap.addresses[1] = wrong;
    }
    ranks[1].member.links.peers.own.list[0] = wrong;
    ranks[1].is_firewalled = true;
    for (uint32_t r = 0; r < 3; r++)
        requests[r] = network_start(r, CALL_CONNECT, NULL);
    for (uint32_t r = 0; r < 3; r++)
        network_expect(requests[r], 0, "");
    network_run_ms(20000);
    expect_path(0, 1, 0);
    expect_path(1, 2, 0);
    for (uint32_t r = 0; r < 4; r++)
        ck_assert_str_eq(ranks[r].member.links.failure.text, "");
}
END_TEST

START_TEST(a_new_address__gets_its_direct_paths_back)
{
    network_open(3, true);
    ranks[1].is_firewalled = ranks[2].is_firewalled = true;
    network_connect();
    ranks[1 + _i].moves++;
    const uint64_t moved_ns = network.now_ns;

    barrier();
    ck_assert_uint_lt(network.now_ns - moved_ns, (uint64_t)3000 * MS);
    network_run_ms(3000);
    expect_path(1, 2, 0);
    ck_assert_uint_eq(connections_of(1), 2);
}
END_TEST

START_TEST(a_rank_that_cannot_reach_rank_0__is_not_left_waiting)
{
    static const char *const texts[] = {"rank 2 (10.0.0.3:7171) does not answer",
                                        "rank 2 (10.0.0.3:7171) does not answer",
                                        "rank 0 (10.0.0.1:7171) does not answer"};
    struct gradwire_request *requests[3];

    network_open(3, false);
    network_cut(0, 2, true);
    for (uint32_t r = 0; r < 3; r++) {
        ranks[r].member.bootstrap.are_all_listening = true;
        requests[r] = network_start(r, CALL_CONNECT, NULL);
    }
    for (uint32_t r = 0; r < 3; r++)
        network_expect(requests[r], GRADWIRE_EPEER, texts[r]);
    ck_assert_uint_lt(network.now_ns, (uint64_t)8000 * MS);
}
END_TEST

/* Each rank runs only now and then, as when many share a core. */
START_TEST(ranks_on_a_busy_machine__neither_dial_twice_nor_relay)
{
    uint32_t slots = 0, relayed = 0;

    network_open(NETWORK_RANKS_MAX, _i);
    network.period_ms = 600;
    for (uint32_t r = 0; r < network.size; r++)
        ranks[r].member.bootstrap.are_all_listening = !_i;
    network_connect();
    barrier();
    for (uint32_t r = 1; r < network.size; r++) {
        slots += ranks[r].member.links.peers.links_end;
        for (uint32_t k = 0; k < network.size; k++)
            relayed += k != r && peer_of(r, k)->has_relayed;
    }
    /* Nothing has been measured when the connections to rank 0 are made, so those may be double. */
    ck_assert_uint_le(slots, (network.size - 1) * network.size);
    ck_assert_uint_eq(relayed, 0);
}
END_TEST

int main(void)
{
    Suite *suite = suite_create("paths");
    TCase *tcase = tcase_create("paths");
    SRunner *runner = srunner_create(suite);
    int failed;

    tcase_set_timeout(tcase, 60);
    tcase_add_checked_fixture(tcase, NULL, network_close);
    tcase_add_loop_test(tcase, ranks__keep_only_the_fastest_path, 0, 3);
    tcase_add_loop_test(tcase, a_change_of_path__neither_loses_nor_reorders_messages, 0, 4);
    tcase_add_test(tcase, a_reset_of_a_retired_connection__is_not_an_exit);
    tcase_add_test(tcase, a_retired_path_that_dies__holds_nothing_back);
    tcase_add_test(tcase, ranks__connect_over_their_own_network);
    tcase_add_loop_test(tcase, an_address_that_leads_elsewhere__is_harmless, 0, 3);
    tcase_add_loop_test(tcase, a_new_address__gets_its_direct_paths_back, 0, 2);
    tcase_add_test(tcase, a_rank_that_cannot_reach_rank_0__is_not_left_waiting);
    tcase_add_loop_test(tcase, ranks_on_a_busy_machine__neither_dial_twice_nor_relay, 0, 2);
    suite_add_tcase(suite, tcase);
    srunner_run_all(runner, CK_ENV);
    failed = srunner_ntests_failed(runner);
    srunner_free(runner);
    return failed ? EXIT_FAILURE : EXIT_SUCCESS;
}
