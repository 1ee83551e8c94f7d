/* SPDX-License-Identifier: MIT */
/* What real runs of `matmul` cannot show reliably: each bottleneck, and a disk that fails to sync.
 */
#include <check.h>
#include <errno.h>
#include <fcntl.h>
#include <stdlib.h>
#include <unistd.h>

#include <coordinator/matmul/advice.h>
#include <coordinator/matmul/journal_writer.h>
#include <coordinator/matmul/tracker.h>

#define S UINT64_C(1000000000)

/* Four nodes and two threads of the coordinator work for ten seconds, and send 1000 bytes. */
static const struct {
    const char *kind;
    struct product_load load;
} loads[] = {
    {"compute", {.usage = {.node_ns = 36 * S}, .link_busy_s = 10}},
    {"compute", {.usage = {.node_ns = 36 * S, .fallback_bytes = 700}, .link_busy_s = 3}},
    {"network", {.usage = {.node_ns = 12 * S, .fallback_bytes = 50}, .link_busy_s = 9}},
    {"network", {.usage = {.result_bytes = 9000}, .link_busy_s = 1, .link_rate = 1000}},
    {"relay", {.usage = {.node_ns = 12 * S, .fallback_bytes = 700}, .link_busy_s = 9}},
    {"disk", {.usage = {.node_ns = 12 * S, .read_ns = 18 * S}, .link_busy_s = 3}},
    {"disk", {.usage = {.node_ns = 36 * S}, .closing_s = 30}},
    {"check", {.usage = {.node_ns = 20 * S, .check_ns = 18 * S}, .link_busy_s = 3}},
    {"cores", {.usage = {.node_ns = 36 * S}, .shares_cores = true}},
    {"cores", {.link_busy_s = 9, .shares_cores = true, .link_is_cpu = true}},
    {"network", {.link_busy_s = 9, .shares_cores = true}},
    {"none", {.usage = {.node_ns = 8 * S}, .link_busy_s = 2}},
};

START_TEST(advice__names_the_resource_that_the_others_wait_for)
{
    struct product_load load = loads[_i].load;

    load.nodes = 4;
    load.threads = 2;
    load.seconds = 10;
    load.tiles = 64;
    load.bytes_sent = 1000;
    ck_assert_str_eq(advice_find_limit(&load).kind, loads[_i].kind);
}

START_TEST(advice__asks_for_memory_only_if_operands_are_sent_again)
{
    struct product_load load = {
        .nodes = 4, .seconds = 10, .link_busy_s = 9, .tiles = 64, .bytes_needed = 1000};

    load.bytes_sent = _i == 0 ? 1100 : 3000;
    const struct product_limit limit = advice_find_limit(&load);
    ck_assert_int_eq(strstr(limit.text, "--memory") != NULL, _i);
}

START_TEST(tracker__a_dip_neither_lowers_progress_nor_raises_speed)
{
    struct tracker tracker = {.flops = 8e9};

    tracker_on_progress(&tracker, 0.5, 1);
    tracker_on_progress(&tracker, 0.25, 0);
    ck_assert_double_eq_tol(tracker.status.progress, 0.5, 1e-9);
    tracker_on_progress(&tracker, 0.5, 0);
    ck_assert_double_eq_tol(tracker.status.gflops, 4, 1e-9);
}

/* The second run keeps its tiles in /dev/null, which cannot be synced. */
START_TEST(journal_writer__records_only_tiles_that_are_on_the_disk)
{
    const bool can_sync = _i == 0;
    char output[] = "/tmp/gradwire-journal-XXXXXX";
    const int file = mkstemp(output), device = open("/dev/null", O_WRONLY | O_CLOEXEC);
    struct product_dir dir = {.is_open = false};
    struct tile_plan plan = {.head.tiles = 3};
    const struct stored_tiles none = {(bool[3]){false}, (uint64_t[3]){0}};
    struct journal_writer *writer;
    uint64_t recorded = 0;

    tile_journal_seal(&plan.head);
    ck_assert(product_dir_locate(&dir, output) && product_dir_open(&dir));
    ck_assert_int_eq(journal_writer_reset(&dir, &plan, &none), 0);
    ck_assert_int_eq(journal_writer_open(&writer, &dir, &plan.head, can_sync ? file : device), 0);
    ck_assert_int_eq(journal_writer_add(writer, 2, 0), 0);
    ck_assert_int_eq(journal_writer_close(writer, &recorded), can_sync ? 0 : EINVAL);
    ck_assert_uint_eq(recorded, can_sync);
    ck_assert_int_eq(lseek(dir.journal, 0, SEEK_END), can_sync ? 64 + 24 : 64);

    product_dir_clear(&dir);
    product_dir_close(&dir);
    close(file);
    close(device);
    unlink(output);
}

int main(void)
{
    Suite *suite = suite_create("matmul_command");
    TCase *tests = tcase_create("matmul_command");
    SRunner *runner = srunner_create(suite);

    tcase_set_timeout(tests, 60);
    tcase_add_loop_test(tests, advice__names_the_resource_that_the_others_wait_for, 0,
                        sizeof loads / sizeof *loads);
    tcase_add_loop_test(tests, journal_writer__records_only_tiles_that_are_on_the_disk, 0, 2);
    tcase_add_loop_test(tests, advice__asks_for_memory_only_if_operands_are_sent_again, 0, 2);
    tcase_add_test(tests, tracker__a_dip_neither_lowers_progress_nor_raises_speed);
    suite_add_tcase(suite, tests);
    srunner_run_all(runner, CK_ENV);
    const int failed = srunner_ntests_failed(runner);
    srunner_free(runner);
    return failed == 0 ? EXIT_SUCCESS : EXIT_FAILURE;
}
