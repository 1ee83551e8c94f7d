/* SPDX-License-Identifier: MIT */
#include "bench.h"

#include <cluster/proto/panels.h>

#include <check.h>

static void reconnect(void)
{
    feed((struct input){.kind = IN_CLOSED, .conn = bench.conn, .reason = RDT_CLOSED_DEAD});
    while (bench.jobs_count > 0) {
        compute();
        ck_assert_ptr_null(did(ACT_SEND));
    }
    bench.now += UINT64_C(5000000000);
    tick();
    connect_bench();
}

static void welcome(enum message_purpose purpose)
{
    const struct message head = {.kind = MSG_WELCOME,
                                 .welcome = {.protocol = MESSAGE_PROTOCOL, .purpose = purpose}};
    uint8_t body[BLOCK_BODY_MAX];
    const size_t len = block_welcome_encode(&(struct block_welcome){.kernel = "Haswell"}, body);

    if (purpose == PURPOSE_PRODUCT)
        hear(head, body, len, NULL);
    else
        hear(head, bench.problem->welcome, bench.problem->welcome_len, NULL);
}

static uint64_t fingerprint_in_ready(void)
{
    struct body_ready ready;

    compute();
    const struct action *send = must(sent(MSG_READY));
    ck_assert(body_ready_decode(&ready, send->body, send->body_len));
    return ready.fingerprint;
}

START_TEST(job__a_node_changes_its_job_with_the_coordinator)
{
    prepare();
    reconnect();
    welcome(PURPOSE_PRODUCT);
    ck_assert_uint_ne(fingerprint_in_ready(), bench.problem->fingerprint);
    ck_assert_uint_eq(bench.jobs_count, 1);
    ck_assert_int_eq(bench.jobs[0]->kind, JOB_BLOCKS);
    reconnect();
    welcome(PURPOSE_TRAINING);
    ck_assert_uint_eq(fingerprint_in_ready(), bench.problem->fingerprint);
    ck_assert_uint_eq(bench.jobs_count, 0);
}
END_TEST

START_TEST(job__a_matrix_node_forgets_its_operands_with_the_connection)
{
    static const uint8_t half[PANEL_PART_LEN];
    struct message head = {.kind = MSG_OPERAND, .operand.panel_bytes = 2 * sizeof half};

    tick();
    connect_bench();
    welcome(PURPOSE_PRODUCT);
    compute();
    hear(head, half, sizeof half, NULL);
    ck_assert_ptr_null(did(ACT_ABORT));
    reconnect();
    welcome(PURPOSE_PRODUCT);
    compute();
    head.operand.offset_bytes = sizeof half;
    hear(head, half, sizeof half, NULL);
    ck_assert_ptr_nonnull(did(ACT_ABORT));
}
END_TEST

int main(void)
{
    Suite *suite = suite_create("job");
    TCase *tests = tcase_create("job");
    SRunner *runner = srunner_create(suite);

    tcase_set_timeout(tests, 60);
    tcase_add_checked_fixture(tests, open_bench, close_bench);
    tcase_add_test(tests, job__a_node_changes_its_job_with_the_coordinator);
    tcase_add_test(tests, job__a_matrix_node_forgets_its_operands_with_the_connection);
    suite_add_tcase(suite, tests);
    srunner_run_all(runner, CK_NORMAL);
    const int failed = srunner_ntests_failed(runner);

    srunner_free(runner);
    return failed ? EXIT_FAILURE : EXIT_SUCCESS;
}
