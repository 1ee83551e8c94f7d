/* SPDX-License-Identifier: MIT */
#include "scene.h"

#include <check.h>
#include <stdlib.h>
#include <string.h>

static const uint64_t second = 1000000000;

static struct rdt_addr address(uint8_t last)
{
    return rdt_addr_v4(10, 0, 0, last, 7171);
}

static void use_name(void)
{
    ck_assert(worker_config_set_coordinator(&scene.worker, "desk:7171", NULL, 0));
    scene.worker.resolver = &scene_resolver;
}

static void begin(void)
{
    if (!scene.worker.resolver)
        ck_assert(worker_config_set_coordinator(&scene.worker, "10.0.0.1:7171", NULL, 0));
    scene.name = address(1);
    scene_start_coordinator(address(1));
    scene_start_node();
    scene_run(1);
}

static void cut(double seconds)
{
    scene.node.is_deaf = scene.node.is_mute = true;
    scene_run(seconds);
    scene.node.is_deaf = scene.node.is_mute = false;
}

static void assert_logged(const struct machine *machine, const char *text, unsigned count)
{
    ck_assert_msg(scene_count(machine, text) == count, "expected %u of \"%s\" in:\n%s", count, text,
                  machine->log);
}

/* After so many joins, messages flow and none is missing. */
static void assert_works(uint32_t joins)
{
    const uint32_t before = scene.answered;

    ck_assert_msg(scene.ups == joins, "%u joins:\n%s%s", scene.ups, scene.coordinator.log,
                  scene.node.log);
    ck_assert_uint_eq(scene.life->members.able, 1);
    scene_run(1);
    ck_assert_uint_gt(scene.answered, before);
    ck_assert_uint_ge(scene.answered + 1, scene.sent);
}

/* ---------- absence ---------- */

START_TEST(absence__an_outage_costs_no_connection_and_no_message)
{
    static const double seconds[] = {4, 16, 290};

    begin();
    for (unsigned i = 1; i <= 2; i++) {
        cut(seconds[_i]);
        ck_assert(scene.member->absent);
        scene_run(1);
        assert_works(1);
        assert_logged(&scene.coordinator, "lost node=n reason=silent", i);
        assert_logged(&scene.coordinator, "returned node=n", i);
        assert_logged(&scene.node, "returned coordinator", i);
    }
    scene_run(15);
    assert_logged(&scene.coordinator, "dropped", 0);
    ck_assert_uint_eq(scene.halts, 0);
}
END_TEST

START_TEST(absence__both_sides_follow_dead_ms)
{
    scene.run.members.silence_ns = 60 * second;
    scene.worker.wait_ns = 5 * second;
    begin();
    cut(59);
    scene_run(1);
    assert_works(1);
    assert_logged(&scene.coordinator, "lost", 0);
    assert_logged(&scene.node, "lost", 0);
    cut(64);
    ck_assert(scene.member->absent);
    ck_assert(!scene.node.process.exited);
    cut(2);
    ck_assert_int_eq(scene.node.process.code, WORKER_NOT_STARTED);
}
END_TEST

START_TEST(absence__ends_after_minutes_and_the_node_joins_again)
{
    begin();
    cut(310);
    ck_assert_uint_eq(scene.downs, 1);
    assert_logged(&scene.coordinator, "lost node=n", 1);
    assert_logged(&scene.coordinator, "dropped node=n reason=silent", 1);
    scene_run(2);
    assert_works(2);
}
END_TEST

START_TEST(absence__a_joining_node_keeps_its_connection)
{
    ck_assert(worker_config_set_coordinator(&scene.worker, "10.0.0.1:7171", NULL, 0));
    scene_start_coordinator(address(1));
    scene_start_node();
    while (scene.life->members.all[0].state != MEMBER_JOINING)
        scene_run(0.0001);
    scene.node.is_mute = true;
    scene_run(8);
    scene.node.is_mute = false;
    scene_run(2);
    assert_works(1);
    assert_logged(&scene.coordinator, "joining node=n", 1);
}
END_TEST

START_TEST(absence__the_goodbye_waits_for_a_node_that_has_returned_before)
{
    begin();
    cut(4);
    scene_run(2);
    cut(_i ? 3 : 0.5);
    lifecycle_fail(scene.life, EXIT_DONE, "done");
    cut(4);
    scene_run(5);
    ck_assert(scene.coordinator.process.exited);
    ck_assert(scene.node.process.exited);
    ck_assert_int_eq(scene.node.process.code, WORKER_DONE);
}
END_TEST

START_TEST(absence__a_node_that_only_sends_is_absent)
{
    begin();
    scene.node.is_deaf = true;
    scene_run(3);
    ck_assert(scene.member->absent);
    scene.node.is_deaf = false;
    scene_run(1);
    assert_works(1);
}
END_TEST

START_TEST(absence__a_paused_process_does_not_blame_the_other)
{
    struct machine *paused = _i ? &scene.coordinator : &scene.node;

    scene.worker.wait_ns = _i ? UINT64_MAX : second;
    begin();
    paused->is_paused = paused->is_deaf = true;
    scene_run(60);
    paused->is_paused = paused->is_deaf = false;
    scene_run(1);
    assert_works(1);
    assert_logged(paused, "lost", 0);
}
END_TEST

START_TEST(absence__an_exited_node_is_lost_at_once)
{
    scene.run.members.silence_ns = 60 * second;
    begin();
    scene.node.sends_icmp = true;
    member_end(&scene.node.process);
    scene_run(0.5);
    assert_logged(&scene.coordinator, "lost node=n reason=process-ended", 1);
    assert_logged(&scene.coordinator, "memory", 0);
}
END_TEST

/* ---------- addresses ---------- */

START_TEST(addresses__a_restarted_coordinator_is_found_whatever_dead_ms_is)
{
    static const double down_s[] = {0.1, 100};

    scene.run.members.silence_ns = 600 * second;
    begin();
    scene.coordinator.sends_icmp = _i / 2;
    member_end(&scene.coordinator.process);
    scene_run(down_s[_i % 2]);
    scene_start_coordinator(address(1));
    scene_run(4);
    assert_works(2);
}
END_TEST

START_TEST(addresses__the_connection_follows_either_side)
{
    struct machine *mover = _i ? &scene.coordinator : &scene.node;

    begin();
    mover->process.addr = address(99);
    scene_run(1);
    assert_works(1);
    assert_logged(&scene.coordinator, "moved node=n peer=10.0.0.99:7171", !_i);
    ck_assert(rdt_addr_equal(&scene.member->peer, &scene.node.process.addr));
    scene_start_coordinator(scene.coordinator.process.addr);
    scene_run(15);
    assert_works(2);
}
END_TEST

/* The node's NAT drops packets from the new address until the node has dialled it. */
START_TEST(addresses__a_coordinator_that_moved_is_found_by_its_name)
{
    scene.run.members.silence_ns = 600 * second;
    scene.node.filters = true;
    use_name();
    begin();
    scene.name = scene.coordinator.process.addr = address(2);
    scene_run(8);
    assert_works(1);
}
END_TEST

START_TEST(addresses__a_node_replaces_itself_when_both_sides_have_moved)
{
    scene.run.members.silence_ns = 600 * second;
    use_name();
    begin();
    scene.name = scene.coordinator.process.addr = address(2);
    scene.node.process.addr = address(99);
    scene_run(9);
    assert_works(2);
    assert_logged(&scene.coordinator, "lost node=n reason=replaced", 1);
    assert_logged(&scene.coordinator, "refused", 0);
}
END_TEST

START_TEST(names__are_resolved_until_the_wait_ends)
{
    use_name();
    scene.worker.wait_ns = 60 * second;
    scene_start_node();
    scene_run(50);
    assert_logged(&scene.node, "no such name; retrying", 1);
    ck_assert_uint_le(scene.lookups, 15);
    scene.name = _i ? address(1) : scene.name;
    scene_start_coordinator(address(1));
    scene_run(11);
    if (_i)
        assert_works(1);
    else
        ck_assert_str_eq(scene.node.process.text,
                         "no coordinator at desk:7171 within 60 s (no such name)");
}
END_TEST

START_TEST(names__a_failing_name_server_leaves_the_known_address)
{
    use_name();
    begin();
    scene.name.port = 0;
    scene.lookups_hang = _i;
    member_end(&scene.coordinator.process);
    scene_run(30);
    scene_start_coordinator(address(1));
    scene_run(4);
    assert_works(2);
}
END_TEST

START_TEST(names__malformed_addresses_are_refused_without_a_lookup)
{
    static const char *const bad[] = {"",      "desk",       "desk:",   "desk:0",  "desk:65536",
                                      "::1:7", "10.0.0.1:0", "desk:7x", "desk:-7", "[::1]"};
    char why[128], long_name[400];

    for (size_t i = 0; i < sizeof bad / sizeof *bad; i++) {
        ck_assert(!worker_config_set_coordinator(&scene.worker, bad[i], why, sizeof why));
        ck_assert_ptr_nonnull(strstr(why, "allowed: "));
    }
    memset(long_name, 'a', sizeof long_name);
    memcpy(long_name + sizeof long_name - 3, ":7", 3);
    ck_assert(!worker_config_set_coordinator(&scene.worker, long_name, why, sizeof why));
    ck_assert(worker_config_set_coordinator(&scene.worker, "[::1]:7", why, sizeof why));
    ck_assert_ptr_null(scene.worker.resolver);
    ck_assert(worker_config_set_coordinator(&scene.worker, "[fe80::1%lo]:7", why, sizeof why));
}
END_TEST

/* ---------- memory ---------- */

START_TEST(memory__a_failure_while_preparing_reaches_the_last_line)
{
    scene.run.wait_ns = 5 * second;
    scene.prepare_error = "not enough memory for the samples";
    begin();
    ck_assert_int_eq(scene.node.process.code, WORKER_NOT_STARTED);
    assert_logged(&scene.coordinator, "node=n reason=\"not enough memory for the samples\"", 1);
    assert_logged(&scene.coordinator, "lost node=n reason=out-of-memory", 1);
    scene_run(5);
    ck_assert_ptr_nonnull(strstr(scene.coordinator.process.text, "node n ran out of memory"));
}
END_TEST

START_TEST(memory__a_failure_in_mid_run_is_reported_and_the_node_returns)
{
    begin();
    scene.message_error = _i ? "not enough memory to evaluate" : "a different error";
    scene_run(2);
    assert_logged(&scene.coordinator, "lost node=n reason=out-of-memory", (unsigned)_i);
    assert_works(2);
}
END_TEST

START_TEST(memory__a_kill_is_inferred_from_the_last_metrics)
{
    begin();
    scene.member->metrics[METRIC_RESIDENT_BYTES] = 1000 << 20;
    scene.member->metrics[METRIC_FREE_BYTES] = (_i ? 10 : 100) << 20;
    scene.node.sends_icmp = true;
    member_end(&scene.node.process);
    scene_run(1);
    assert_logged(&scene.coordinator, "lack of memory: it last used 1000 MiB", (unsigned)_i);
}
END_TEST

/* ---------- --stay ---------- */

START_TEST(stay__takes_one_job_after_another_until_it_is_drained)
{
    scene.worker.stays = true;
    begin();
    for (unsigned jobs = 1; jobs <= 3; jobs++) {
        lifecycle_fail(scene.life, EXIT_DONE, "done");
        scene_run(30);
        assert_logged(&scene.node, "the run is over; waiting for the next job", jobs);
        scene_start_coordinator(address(1));
        scene_run(2);
        assert_works(jobs + 1);
    }
    scene.member->must_drain = true;
    scene_run(1);
    ck_assert(scene.node.process.exited);
    ck_assert_int_eq(scene.node.process.code, WORKER_DONE);
}
END_TEST

START_TEST(stay__skips_a_job_that_it_cannot_run)
{
    scene.worker.stays = true;
    scene.prepare_error = "the model is invalid";
    begin();
    scene.prepare_error = NULL;
    scene_run(30);
    assert_logged(&scene.coordinator, "joining node=n", 1);
    scene_start_coordinator(address(1));
    scene_run(6);
    assert_works(1);
}
END_TEST

int main(void)
{
    Suite *suite = suite_create("membership");
    TCase *tcase = tcase_create("membership");

    tcase_add_checked_fixture(tcase, scene_open, scene_close);
    tcase_set_timeout(tcase, 60);
    tcase_add_loop_test(tcase, absence__an_outage_costs_no_connection_and_no_message, 0, 3);
    tcase_add_test(tcase, absence__both_sides_follow_dead_ms);
    tcase_add_test(tcase, absence__ends_after_minutes_and_the_node_joins_again);
    tcase_add_test(tcase, absence__a_joining_node_keeps_its_connection);
    tcase_add_loop_test(tcase, absence__the_goodbye_waits_for_a_node_that_has_returned_before, 0,
                        2);
    tcase_add_test(tcase, absence__a_node_that_only_sends_is_absent);
    tcase_add_loop_test(tcase, absence__a_paused_process_does_not_blame_the_other, 0, 2);
    tcase_add_test(tcase, absence__an_exited_node_is_lost_at_once);
    tcase_add_loop_test(tcase, addresses__a_restarted_coordinator_is_found_whatever_dead_ms_is, 0,
                        4);
    tcase_add_loop_test(tcase, addresses__the_connection_follows_either_side, 0, 2);
    tcase_add_test(tcase, addresses__a_coordinator_that_moved_is_found_by_its_name);
    tcase_add_test(tcase, addresses__a_node_replaces_itself_when_both_sides_have_moved);
    tcase_add_loop_test(tcase, names__are_resolved_until_the_wait_ends, 0, 2);
    tcase_add_loop_test(tcase, names__a_failing_name_server_leaves_the_known_address, 0, 2);
    tcase_add_test(tcase, names__malformed_addresses_are_refused_without_a_lookup);
    tcase_add_test(tcase, memory__a_failure_while_preparing_reaches_the_last_line);
    tcase_add_loop_test(tcase, memory__a_failure_in_mid_run_is_reported_and_the_node_returns, 0, 2);
    tcase_add_loop_test(tcase, memory__a_kill_is_inferred_from_the_last_metrics, 0, 2);
    tcase_add_test(tcase, stay__takes_one_job_after_another_until_it_is_drained);
    tcase_add_test(tcase, stay__skips_a_job_that_it_cannot_run);
    suite_add_tcase(suite, tcase);

    SRunner *runner = srunner_create(suite);

    srunner_run_all(runner, CK_NORMAL);
    const int failed = srunner_ntests_failed(runner);

    srunner_free(runner);
    return failed ? EXIT_FAILURE : EXIT_SUCCESS;
}
