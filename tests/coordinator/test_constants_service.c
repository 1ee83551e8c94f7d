/* SPDX-License-Identifier: MIT */
#include "bench.h"

#include <check.h>

static const uint8_t constants[BODY_MAX + 8];

static void join_and_ask(size_t len)
{
    open_bench(2);
    bench.life->config.constants = constants;
    bench.life->config.constants_len = len;
    join(0, 1);
    ready(0);
    join(1, 2);
    hear(1, (struct message){.kind = MSG_WANT_CONSTANTS}, NULL, 0);
}

START_TEST(constants__are_lent_once)
{
    join_and_ask(sizeof constants);
    ck_assert_uint_eq(bench.actions.count, 2);
    ck_assert_ptr_eq(bench.actions.items[1].body, constants + BODY_MAX);
    ck_assert_uint_eq(bench.actions.items[1].body_len, 8);
    hear(1, (struct message){.kind = MSG_WANT_CONSTANTS}, NULL, 0);
    ck_assert(!sent(MSG_CONSTANTS));
    must(did(ACT_ABORT));
    close_bench();
}
END_TEST

START_TEST(constants__cannot_be_requested_if_there_are_none)
{
    join_and_ask(0);
    ck_assert(!sent(MSG_CONSTANTS));
    must(did(ACT_ABORT));
    close_bench();
}
END_TEST

/* The bench gives a node 50 s to prepare. */
START_TEST(constants__each_delivered_piece_restarts_the_time_to_prepare)
{
    join_and_ask(sizeof constants);
    const struct action piece = *must(actions_sent(&bench.actions, MSG_CONSTANTS));

    pass_seconds(40);
    feed((struct input){
        .kind = IN_RELEASED, .conn = conn_of(1), .head = piece.head, .user = piece.user});
    pass_seconds(49);
    ck_assert_ptr_null(did(ACT_ABORT));
    pass_seconds(2);
    ck_assert_uint_eq(must(did(ACT_ABORT))->conn.slot, 1);
    close_bench();
}
END_TEST

int main(void)
{
    Suite *suite = suite_create("constants");
    TCase *tcase = tcase_create("constants");
    SRunner *runner = srunner_create(suite);

    suite_add_tcase(suite, tcase);
    tcase_add_test(tcase, constants__are_lent_once);
    tcase_add_test(tcase, constants__cannot_be_requested_if_there_are_none);
    tcase_add_test(tcase, constants__each_delivered_piece_restarts_the_time_to_prepare);
    srunner_run_all(runner, CK_NORMAL);
    const int failed = srunner_ntests_failed(runner);

    srunner_free(runner);
    return failed ? EXIT_FAILURE : EXIT_SUCCESS;
}
