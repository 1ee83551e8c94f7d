/* SPDX-License-Identifier: MIT */
/* Ranks that share memory, in virtual time.  A rank steps only when it is woken, so a lost wake-up
 * shows as a call that never ends. */
#include "fake_memory.h"

#include <check.h>
#include <stdlib.h>
#include <string.h>

enum { RANKS = 6, COUNT = 1500000, SEEDS = 12, CONTROL_LEN_MAX = 20000 };

static float in[RANKS][COUNT], out[RANKS][COUNT];
static struct gradwire_request *requests[RANKS];

static uint32_t draw(uint64_t *state, uint32_t end)
{
    *state = *state * 6364136223846793005U + 1442695040888963407U;
    return (uint32_t)((*state >> 33) % end);
}

/* The first `local_count` ranks have one host, and the others a second. */
static void open_hosts(uint32_t size, uint32_t local_count)
{
    memset(&network_layout, 0, sizeof network_layout);
    for (uint32_t r = local_count; r < size; r++)
        network_layout.first[LAYOUT_HOST][r] = (uint16_t)local_count;
    network_has_one_host = local_count == size;
    network_open(size, true);
    for (uint32_t r = 0; r < size; r++)
        fake_memory_equip(r);
}

static void connect_and_attach(void)
{
    network_connect();
    network_run_ms(500);
}

static void close_hosts(void)
{
    network_close();
    ck_assert_uint_eq(fake_memory_blocks_count(), 0);
    memset(fake_failures, 0, sizeof fake_failures);
}

static bool shares(uint32_t rank, uint32_t other)
{
    return peer_shares_memory(links_peer(&network.ranks[rank].member.links, other));
}

/* The magnitudes differ so much that any other order of additions gives different bits. */
static void start_sum(size_t count)
{
    for (uint32_t r = 0; r < network.size; r++) {
        for (size_t i = 0; i < count; i++)
            in[r][i] = (float)((i * 7919 + r * UINT64_C(104729)) % 2003) / (float)(1 + r * r * 37);
        requests[r] =
            network_start(r, CALL_ALL_REDUCE,
                          &(struct gradwire_args){.in = in[r], .out = out[r], .count = count});
    }
}

static float tree_sum(uint32_t first, uint32_t count, size_t idx)
{
    const uint32_t left = count > 4 ? 4 : count > 2 ? 2 : 1;

    if (count == 1)
        return in[first][idx];
    return tree_sum(first, left, idx) + tree_sum(first + left, count - left, idx);
}

static void expect_sum(size_t count)
{
    size_t wrong = 0;

    for (uint32_t r = 0; r < network.size; r++) {
        network_expect(requests[r], 0, "");
        ck_assert_int_eq(memcmp(out[r], out[0], count * sizeof **out), 0);
    }
    for (size_t i = 0; i < count; i++)
        wrong += out[0][i] != tree_sum(0, network.size, i);
    ck_assert_uint_eq(wrong, 0);
}

START_TEST(neighbours__only_the_sums_of_hosts_use_the_network)
{
    open_hosts(4, 2);
    connect_and_attach();
    start_sum(COUNT);
    expect_sum(COUNT);
    ck_assert_uint_lt(network.ranks[0].sent_len[1], CONTROL_LEN_MAX);
    ck_assert_uint_lt(network.ranks[3].sent_len[2], CONTROL_LEN_MAX);
    ck_assert(!shares(1, 2));
    ck_assert_uint_eq(fake_memory_blocks_count(), 2);
}
END_TEST

/* Some ranks are impaired, some fail in a step of the handshake, and the first call starts while
 * the handshakes are in progress. */
START_TEST(neighbours__any_mixture_of_paths_agrees_and_keeps_the_bits)
{
    uint64_t state = (uint64_t)_i + 1;
    const uint32_t size = 3 + draw(&state, RANKS - 2), local_count = 2 + draw(&state, size - 2);
    bool is_impaired[RANKS];

    open_hosts(size, local_count);
    network.random = state;
    network.loss_percent = draw(&state, 4);
    network.period_ms = draw(&state, 5);
    for (uint32_t r = 0; r < size; r++) {
        fake_failures[r] = draw(&state, 2) ? FAKE_NONE : draw(&state, FAKE_CALLS);
        is_impaired[r] = draw(&state, 6) == 0;
        if (is_impaired[r])
            network.ranks[r].member.links.neighbours.system = NULL;
    }
    network_connect();
    for (int call = 0; call < 3; call++) {
        const size_t count = 1 + draw(&state, call == 1 ? 3000 : COUNT / 5);

        start_sum(count);
        expect_sum(count);
    }
    network_run_ms(2000);
    for (uint32_t high = 1; high < size; high++) {
        for (uint32_t low = 0; low < high; low++) {
            const bool fails =
                fake_failures[low] == FAKE_LISTEN || fake_failures[low] == FAKE_ACCEPT ||
                fake_failures[high] == FAKE_CONNECT || fake_failures[high] == FAKE_FINISH;
            const bool is_expected = (low < local_count) == (high < local_count) && !fails &&
                                     !is_impaired[low] && !is_impaired[high];

            ck_assert_int_eq(shares(low, high), is_expected);
            ck_assert_int_eq(shares(high, low), is_expected);
        }
    }
}
END_TEST

static void add_receipts(struct links *links, uint64_t unread_len)
{
    while (shared_queues_unread_len(&links->neighbours.list->queues) < unread_len)
        links_send(links, 1, LINK_RECEIPT, &(struct receipt){0}, sizeof(struct receipt));
}

START_TEST(neighbours__an_idle_one_is_woken_only_when_the_sender_must_wait)
{
    open_hosts(2, 2);
    connect_and_attach();
    struct links *links = &network.ranks[0].member.links;
    const struct neighbours *idle = &network.ranks[1].member.links.neighbours;
    struct shared_queues *queues = &links->neighbours.list->queues;

    add_receipts(links, shared_queues_bulk_len(queues) / 2);
    ck_assert(!shared_queues_publish(queues, 0));
    ck_assert(!neighbours_are_due(idle));
    add_receipts(links, shared_queues_bulk_len(queues));
    ck_assert(shared_queues_publish(queues, 0));
    ck_assert(neighbours_are_due(idle));
}
END_TEST

/* The ranks are idle between the calls, in which the first is ahead of the others. */
START_TEST(neighbours__a_group_on_one_host_misses_no_wake_up)
{
    enum { SIZE = 3, SUM_MS_MAX = 40 /* no timer rescues it by then */ };

    open_hosts(SIZE, SIZE);
    connect_and_attach();
    for (size_t count = 1; count < COUNT; count *= 100) {
        struct gradwire_request *barrier =
            network_start(0, CALL_BARRIER, &(struct gradwire_args){0});

        network_run_ms(5);
        for (uint32_t r = 1; r < SIZE; r++)
            gradwire_request_free(network_start(r, CALL_BARRIER, &(struct gradwire_args){0}));
        start_sum(count);
        network_run_ms(SUM_MS_MAX);
        for (uint32_t r = 0; r < SIZE; r++)
            ck_assert(request_is_done(requests[r]));
        network_expect(barrier, 0, "");
        expect_sum(count);
        ck_assert(network.ranks[1].member.links.neighbours.is_idle);
    }
}
END_TEST

/* Rank 1 is not woken, so the queue to it fills up with receipts. */
START_TEST(neighbours__a_full_queue_overflows_into_the_link)
{
    struct links *links = &network.ranks[0].member.links;

    open_hosts(3, 2);
    connect_and_attach();
    while (links->peers.window.unacknowledged_len == 0)
        links_send(links, 1, LINK_RECEIPT, &(struct receipt){0}, sizeof(struct receipt));
    start_sum(COUNT / 5);
    expect_sum(COUNT / 5);
    ck_assert(shares(0, 1));
}
END_TEST

START_TEST(neighbours__a_killed_one_is_named_and_its_memory_released)
{
    open_hosts(3, 2);
    connect_and_attach();
    start_sum(COUNT);
    network_run_ms(2);
    network_kill(1);
    network_expect(requests[0], GRADWIRE_EPEER, "rank 1");
    network_expect(requests[2], GRADWIRE_EPEER, "rank 1");
    gradwire_request_free(requests[1]);
    ck_assert_uint_eq(network.ranks[0].member.links.neighbours.count, 0);
}
END_TEST

/* The end of the link arrives while the root's data is still in the queue. */
START_TEST(neighbours__data_is_taken_before_the_end_of_its_link)
{
    enum { SMALL = 1000 };

    open_hosts(3, 2);
    connect_and_attach();
    in[1][SMALL - 1] = 7;
    for (uint32_t r = 0; r < 3; r += 2) {
        requests[r] = network_start(
            r, CALL_BROADCAST, &(struct gradwire_args){.out = out[r], .count = SMALL, .peer = 1});
    }
    network_run_ms(10);
    shared_queues_cancel_wake(&network.ranks[0].member.links.neighbours.list[0].queues);
    network.ranks[0].step_ns = UINT64_MAX;
    requests[1] = network_start(1, CALL_BROADCAST,
                                &(struct gradwire_args){.out = in[1], .count = SMALL, .peer = 1});
    network_run_ms(1);
    network_leave(1);
    for (uint32_t r = 0; r < 3; r++)
        network_expect(requests[r], 0, "");
    ck_assert_float_eq(out[0][SMALL - 1], 7);
}
END_TEST

START_TEST(neighbours__a_malformed_queue_fails_the_group)
{
    open_hosts(3, 2);
    connect_and_attach();
    struct neighbours *neighbours = &network.ranks[1].member.links.neighbours;

    if (_i == 0)
        shared_queues_add(&neighbours->list[0].queues, (struct shared_header){.tag = LINK_TABLE});
    else
        neighbours->list[0].queues.written += 2 * (uint64_t)SHARED_QUEUE_LEN_MAX;
    neighbours_flush(neighbours);
    network_expect(network_start(0, CALL_BARRIER, &(struct gradwire_args){0}), GRADWIRE_EPEER,
                   "sent a malformed message");
}
END_TEST

int main(void)
{
    Suite *suite = suite_create("neighbours");
    TCase *tcase = tcase_create("neighbours");
    SRunner *runner = srunner_create(suite);

    tcase_add_checked_fixture(tcase, NULL, close_hosts);
    tcase_add_test(tcase, neighbours__only_the_sums_of_hosts_use_the_network);
    tcase_add_loop_test(tcase, neighbours__any_mixture_of_paths_agrees_and_keeps_the_bits, 0,
                        SEEDS);
    tcase_add_test(tcase, neighbours__an_idle_one_is_woken_only_when_the_sender_must_wait);
    tcase_add_test(tcase, neighbours__a_group_on_one_host_misses_no_wake_up);
    tcase_add_test(tcase, neighbours__a_full_queue_overflows_into_the_link);
    tcase_add_test(tcase, neighbours__a_killed_one_is_named_and_its_memory_released);
    tcase_add_test(tcase, neighbours__data_is_taken_before_the_end_of_its_link);
    tcase_add_loop_test(tcase, neighbours__a_malformed_queue_fails_the_group, 0, 2);
    suite_add_tcase(suite, tcase);
    srunner_run_all(runner, CK_ENV);
    const int failed = srunner_ntests_failed(runner);

    srunner_free(runner);
    return failed ? EXIT_FAILURE : EXIT_SUCCESS;
}
