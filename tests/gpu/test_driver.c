/* SPDX-License-Identifier: MIT */
/* What driver.h promises on any device: CUDA's, or with the argument "opencl" OpenCL's. */
#include "rig.h"

#include <check.h>
#include <math.h>
#include <pthread.h>
#include <stdlib.h>
#include <string.h>
#include <sys/wait.h>
#include <unistd.h>

static const struct test_job plain_job = {.from = RIG_INPUT, .to = RIG_OUTPUT, .addend = 0.25};
static enum nn_device_kind kind = NN_DEVICE_CUDA;
static struct rig rig;

static void open_rig(void)
{
    struct nn_error error;
    uint32_t count = 0;

    ck_assert_msg(nn_device_count(kind, &count, &error) == 0, "%s", error.text);
    ck_assert_int_eq(rig_open(&rig, kind, 0), 0);
}

static void close_rig(void)
{
    rig_close(&rig);
}

static void check_ok(int err)
{
    ck_assert_msg(err == 0, "%s", rig.device->error.text);
}

START_TEST(driver__reports_the_device_and_counts_its_memory)
{
    const uint64_t len = 8 << 20, before = nn_device_report(rig.device).used_len;
    struct device_memory *memory = NULL;

    check_ok(rig.driver->allocate(rig.device, len, &memory));
    const struct nn_device_report report = nn_device_report(rig.device);
    ck_assert_str_ne(report.name, "");
    ck_assert_uint_gt(report.processors, 0);
    ck_assert_uint_eq(report.used_len, before + len);
    ck_assert_uint_gt(report.free_len, 0);
    ck_assert_uint_le(report.free_len + report.used_len, report.memory_len);
    ck_assert_uint_eq((uintptr_t)rig.host.bytes % 64, 0);
    rig.driver->release(rig.device, memory);
    ck_assert_uint_eq(nn_device_report(rig.device).used_len, before);
}
END_TEST

START_TEST(driver__refuses_a_device_that_does_not_exist)
{
    struct nn_device *device = NULL;
    struct nn_error error;

    ck_assert_int_eq(nn_device_acquire(&device, kind, 1000, &error), NN_EMISSING);
    ck_assert_ptr_null(device);
    ck_assert_ptr_nonnull(strstr(error.text, " 1000; this machine has "));
}
END_TEST

START_TEST(driver__works_after_an_allocation_that_is_too_large)
{
    const struct launch launch = rig_launch("test_add", plain_job);
    struct device_memory *memory = NULL;

    ck_assert_int_eq(rig.driver->allocate(rig.device, 2 * rig.device->memory_len, &memory),
                     NN_ENOMEM);
    ck_assert_ptr_nonnull(strstr(rig.device->error.text, "too little free memory"));
    check_ok(rig_run(&rig, &launch, 1));
    ck_assert_uint_eq(rig_wrong_sums(&rig, RIG_BLOCKS, 0.25f), 0);
}
END_TEST

START_TEST(driver__works_after_a_block_that_is_too_large)
{
    const struct launch launch = rig_launch("test_add", plain_job);
    uint32_t *limit = _i ? &rig.device->threads_max : &rig.device->shared_floats_max;
    const uint32_t reported = *limit;
    const struct launch copy = rig_launch("test_copy", plain_job);

    *limit = (_i ? copy.threads : copy.shared_floats) - 1;
    ck_assert_uint_gt(reported, *limit);
    ck_assert_int_eq(rig_run(&rig, &copy, 1), NN_EINVAL);
    ck_assert_int_eq(rig.driver->launch(rig.device, rig.memory, &copy), NN_EINVAL);
    ck_assert_ptr_nonnull(strstr(rig.device->error.text, "test_copy needs blocks of"));
    *limit = reported;
    check_ok(rig_run(&rig, &launch, 1));
    ck_assert_uint_eq(rig_wrong_sums(&rig, RIG_BLOCKS, 0.25f), 0);
}
END_TEST

START_TEST(driver__follows_edges_in_a_grid_of_three_dimensions)
{
    const uint32_t after[] = {0, 0};
    struct launch launches[] = {
        rig_launch("test_add", (struct test_job){RIG_INPUT, RIG_MIDDLE, BUG_NONE, 0.25}),
        rig_launch("test_add", (struct test_job){RIG_MIDDLE, RIG_OUTPUT, BUG_NONE, 0.5})};

    for (size_t i = 0; i < 2; i++)
        memcpy(launches[i].grid, (const uint32_t[]){3, 2, 4}, sizeof launches[i].grid);
    launches[1].after = after;
    launches[1].after_count = 2;
    check_ok(rig_run(&rig, launches, 2));
    ck_assert_uint_eq(rig_wrong_sums(&rig, 3 * 2 * 4, 0.75f), 0);
}
END_TEST

START_TEST(driver__has_barriers_and_asynchronous_copies)
{
    const struct launch exchange = rig_launch("test_exchange", plain_job);
    struct launch copy = rig_launch("test_copy", plain_job);

    check_ok(rig_run(&rig, &exchange, 1));
    ck_assert_uint_eq(rig_wrong_exchanges(&rig), 0);
    copy.shared_floats = rig.device->shared_floats_max;
    check_ok(rig_run(&rig, &copy, 1));
    ck_assert_uint_eq(rig_wrong_copies(&rig), 0);
}
END_TEST

START_TEST(driver__rounds_like_the_cpu_and_flushes)
{
    enum { COUNT = RIG_BLOCKS * TEST_THREADS };
    const double factor = 0.1;
    const struct launch launch =
        rig_launch("test_arithmetic", (struct test_job){RIG_INPUT, RIG_OUTPUT, BUG_NONE, factor});

    for (uint32_t i = 0; i < 2 * COUNT; i++)
        rig.floats[RIG_INPUT + i] = (float)(i * 2654435761u >> 8 | 1) * 0x1p-22f;
    check_ok(rig_run(&rig, &launch, 1));
    for (uint32_t i = 0; i < COUNT; i++) {
        const float a = rig.floats[RIG_INPUT + 2 * i], b = rig.floats[RIG_INPUT + 2 * i + 1];
        const volatile float product = a * b;
        const volatile double scaled = a * factor;
        const float expected[TEST_RESULTS] = {product - a,
                                              fmaf(a, b, -a),
                                              a / b,
                                              sqrtf(a),
                                              (float)(factor / sqrt((double)a)),
                                              (float)(scaled - (float)scaled),
                                              0,
                                              0.5f + (float)(i % 4)};

        ck_assert_mem_eq(rig.floats + RIG_OUTPUT + TEST_RESULTS * i, expected, sizeof expected);
    }
}
END_TEST

START_TEST(driver__runs_its_queue_in_order_up_to_each_mark)
{
    enum { ROUNDS = 40 };
    const struct launch launch =
        rig_launch("test_add", (struct test_job){RIG_INPUT, RIG_INPUT, BUG_NONE, 1});

    check_ok(rig.driver->wait(rig.device, 1)); /* which was never set */
    check_ok(rig_run(&rig, &launch, 1));
    for (uint32_t round = 0; round < ROUNDS; round++) {
        const struct device_copy copy = {rig.memory, RIG_INPUT * sizeof(float), &rig.floats[round],
                                         sizeof(float)};

        check_ok(rig.driver->play(rig.device, rig.graph));
        check_ok(rig.driver->download(rig.device, &copy));
        check_ok(rig.driver->mark(rig.device, round % DEVICE_MARKS));
        if (round > 0) {
            check_ok(rig.driver->wait(rig.device, (round - 1) % DEVICE_MARKS));
            ck_assert_float_eq(rig.floats[round - 1], (float)(RIG_INPUT + 1 + round));
        }
    }
}
END_TEST

static void *add_on_thread(void *result)
{
    const struct launch launch = rig_launch("test_add", plain_job);

    *(int *)result = rig_run(&rig, &launch, 1);
    return NULL;
}

START_TEST(driver__serves_a_different_thread)
{
    pthread_t thread;
    int err = NN_EINVAL;

    ck_assert_int_eq(pthread_create(&thread, NULL, add_on_thread, &err), 0);
    pthread_join(thread, NULL);
    check_ok(err);
    ck_assert_uint_eq(rig_wrong_sums(&rig, RIG_BLOCKS, 0.25f), 0);
}
END_TEST

static bool is_refused_everything(void)
{
    const struct device_copy copy = rig_copy(&rig);
    struct nn_device *second = NULL;
    struct nn_error error;
    const bool is_refused =
        rig.driver->upload(rig.device, &copy) == NN_EDEVICE &&
        rig.driver->play(rig.device, rig.graph) == NN_EDEVICE &&
        rig.driver->wait(rig.device, 0) == NN_EDEVICE &&
        nn_device_report(rig.device).free_len == 0 && strstr(rig.device->error.text, "forked") &&
        nn_device_acquire(&second, kind, 0, &error) == NN_EDEVICE && strstr(error.text, "forked");

    rig_close(&rig);
    return is_refused;
}

START_TEST(driver__keeps_a_forked_child_away_from_the_device)
{
    const struct launch launch = rig_launch("test_add", plain_job);
    int status = -1;

    check_ok(rig_run(&rig, &launch, 1));
    check_ok(rig.driver->play(rig.device, rig.graph));
    const pid_t child = fork();
    if (child == 0)
        _exit(is_refused_everything() ? EXIT_SUCCESS : EXIT_FAILURE);
    ck_assert_int_eq(waitpid(child, &status, 0), child);
    ck_assert_int_eq(status, 0);
    check_ok(rig_run(&rig, &launch, 1));
    ck_assert_uint_eq(rig_wrong_sums(&rig, RIG_BLOCKS, 0.25f), 0);
}
END_TEST

START_TEST(driver__names_a_missing_kernel_and_stays_failed)
{
    const struct launch missing = rig_launch("no_such_kernel", plain_job);

    ck_assert_int_eq(rig_run(&rig, &missing, 1), NN_EDEVICE);
    ck_assert_int_eq(rig.driver->mark(rig.device, 0), NN_EDEVICE);
    ck_assert_str_eq(rig.device->error.text, "this build has no kernel named no_such_kernel");
}
END_TEST

static void *use_own_device(void *wrong)
{
    struct rig own;
    const struct launch launch = rig_launch("test_add", plain_job);

    if (rig_open(&own, kind, 0) == 0 && rig_run(&own, &launch, 1) == 0)
        *(uint32_t *)wrong = rig_wrong_sums(&own, RIG_BLOCKS, (float)plain_job.addend);
    rig_close(&own);
    return NULL;
}

/* It has no fixture, so the threads are the first to start the driver. */
START_TEST(driver__starts_in_several_threads_at_once)
{
    enum { THREADS = 4 };
    pthread_t threads[THREADS];
    uint32_t wrong[THREADS];

    for (size_t i = 0; i < THREADS; i++) {
        wrong[i] = UINT32_MAX;
        ck_assert_int_eq(pthread_create(&threads[i], NULL, use_own_device, &wrong[i]), 0);
    }
    for (size_t i = 0; i < THREADS; i++) {
        pthread_join(threads[i], NULL);
        ck_assert_uint_eq(wrong[i], 0);
    }
}
END_TEST

int main(int argc, char **argv)
{
    Suite *suite = suite_create("driver");
    TCase *tests = tcase_create("driver"), *starts = tcase_create("start");

    if (argc > 1 && strcmp(argv[1], "opencl") == 0)
        kind = NN_DEVICE_OPENCL;
    tcase_add_checked_fixture(tests, open_rig, close_rig);
    tcase_add_test(tests, driver__reports_the_device_and_counts_its_memory);
    tcase_add_test(tests, driver__refuses_a_device_that_does_not_exist);
    tcase_add_test(tests, driver__works_after_an_allocation_that_is_too_large);
    tcase_add_loop_test(tests, driver__works_after_a_block_that_is_too_large, 0, 2);
    tcase_add_test(tests, driver__follows_edges_in_a_grid_of_three_dimensions);
    tcase_add_test(tests, driver__has_barriers_and_asynchronous_copies);
    tcase_add_test(tests, driver__rounds_like_the_cpu_and_flushes);
    tcase_add_test(tests, driver__runs_its_queue_in_order_up_to_each_mark);
    tcase_add_test(tests, driver__serves_a_different_thread);
    tcase_add_test(tests, driver__keeps_a_forked_child_away_from_the_device);
    tcase_add_test(tests, driver__names_a_missing_kernel_and_stays_failed);
    tcase_add_loop_test(starts, driver__starts_in_several_threads_at_once, 0, 3);
    suite_add_tcase(suite, tests);
    suite_add_tcase(suite, starts);

    SRunner *runner = srunner_create(suite);
    srunner_run_all(runner, CK_ENV);
    const int failed = srunner_ntests_failed(runner);
    srunner_free(runner);
    return failed ? EXIT_FAILURE : EXIT_SUCCESS;
}
