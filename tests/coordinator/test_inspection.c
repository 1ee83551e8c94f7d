/* SPDX-License-Identifier: MIT */
#include "bench.h"

#include <cluster/proto/probe.h>
#include <coordinator/membership/inspection.h>

#include <check.h>

static struct message inspect(uint32_t idx, uint32_t protocol)
{
    feed((struct input){.kind = IN_CONNECTED, .conn = conn_of(idx), .incoming = true});
    hear(idx, (struct message){.kind = MSG_INSPECT, .inspect.protocol = protocol}, NULL, 0);
    return must(actions_sent(&bench.actions, MSG_INSPECTED))->head;
}

START_TEST(inspection__leaves_a_running_job_alone_and_has_a_budget)
{
    const struct message probe = {.kind = MSG_PROBE, .probe.answer_bytes = PROBE_LEN_MAX};

    open_running(1);
    const uint64_t view = bench.life->members.view;

    ck_assert_uint_eq(inspect(1, MESSAGE_PROTOCOL).inspected.allowed_probes, PROBE_BULK_BUSY);
    for (int i = 0; i < 2 * PROBE_BULK_BUSY + PROBE_OTHERS; i++) {
        hear(1, probe, NULL, 0);
        ck_assert_uint_eq(must(actions_sent(&bench.actions, MSG_PROBED))->body_len, PROBE_LEN_MAX);
    }
    hear(1, probe, NULL, 0);
    ck_assert(!sent(MSG_PROBED) && did(ACT_ABORT));
    lose(1);
    ck_assert_uint_eq(bench.life->members.view, view);
    ck_assert_uint_eq(bench.life->members.able, 1);
    ck_assert(!said("lost"));
    expect_exit(EXIT_DONE);
    close_bench();
}
END_TEST

START_TEST(inspection__allows_only_valid_probes)
{
    open_bench(1);
    inspect(0, MESSAGE_PROTOCOL);
    ready(0);
    ck_assert(did(ACT_ABORT) && bench.life->members.able == 0);
    inspect(1, MESSAGE_PROTOCOL);
    hear(1, (struct message){.kind = MSG_PROBE, .probe.answer_bytes = PROBE_LEN_MAX + 1}, NULL, 0);
    ck_assert(!sent(MSG_PROBED) && did(ACT_ABORT));
    close_bench();
}
END_TEST

START_TEST(inspection__is_limited_by_version_number_and_time)
{
    configure_bench(&bench_config, 1);
    bench.config.lifecycle.wait_ns *= 10;
    start_bench();
    ck_assert_uint_eq(inspect(0, MESSAGE_PROTOCOL + 1).inspected.protocol, MESSAGE_PROTOCOL);
    ck_assert(!sent(MSG_WELCOME) && did(ACT_CLOSE));
    for (uint32_t i = 1; i <= INSPECTIONS_MAX; i++)
        ck_assert_uint_eq(inspect(i, MESSAGE_PROTOCOL).inspected.allowed_probes, PROBE_BULK_IDLE);
    ck_assert_uint_eq(inspect(INSPECTIONS_MAX + 1, MESSAGE_PROTOCOL).inspected.allowed_probes, 0);
    pass_seconds(121);
    ck_assert_uint_eq(must(did(ACT_ABORT))->conn.slot, 1);
    close_bench();
}
END_TEST

int main(void)
{
    Suite *suite = suite_create("inspection");
    TCase *tcase = tcase_create("inspection");
    SRunner *runner = srunner_create(suite);

    suite_add_tcase(suite, tcase);
    tcase_add_test(tcase, inspection__leaves_a_running_job_alone_and_has_a_budget);
    tcase_add_test(tcase, inspection__allows_only_valid_probes);
    tcase_add_test(tcase, inspection__is_limited_by_version_number_and_time);
    srunner_run_all(runner, CK_NORMAL);
    const int failed = srunner_ntests_failed(runner);
    srunner_free(runner);
    return failed ? EXIT_FAILURE : EXIT_SUCCESS;
}
