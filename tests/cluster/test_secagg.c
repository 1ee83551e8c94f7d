/* SPDX-License-Identifier: MIT */
#include "random.h"

#include <cluster/secagg/fixed.h>
#include <cluster/secagg/format.h>
#include <cluster/secagg/mask.h>
#include <cluster/secagg/shamir.h>

#include <check.h>
#include <math.h>
#include <stdio.h>

enum { CLIENTS = 12, VALUES = MASK_TILE + 37, CLIP = 2, STAGES = SECAGG_DONE };

static struct secagg_params params;
static struct secagg_server *server;
static struct secagg_client *clients[CLIENTS];
static struct secagg_input inputs[CLIENTS];
static enum secagg_stage silent_from[CLIENTS];
static float values[CLIENTS][VALUES], mean[VALUES];
static struct secagg_message request, replies[STAGES][CLIENTS];
static struct secagg_totals totals;

static void close_round(void)
{
    secagg_server_close(server);
    server = NULL;
    for (uint32_t i = 0; i < CLIENTS; i++) {
        secagg_client_close(clients[i]);
        clients[i] = NULL;
    }
}

static void open_client(uint32_t idx, uint32_t threshold_min)
{
    struct secagg_client_config config = {params.value_count, threshold_min, {0}};

    memset(config.seed, (int)idx + 1, sizeof config.seed);
    secagg_client_close(clients[idx]);
    ck_assert_int_eq(secagg_client_open(&clients[idx], &config), 0);
    ck_assert_mem_eq(config.seed, (uint8_t[SECAGG_SEED_LEN]){0}, SECAGG_SEED_LEN);
}

static void open_round(uint32_t count, uint32_t threshold, size_t value_count)
{
    close_round();
    mean[0] = NAN;
    params = (struct secagg_params){7, value_count, 0, CLIP, count, threshold};
    for (uint32_t i = 0; i < count; i++) {
        for (size_t v = 0; v < VALUES; v++)
            values[i][v] = (float)((v * 37 + (size_t)i * 101) % 1024) / 256 - CLIP;
        inputs[i] = (struct secagg_input){values[i], 1 + 100 * i, {i, UINT64_MAX}, false};
        params.weight_limit += inputs[i].weight;
        silent_from[i] = SECAGG_DONE;
        open_client(i, 0);
    }
    ck_assert_int_eq(secagg_server_open(&server, &params), 0);
}

static struct secagg_message *reply_of(uint32_t idx)
{
    struct secagg_message *reply = &replies[secagg_server_stage(server)][idx];

    secagg_server_request(server, idx, &request);
    ck_assert_int_eq(secagg_client_on_request(clients[idx], request.bytes, request.len, reply), 0);
    if (secagg_client_needs_input(clients[idx])) {
        ck_assert_int_eq(secagg_client_mask(clients[idx], &inputs[idx], reply->bytes), 0);
        reply->len = secagg_masked_len(params.value_count);
    }
    return reply;
}

static int deliver(uint32_t idx, const struct secagg_message *reply)
{
    return secagg_server_on_reply(server, idx, reply->bytes, reply->len);
}

static int run_until(enum secagg_stage last)
{
    int err = 0;

    for (enum secagg_stage stage = secagg_server_stage(server); !err && stage < last; stage++) {
        for (uint32_t i = 0; i < params.client_count; i++) {
            if (stage < silent_from[i] && secagg_server_is_waiting(server, i))
                ck_assert_int_eq(deliver(i, reply_of(i)), 0);
        }
        err = stage == SECAGG_UNMASK ? secagg_server_finish(server, mean, &totals)
                                     : secagg_server_advance(server);
    }
    return err;
}

/* The formula of docs/protocol.md, in 64 bits, so that an overflow would show. */
static int64_t plain_word(uint32_t idx, size_t v)
{
    double share = (double)inputs[idx].weight / (double)params.weight_limit;

    return llrint((double)values[idx][v] * (share * (0x1p31 - 256) / CLIP));
}

static void expect_plain_sum(void)
{
    struct secagg_totals expected = {0};
    int64_t sum[VALUES] = {0};
    double exact[VALUES] = {0}, bound;
    size_t wrong_count = 0;

    for (uint32_t i = 0; i < params.client_count; i++) {
        ck_assert(secagg_server_has_input(server, i) == (silent_from[i] > SECAGG_INPUT));
        if (silent_from[i] <= SECAGG_INPUT)
            continue;
        expected.weight += inputs[i].weight;
        expected.counters[0] += i;
        expected.counters[1]--;
        for (size_t v = 0; v < params.value_count; v++) {
            sum[v] += plain_word(i, v);
            exact[v] += (double)values[i][v] * (double)inputs[i].weight;
        }
    }
    ck_assert(memcmp(&totals, &expected, sizeof totals) == 0);
    bound = 0x1.01p-32 * CLIP * params.client_count * (double)params.weight_limit;
    for (size_t v = 0; v < params.value_count; v++) {
        double error = fabs((double)mean[v] * (double)expected.weight - exact[v]);

        wrong_count += (int32_t)secagg_server_sum(server)[v] != sum[v];
        wrong_count += !(error <= bound + fabs(exact[v]) * 0x1p-23);
    }
    ck_assert_uint_eq(wrong_count, 0);
}

static void expect_sum_or_abort(void)
{
    uint32_t remaining = 0;

    for (uint32_t i = 0; i < params.client_count; i++)
        remaining += silent_from[i] == SECAGG_DONE;
    if (remaining >= params.threshold) {
        ck_assert_int_eq(run_until(SECAGG_DONE), 0);
        expect_plain_sum();
        return;
    }
    ck_assert_int_eq(run_until(SECAGG_DONE), SECAGG_ETHRESHOLD);
    ck_assert_int_eq(secagg_server_stage(server), SECAGG_ABORTED);
    ck_assert(isnan(mean[0]));
}

/* Prepares the request to client 0 in a round of five with threshold 3; returns its body. */
static uint8_t *request_in(enum secagg_stage stage)
{
    open_round(5, 3, 4);
    ck_assert_int_eq(run_until(stage), 0);
    secagg_server_request(server, 0, &request);
    return request.bytes + SECAGG_HEADER_LEN;
}

static void expect_refusal(int err)
{
    struct secagg_message reply;

    ck_assert_int_eq(secagg_client_on_request(clients[0], request.bytes, request.len, &reply), err);
    ck_assert_uint_eq(reply.len, 0);
    ck_assert((secagg_client_stage(clients[0]) == SECAGG_ABORTED) == (err != SECAGG_ESTALE));
}

START_TEST(secagg__every_drop_out_pattern_of_three_gives_the_plain_sum_or_aborts)
{
    for (uint32_t pattern = 0; pattern < 5 * 5 * 5; pattern++) {
        open_round(3, 2, VALUES);
        for (uint32_t i = 0, rest = pattern; i < 3; i++, rest /= 5)
            silent_from[i] = (enum secagg_stage)(rest % 5);
        expect_sum_or_abort();
    }
}
END_TEST

START_TEST(secagg__two_of_five_may_drop_out_in_any_stages_but_not_three)
{
    for (uint32_t third = SECAGG_KEYS; third <= SECAGG_DONE; third++) {
        open_round(5, 3, VALUES);
        silent_from[_i % 5] = (enum secagg_stage)(_i % STAGES);
        silent_from[(_i + 2) % 5] = (enum secagg_stage)(_i / STAGES);
        silent_from[(_i + 3) % 5] = (enum secagg_stage)third;
        expect_sum_or_abort();
    }
}
END_TEST

START_TEST(secagg__one_round_survives_drop_outs_in_all_stages)
{
    open_round(CLIENTS, 7, _i ? VALUES : 0);
    silent_from[3] = SECAGG_KEYS;
    silent_from[8] = SECAGG_SHARES;
    silent_from[0] = silent_from[11] = SECAGG_INPUT;
    silent_from[1] = SECAGG_UNMASK;
    ck_assert_int_eq(run_until(SECAGG_DONE), 0);
    expect_plain_sum();
}
END_TEST

START_TEST(secagg__extremes_are_clipped_and_counted)
{
    static const float given[] = {CLIP, -3, 3e38f, -INFINITY, NAN, 1e-44f};
    static const float expected[] = {CLIP, -CLIP, CLIP, -CLIP, 0, 0};

    open_round(3, 2, 6);
    for (uint32_t i = 0; i < 3; i++)
        inputs[i].values = given;
    ck_assert_int_eq(run_until(SECAGG_DONE), 0);
    ck_assert_mem_eq(mean, expected, sizeof expected);
    ck_assert_uint_eq(totals.clipped_count, 9);
    ck_assert_uint_eq(totals.nonfinite_count, 6);
}
END_TEST

START_TEST(secagg__a_void_input_hides_the_other_values_and_keeps_the_totals)
{
    size_t close_count = 0;

    open_round(2, 2, VALUES);
    memset(values[0], 0, sizeof values[0]);
    inputs[0].is_void = true;
    ck_assert_int_eq(run_until(SECAGG_DONE), 0);
    ck_assert_uint_eq(totals.weight, params.weight_limit);
    ck_assert_uint_eq(totals.counters[0], 1);
    for (size_t v = 0; v < VALUES; v++)
        close_count += llabs((int32_t)secagg_server_sum(server)[v] - plain_word(1, v)) < 1000;
    ck_assert_uint_eq(close_count, 0);
}
END_TEST

START_TEST(fixed__no_client_count_overflows_at_the_clip)
{
    for (uint32_t count = 2; count <= SECAGG_CLIENTS_MAX; count++) {
        uint32_t word;

        params = (struct secagg_params){.weight_limit = count, .clip = 0.3f};
        fixed_encode(&params, 1, &params.clip, 1, &word, &totals);
        ck_assert_int_le((int64_t)word * count, INT32_MAX);
        ck_assert_int_ge((int64_t)word * count, INT32_MAX - 512);
    }
}
END_TEST

START_TEST(secagg__weights_beyond_the_limit_abort)
{
    struct secagg_message reply;

    open_round(3, 2, 4);
    inputs[0].weight++;
    ck_assert_int_eq(run_until(SECAGG_DONE), SECAGG_EWEIGHT);
    request_in(SECAGG_INPUT);
    ck_assert_int_eq(secagg_client_on_request(clients[0], request.bytes, request.len, &reply), 0);
    inputs[0].weight = _i ? params.weight_limit + 1 : 0;
    ck_assert_int_eq(secagg_client_mask(clients[0], &inputs[0], reply.bytes), SECAGG_EWEIGHT);
}
END_TEST

START_TEST(shamir__the_threshold_recovers_and_one_share_less_does_not)
{
    static const uint32_t thresholds[] = {2, 3, 128, SHAMIR_HOLDERS_MAX};
    uint8_t secret[SECRET_LEN], coins[SECRET_LEN], share[SECRET_LEN];
    uint8_t holders[SHAMIR_HOLDERS_MAX], factors[SHAMIR_HOLDERS_MAX];
    struct shamir_polynomial polynomial;
    uint64_t state = random_seed();

    random_fill(&state, secret, sizeof secret);
    random_fill(&state, coins, sizeof coins);
    shamir_init(&polynomial, thresholds[_i], secret, coins);
    for (uint32_t i = 0; i < SHAMIR_HOLDERS_MAX; i++)
        holders[i] = (uint8_t)((254 + 7 * i) % SHAMIR_HOLDERS_MAX);
    for (uint32_t count = thresholds[_i] - 1; count <= thresholds[_i]; count++) {
        uint8_t recovered[SECRET_LEN] = {0};

        shamir_factors(holders, count, factors);
        for (uint32_t i = 0; i < count; i++) {
            shamir_share(&polynomial, holders[i], share);
            shamir_add(recovered, factors[i], share);
        }
        ck_assert((memcmp(recovered, secret, SECRET_LEN) == 0) == (count == thresholds[_i]));
    }
}
END_TEST

START_TEST(secagg__both_sides_refuse_unsafe_parameters)
{
    static const struct secagg_params bad[] = {
        {7, 4, 9, 1, 1, 1},   {7, 4, 9, 1, 4, 2},        {7, 4, 9, 1, 4, 5},
        {7, 4, 0, 1, 4, 3},   {7, 4, 9, 0, 4, 3},        {7, 4, 9, 1, 256, 200},
        {7, 4, 9, NAN, 4, 3}, {7, 4, 9, INFINITY, 4, 3}, {7, UINT64_MAX, 9, 1, 4, 3}};

    for (size_t i = 0; i < sizeof bad / sizeof *bad; i++) {
        struct wire_cursor w = wire_writer(request_in(SECAGG_KEYS), sizeof *bad);
        struct secagg_params copy = bad[i];

        secagg_wire_params(&w, &copy);
        expect_refusal(SECAGG_EPARAMS);
        ck_assert_int_eq(secagg_server_open(&server, &bad[i]), SECAGG_EPARAMS);
    }
    request_in(SECAGG_KEYS)[0]++;
    expect_refusal(SECAGG_EPARAMS);
    request_in(SECAGG_KEYS);
    open_client(0, 4);
    expect_refusal(SECAGG_EPOLICY);
}
END_TEST

START_TEST(client__refuses_a_list_that_is_short_or_omits_it_or_grows)
{
    request_in((enum secagg_stage)_i)[0] = 0x03;
    expect_refusal(SECAGG_ETHRESHOLD);
    request_in((enum secagg_stage)_i)[0] = 0x1e;
    expect_refusal(SECAGG_EMESSAGE);
    request_in((enum secagg_stage)_i)[0] = 0x2f;
    expect_refusal(SECAGG_EMESSAGE);
}
END_TEST

START_TEST(client__refuses_a_list_that_splits_a_group)
{
    static const uint8_t labels[] = {0, 0, 2, 2, 4};
    const enum secagg_stage stage = (enum secagg_stage)(_i / 2);
    const uint32_t dropped = _i % 2 ? 3 : 4;
    struct secagg_message reply;

    open_round(5, 3, VALUES);
    secagg_client_set_groups(clients[0], labels, 5, 2);
    silent_from[dropped] = stage;
    ck_assert_int_eq(run_until(stage + 1), 0);
    secagg_server_request(server, 0, &request);
    ck_assert_int_eq(secagg_client_on_request(clients[0], request.bytes, request.len, &reply),
                     dropped == 3 ? SECAGG_EGROUP : 0);
}
END_TEST

START_TEST(client__refuses_labels_that_do_not_fit_its_group)
{
    static const uint8_t labels[] = {0, 0, 2, 2};
    struct secagg_message reply;

    open_round(_i == 0 ? 4 : 5, 3, VALUES);
    secagg_client_set_groups(clients[0], labels, 4, _i == 0 ? 3 : 2);
    secagg_server_request(server, 0, &request);
    ck_assert_int_eq(secagg_client_on_request(clients[0], request.bytes, request.len, &reply),
                     SECAGG_EGROUP);
}
END_TEST

START_TEST(client__never_reveals_the_other_share_or_masks_twice)
{
    uint8_t *survivors = request_in(SECAGG_UNMASK);

    ck_assert_int_eq(secagg_client_mask(clients[0], &inputs[1], mean), SECAGG_ESTALE);
    ck_assert_uint_eq(reply_of(0)->len, SECAGG_HEADER_LEN + 5 * SECRET_LEN);
    survivors[0] = 0x0f;
    expect_refusal(SECAGG_ESTALE);
}
END_TEST

START_TEST(client__refuses_changed_keys_and_changed_or_reflected_boxes)
{
    const size_t at = sizeof(struct secagg_set);
    uint8_t *body;

    request_in(SECAGG_SHARES)[at] ^= 1;
    expect_refusal(SECAGG_EMESSAGE);
    memset(request_in(SECAGG_SHARES) + at + sizeof(struct secagg_keys), 0, SECRET_LEN);
    expect_refusal(SECAGG_ESHARE);
    request_in(SECAGG_INPUT)[at] ^= 1;
    expect_refusal(SECAGG_ESHARE);
    body = request_in(SECAGG_INPUT);
    memcpy(body + at, replies[SECAGG_SHARES][0].bytes + SECAGG_HEADER_LEN, SECAGG_BOX_LEN);
    expect_refusal(SECAGG_ESHARE);
}
END_TEST

/* A huge weight limit for all clients but one would round their inputs to zero. */
START_TEST(client__notices_that_its_peers_got_different_parameters)
{
    struct secagg_message reply;

    request_in(SECAGG_KEYS)[sizeof params.value_count + 5] = 1;
    ck_assert_int_eq(secagg_client_on_request(clients[0], request.bytes, request.len, &reply), 0);
    ck_assert_int_eq(deliver(0, &reply), 0);
    ck_assert_int_eq(run_until(SECAGG_INPUT), 0);
    secagg_server_request(server, 0, &request);
    expect_refusal(SECAGG_ESHARE);
}
END_TEST

START_TEST(server__bad_repeated_and_late_replies_change_nothing)
{
    enum secagg_stage stage = (enum secagg_stage)_i;
    struct secagg_message *reply, *late;

    request_in(stage);
    ck_assert_int_eq(deliver(0, &request), SECAGG_EMESSAGE);
    late = reply_of(4);
    silent_from[4] = stage;
    reply = reply_of(0);
    for (size_t len = 0; len <= reply->len + 1; len += len + 1 == reply->len ? 2 : 1)
        ck_assert_int_eq(secagg_server_on_reply(server, 0, reply->bytes, len), SECAGG_EMESSAGE);
    ck_assert_int_eq(deliver(1, reply), SECAGG_EMESSAGE);
    reply->bytes[0]++;
    ck_assert_int_eq(deliver(0, reply), SECAGG_ESTALE);
    reply->bytes[0]--;
    ck_assert_int_eq(deliver(0, reply), 0);
    ck_assert_int_eq(deliver(0, reply), SECAGG_ESTALE);
    ck_assert_int_eq(run_until(stage + 1), 0);
    ck_assert_int_eq(deliver(4, late), SECAGG_ESTALE);
    expect_sum_or_abort();
}
END_TEST

START_TEST(server__a_wrong_share_of_either_kind_aborts)
{
    struct secagg_message *reply;

    open_round(3, 2, 4);
    silent_from[1] = SECAGG_INPUT;
    ck_assert_int_eq(run_until(SECAGG_UNMASK), 0);
    reply = reply_of(0);
    reply->bytes[SECAGG_HEADER_LEN + _i * SECRET_LEN + 9] ^= 1;
    ck_assert_int_eq(deliver(0, reply), 0);
    ck_assert_int_eq(run_until(SECAGG_DONE), SECAGG_ESHARE);
}
END_TEST

START_TEST(secagg__seeds_do_not_repeat_or_expose_the_state)
{
    uint8_t state[SECAGG_SEED_LEN] = {1}, first[SECAGG_SEED_LEN], second[SECAGG_SEED_LEN];

    secagg_next_seed(state, first);
    ck_assert_mem_ne(first, state, sizeof state);
    secagg_next_seed(state, second);
    ck_assert_mem_ne(first, second, sizeof state);
}
END_TEST

/* secagg_reference.py derives the digest independently. */
START_TEST(secagg__golden_replies)
{
    uint8_t digest[SECRET_LEN] = {0};
    char hex[2 * SECRET_LEN + 1];

    open_round(3, 2, 2085);
    silent_from[2] = SECAGG_INPUT;
    ck_assert_int_eq(run_until(SECAGG_DONE), 0);
    for (size_t stage = 0; stage < STAGES; stage++)
        secret_derive(digest, "reply", replies[stage][1].bytes, replies[stage][1].len, digest);
    for (size_t i = 0; i < SECRET_LEN; i++)
        (void)snprintf(hex + 2 * i, 3, "%02x", digest[i]);
    ck_assert_str_eq(hex, "624b14b74db6509c7cfc26f16625fe2f3a3a68efe3215240df26449f183af40c");
}
END_TEST

int main(void)
{
    Suite *suite = suite_create("secagg");
    TCase *tcase = tcase_create("secagg");
    SRunner *runner;
    int failed;

    tcase_add_checked_fixture(tcase, secret_init, close_round);
    tcase_add_test(tcase, secagg__every_drop_out_pattern_of_three_gives_the_plain_sum_or_aborts);
    tcase_add_loop_test(tcase, secagg__two_of_five_may_drop_out_in_any_stages_but_not_three, 0,
                        STAGES * STAGES);
    tcase_add_loop_test(tcase, secagg__one_round_survives_drop_outs_in_all_stages, 0, 2);
    tcase_add_test(tcase, secagg__extremes_are_clipped_and_counted);
    tcase_add_test(tcase, secagg__a_void_input_hides_the_other_values_and_keeps_the_totals);
    tcase_add_test(tcase, fixed__no_client_count_overflows_at_the_clip);
    tcase_add_loop_test(tcase, secagg__weights_beyond_the_limit_abort, 0, 2);
    tcase_add_loop_test(tcase, shamir__the_threshold_recovers_and_one_share_less_does_not, 0, 4);
    tcase_add_test(tcase, secagg__both_sides_refuse_unsafe_parameters);
    tcase_add_loop_test(tcase, client__refuses_a_list_that_is_short_or_omits_it_or_grows,
                        SECAGG_SHARES, STAGES);
    tcase_add_loop_test(tcase, client__refuses_a_list_that_splits_a_group, 0, 2 * SECAGG_UNMASK);
    tcase_add_loop_test(tcase, client__refuses_labels_that_do_not_fit_its_group, 0, 2);
    tcase_add_test(tcase, client__never_reveals_the_other_share_or_masks_twice);
    tcase_add_test(tcase, client__refuses_changed_keys_and_changed_or_reflected_boxes);
    tcase_add_test(tcase, client__notices_that_its_peers_got_different_parameters);
    tcase_add_loop_test(tcase, server__bad_repeated_and_late_replies_change_nothing, 0, STAGES);
    tcase_add_loop_test(tcase, server__a_wrong_share_of_either_kind_aborts, 0, 2);
    tcase_add_test(tcase, secagg__seeds_do_not_repeat_or_expose_the_state);
    tcase_add_test(tcase, secagg__golden_replies);
    suite_add_tcase(suite, tcase);
    runner = srunner_create(suite);
    srunner_run_all(runner, CK_NORMAL);
    failed = srunner_ntests_failed(runner);
    srunner_free(runner);
    return failed ? EXIT_FAILURE : EXIT_SUCCESS;
}
