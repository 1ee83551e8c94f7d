/* SPDX-License-Identifier: MIT */
#include "bench.h"

#include <nn/tuning.h>

#include <check.h>

enum { CLASSES_MAX = 16 };

static float weights[CLASSES_MAX];

static size_t weights_len(void)
{
    return nn_model_classes(bench.problem->model) * sizeof *weights;
}

/* Connects, and is welcomed to a run whose constants are class weights. */
static void welcome(float first_weight)
{
    static uint8_t body[BODY_MAX];
    struct body_welcome run;

    ck_assert_uint_le(weights_len(), sizeof weights);
    weights[0] = first_weight;
    ck_assert(body_welcome_decode(&run, bench.problem->welcome, bench.problem->welcome_len));
    run.tuning = (struct body_tuning){.constants_len = weights_len(),
                                      .constants_hash = nn_hash64(weights, weights_len()),
                                      .weighs_classes = true};
    bench.now += UINT64_C(5000000000);
    tick();
    connect_bench();
    hear((struct message){.kind = MSG_WELCOME, .welcome.protocol = MESSAGE_PROTOCOL}, body,
         body_welcome_encode(&run, body), NULL);
}

static void hear_piece(size_t from, size_t to)
{
    hear((struct message){.kind = MSG_CONSTANTS,
                          .constants = {.offset_bytes = from, .total_bytes = weights_len()}},
         (const uint8_t *)weights + from, to - from, NULL);
}

static void lose_connection(void)
{
    feed((struct input){.kind = IN_CLOSED, .conn = bench.conn, .reason = RDT_CLOSED_DEAD});
}

static void expect_ready(void)
{
    ck_assert_ptr_null(sent(MSG_WANT_CONSTANTS));
    ck_assert_uint_eq(bench.jobs_count, 1);
    compute();
    must(sent(MSG_READY));
}

START_TEST(constants__are_fetched_again_only_if_they_differ_or_are_incomplete)
{
    welcome(1);
    must(sent(MSG_WANT_CONSTANTS));
    hear_piece(0, 4);
    lose_connection();
    welcome(1);
    must(sent(MSG_WANT_CONSTANTS));
    hear_piece(0, weights_len());
    expect_ready();
    lose_connection();
    welcome(1);
    expect_ready();
    lose_connection();
    welcome(2);
    must(sent(MSG_WANT_CONSTANTS));
}
END_TEST

START_TEST(constants__must_have_the_announced_hash)
{
    welcome(1);
    weights[0] = 2;
    hear_piece(0, weights_len());
    must(did(ACT_ABORT));
    ck_assert_uint_eq(bench.jobs_count, 0);
}
END_TEST

START_TEST(constants__may_take_longer_than_the_node_waits_for_a_coordinator)
{
    welcome(1);
    for (size_t at = 0; at < weights_len(); at += 2) {
        bench.now += UINT64_C(20000000000);
        tick();
        ck_assert_ptr_null(did(ACT_EXIT));
        hear_piece(at, at + 2);
    }
    expect_ready();
}
END_TEST

int main(void)
{
    Suite *suite = suite_create("constants");
    TCase *tests = tcase_create("constants");
    SRunner *runner = srunner_create(suite);

    tcase_set_timeout(tests, 60);
    tcase_add_checked_fixture(tests, open_bench, close_bench);
    tcase_add_test(tests, constants__are_fetched_again_only_if_they_differ_or_are_incomplete);
    tcase_add_test(tests, constants__must_have_the_announced_hash);
    tcase_add_test(tests, constants__may_take_longer_than_the_node_waits_for_a_coordinator);
    suite_add_tcase(suite, tests);
    srunner_run_all(runner, CK_NORMAL);
    const int failed = srunner_ntests_failed(runner);

    srunner_free(runner);
    return failed ? EXIT_FAILURE : EXIT_SUCCESS;
}
