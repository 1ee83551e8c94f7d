/* SPDX-License-Identifier: MIT */
/* Ranks that share hosts and zones, in virtual time. */
#include "network.h"

#include <check.h>
#include <stdlib.h>
#include <tests/cluster/random.h>

enum { RANKS = 8, COUNT = 100000, MS = 1000000 };

static float in[RANKS][COUNT], out[RANKS][COUNT], residuals[RANKS][COUNT];
static struct network_rank *const ranks = network.ranks;

static const struct layout two_hosts = {{{0, 0, 0, 0, 4, 4, 4, 4}}};
static const struct layout two_zones = {{{0, 1, 2, 3, 4, 5, 6, 7}, {0, 0, 0, 0, 4, 4, 4, 4}}};
static const struct layout zones_of_hosts = {{{0, 0, 2, 2, 4, 4, 6, 6}, {0, 0, 0, 0, 4, 4, 4, 4}}};

static void open_ranks(const struct layout *layout, uint32_t size)
{
    network_layout = *layout;
    network_open(size, true);
    network.zone_link = (struct network_path){.delay_ns = UINT64_C(20) * MS, .byte_ns = 8};
    for (size_t r = 0; r < size; r++) {
        for (size_t i = 0; i < COUNT; i++)
            in[r][i] = 0.0137F * (float)((i * 7919 + r * 104729) % 2003) - 11;
    }
    memset(residuals, 0, sizeof residuals);
}

static void start_all(struct gradwire_request **requests, enum call_kind kind, size_t count,
                      const char *codec)
{
    for (uint32_t r = 0; r < network.size; r++) {
        requests[r] =
            network_start(r, kind,
                          GRADWIRE_ARGS(.in = in[r], .out = out[r], .count = count, .codec = codec,
                                        .residual = codec ? residuals[r] : NULL));
    }
}

static void call_all(enum call_kind kind, size_t count, const char *codec)
{
    struct gradwire_request *requests[RANKS] = {0};

    start_all(requests, kind, count, codec);
    for (uint32_t r = 0; r < network.size; r++)
        network_expect(requests[r], 0, "");
}

/* By the first half of the ranks to the second half. */
static double vectors_sent(void)
{
    uint64_t len = 0;

    for (uint32_t from = 0; from < RANKS / 2; from++) {
        for (uint32_t to = RANKS / 2; to < RANKS; to++)
            len += ranks[from].sent_len[to];
    }
    return (double)len / sizeof *in;
}

static void expect_layout(const struct layout *layout, uint64_t sequence)
{
    for (uint32_t r = 0; r < network.size; r++) {
        const struct survey *survey = topology_survey(&ranks[r].member.topology, sequence);

        ck_assert_ptr_nonnull(survey);
        ck_assert_msg(layout_equal(&survey->layout, layout, network.size), "on rank %u", r);
    }
}

START_TEST(a_vector__crosses_a_shared_link_once)
{
    const struct layout *layouts[] = {&two_hosts, &two_zones, &zones_of_hosts};

    open_ranks(layouts[_i], RANKS);
    network_connect();
    call_all(CALL_ALL_REDUCE, COUNT, NULL);
    expect_layout(layouts[_i], 0);
    ck_assert_double_lt(vectors_sent(), 1.1);
    for (size_t i = 0; i < COUNT; i += 97) {
        const float left = (in[0][i] + in[1][i]) + (in[2][i] + in[3][i]);
        const float right = (in[4][i] + in[5][i]) + (in[6][i] + in[7][i]);

        ck_assert_float_eq(out[i % RANKS][i], left + right);
    }
    call_all(CALL_ALL_GATHER, COUNT / RANKS, NULL);
    call_all(CALL_REDUCE_SCATTER, COUNT / RANKS, NULL);
    ck_assert_double_lt(vectors_sent(), 2 * 1.1);
}
END_TEST

START_TEST(names__override_the_round_trips)
{
    static const struct layout measured = {{{0, 1, 2, 3, 4, 5, 6, 7}, {0, 0, 2, 2, 2, 2, 6, 6}}};

    open_ranks(&measured, RANKS);
    for (uint32_t r = 0; r < RANKS; r++)
        ranks[r].member.topology.zone = (struct zone_name){{r < RANKS / 2 ? 'a' : 'b'}};
    network_connect();
    call_all(CALL_BARRIER, 0, NULL);
    expect_layout(&two_zones, 0);
}
END_TEST

START_TEST(a_later_survey__corrects_slow_handshakes)
{
    open_ranks(&two_zones, RANKS);
    network.paths[0].delay_ns = UINT64_C(30) * MS;
    network_connect();
    call_all(CALL_BARRIER, 0, NULL);
    ck_assert(layout_is_flat(&ranks[1].member.topology.surveys[0].layout, RANKS));
    network.paths[0].delay_ns = 0;
    for (int call = 1; call <= 8; call++)
        call_all(CALL_BARRIER, 0, NULL);
    expect_layout(&two_zones, 8);
}
END_TEST

START_TEST(pending_calls__wait_for_each_survey)
{
    enum { SIZE = 4, CALLS = 140, FLOATS = 700 };
    static struct gradwire_request *requests[SIZE][CALLS];

    open_ranks(&zones_of_hosts, SIZE);
    network_connect();
    for (uint32_t r = 0; r < SIZE; r++) {
        for (size_t call = 0; call < CALLS; call++) {
            requests[r][call] = network_start(
                r, CALL_ALL_REDUCE,
                GRADWIRE_ARGS(.in = in[r], .out = out[r] + call * FLOATS, .count = FLOATS));
        }
    }
    for (uint32_t r = 0; r < SIZE; r++) {
        for (size_t call = 0; call < CALLS; call++) {
            network_expect(requests[r][call], 0, "");
            ck_assert_float_eq(out[r][call * FLOATS],
                               (in[0][0] + in[1][0]) + (in[2][0] + in[3][0]));
        }
        ck_assert_uint_eq(ranks[r].member.topology.known_count, TOPOLOGY_SURVEYS);
    }
}
END_TEST

/* The survey still waits for the far zone. */
START_TEST(a_rank_that_ends_during_a_survey__fails_the_call)
{
    const uint32_t victim = (uint32_t)_i, other = 2;
    struct gradwire_request *connects[RANKS];

    open_ranks(&two_zones, RANKS);
    for (uint32_t r = 0; r < RANKS; r++)
        connects[r] = network_start(r, CALL_CONNECT, NULL);
    while (!ranks[victim].member.bootstrap.is_done || !ranks[other].member.bootstrap.is_done)
        network_run_ms(1);
    ck_assert_uint_eq(ranks[other].member.topology.known_count, 0);
    struct gradwire_request *call = network_start(
        other, CALL_ALL_REDUCE, GRADWIRE_ARGS(.in = in[0], .out = out[0], .count = COUNT));

    network_kill(victim);
    network_expect(call, GRADWIRE_EPEER, victim == 0 ? "rank 0" : "rank 1");
    for (uint32_t r = 0; r < RANKS; r++)
        gradwire_request_free(connects[r]);
}
END_TEST

/* Hosts of unequal sizes, whose ranks need not be consecutive. */
static struct layout draw_layout(uint64_t *state, uint32_t size)
{
    static const struct layout hosts = {{{0, 1, 2, 3}, {0, 0, 2, 2}}};
    uint32_t host_of[RANKS] = {0};
    struct layout layout = {0};

    for (uint32_t r = 1; r < size; r++)
        host_of[r] = random_below(state, 2) ? host_of[r - 1] : (uint32_t)random_below(state, 4);
    layout_select(&hosts, host_of, size, &layout);
    return layout;
}

START_TEST(results__keep_their_bits_on_any_layout_through_loss_until_a_kill)
{
    enum { FLOATS = 30000 };
    static const char *const codecs[] = {NULL, "bf16", "int8", "topk"};
    static float expected[FLOATS];
    uint64_t state = random_seed() + (uint64_t)_i;
    const uint32_t size = 3 + (uint32_t)random_below(&state, RANKS - 2);
    const uint32_t victim = (uint32_t)random_below(&state, size);
    const struct layout layout = draw_layout(&state, size);
    struct gradwire_request *requests[RANKS] = {0};

    for (int pass = 0; pass < 2; pass++) {
        open_ranks(pass == 0 ? &(struct layout){0} : &layout, size);
        network.loss_percent = pass == 0 ? 0 : 5;
        network_connect();
        call_all(CALL_ALL_REDUCE, FLOATS, codecs[_i % 4]);
        call_all(CALL_ALL_REDUCE, FLOATS, codecs[_i % 4]); /* with the residuals of the first */
        if (pass == 0) {
            memcpy(expected, out[0], sizeof expected);
            network_close();
        }
    }
    for (uint32_t r = 0; r < size; r++)
        ck_assert_mem_eq(out[r], expected, sizeof expected);
    start_all(requests, CALL_ALL_REDUCE, FLOATS, codecs[_i % 4]);
    network_kill(victim);
    for (uint32_t r = 0; r < size; r++) {
        if (r == victim)
            gradwire_request_free(requests[r]);
        else
            network_expect(requests[r], GRADWIRE_EPEER, "rank");
    }
}
END_TEST

START_TEST(a_malformed_survey__fails_the_group)
{
    static const uint8_t no_layout[1 + 8 + 4 * 3] = {2, [9] = 1};
    static const uint8_t report[1 + 1 + 4 * 3] = {3};
    struct member *member = &ranks[_i].member;

    open_ranks(&two_hosts, 3);
    network_connect();
    call_all(CALL_BARRIER, 0, NULL);
    if (_i == 0)
        topology_on_round_trips(&member->topology, 1, report, sizeof report);
    else
        topology_on_layout(&member->topology, 0, no_layout, sizeof no_layout);
    ck_assert_int_ne(member->links.failure.code, 0);
    ck_assert_uint_eq(member->topology.known_count, 1);
}
END_TEST

int main(void)
{
    Suite *suite = suite_create("topology");
    TCase *tcase = tcase_create("topology");
    SRunner *runner = srunner_create(suite);

    tcase_set_timeout(tcase, 60);
    tcase_add_checked_fixture(tcase, NULL, network_close);
    tcase_add_loop_test(tcase, a_vector__crosses_a_shared_link_once, 0, 3);
    tcase_add_test(tcase, names__override_the_round_trips);
    tcase_add_test(tcase, a_later_survey__corrects_slow_handshakes);
    tcase_add_test(tcase, pending_calls__wait_for_each_survey);
    tcase_add_loop_test(tcase, a_rank_that_ends_during_a_survey__fails_the_call, 0, 2);
    tcase_add_loop_test(tcase, results__keep_their_bits_on_any_layout_through_loss_until_a_kill, 0,
                        12);
    tcase_add_loop_test(tcase, a_malformed_survey__fails_the_group, 0, 2);
    suite_add_tcase(suite, tcase);
    srunner_run_all(runner, CK_ENV);
    const int failed = srunner_ntests_failed(runner);

    srunner_free(runner);
    return failed ? EXIT_FAILURE : EXIT_SUCCESS;
}
