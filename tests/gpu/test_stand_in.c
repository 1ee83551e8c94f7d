/* SPDX-License-Identifier: MIT */
/* The bugs that the stand-in must bring out, and what cuda.c makes of the faults that it injects.
 */
#include "rig.h"

#include <check.h>
#include <math.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/resource.h>
#include <sys/wait.h>
#include <unistd.h>

enum { SEEDS = 4 };

static const struct test_job plain_job = {.from = RIG_INPUT, .to = RIG_OUTPUT, .addend = 0.25};
static struct rig rig;

static void set_number(const char *variable, int value)
{
    char text[16];

    snprintf(text, sizeof text, "%d", value);
    ck_assert_int_eq(setenv(variable, text, 1), 0);
}

static void open_rig(void)
{
    ck_assert_int_eq(rig_open(&rig, NN_DEVICE_CUDA, 0), 0);
}

static void close_rig(void)
{
    rig_close(&rig);
}

static void run_with_bug(const char *kernel, enum test_bug bug, int seed)
{
    const struct launch launch =
        rig_launch(kernel, (struct test_job){RIG_INPUT, RIG_OUTPUT, bug, 0});

    set_number("STAND_IN_SEED", seed);
    open_rig();
    ck_assert_int_eq(rig_run(&rig, &launch, 1), 0);
}

/* ---------- planted bugs ---------- */

START_TEST(stand_in__catches_a_missing_barrier)
{
    run_with_bug("test_exchange", _i % 2 ? BUG_NO_BARRIER : BUG_NO_SECOND_BARRIER, _i / 2);
    ck_assert_uint_gt(rig_wrong_exchanges(&rig), 0);
}
END_TEST

START_TEST(stand_in__catches_a_missing_wait_for_copies)
{
    run_with_bug("test_copy", _i ? BUG_NO_WAIT : BUG_SHORT_WAIT, 0);
    ck_assert_uint_eq(rig_wrong_copies(&rig), 4 * RIG_BLOCKS * TEST_THREADS);
}
END_TEST

START_TEST(stand_in__catches_a_missing_edge)
{
    const struct launch launches[] = {
        rig_launch("test_add", (struct test_job){RIG_INPUT, RIG_MIDDLE, BUG_NONE, 0.25}),
        rig_launch("test_add", (struct test_job){RIG_MIDDLE, RIG_OUTPUT, BUG_NONE, 0.5})};

    open_rig();
    ck_assert_int_eq(rig_run(&rig, launches, 2), 0);
    ck_assert_uint_eq(rig_wrong_sums(&rig, RIG_BLOCKS, 0.75f), RIG_BLOCKS * TEST_THREADS);
}
END_TEST

START_TEST(stand_in__copies_poison_when_it_is_waited_for_unless_eager)
{
    const bool is_eager = _i;

    set_number("STAND_IN_EAGER", is_eager);
    open_rig();
    const struct device_copy copy = rig_copy(&rig);
    ck_assert_int_eq(rig.driver->download(rig.device, &copy), 0);
    ck_assert_int_eq(rig.driver->mark(rig.device, 0), 0);
    ck_assert((bool)isnan(rig.floats[7]) == is_eager);
    ck_assert_int_eq(rig.driver->wait(rig.device, 0), 0);
    ck_assert(isnan(rig.floats[7]));
}
END_TEST

static const struct fatal_launch {
    const char *kernel;
    struct test_job job;
    uint32_t threads, shared_floats;
    const char *message;
} fatal_launches[] = {
    {"test_add",
     {RIG_FLOATS - 511, RIG_OUTPUT, BUG_NONE, 0},
     64,
     0,
     "at float 16384 of 16384 in g"},
    {"test_add", {RIG_INPUT, RIG_OUTPUT, BUG_NONE, 0}, 32, 0, "32 threads, but declares 64"},
    {"test_exchange", {RIG_INPUT, RIG_OUTPUT, BUG_NONE, 0}, 64, 60, "of 60 in shared memory"},
    {"test_exchange", {RIG_INPUT, RIG_OUTPUT, BUG_NONE, 0}, 64, 63, "beyond its shared memory"},
    {"test_exchange", {RIG_INPUT, RIG_OUTPUT, BUG_EARLY_RETURN, 0}, 64, 64, "is at the barrier"},
    {"test_copy", {RIG_INPUT + 1, RIG_OUTPUT, BUG_NONE, 0}, 64, 256, "a copy that is misaligned"},
    {"test_copy", {RIG_INPUT, RIG_OUTPUT + 1, BUG_NONE, 0}, 64, 256, "a misaligned access"},
    {"test_copy", {RIG_INPUT, RIG_OUTPUT, BUG_MISALIGNED_LOAD, 0}, 64, 256, "a misaligned access"}};

START_TEST(stand_in__aborts_and_explains)
{
    const struct fatal_launch *fatal = &fatal_launches[_i];
    struct launch launch = rig_launch(fatal->kernel, fatal->job);
    FILE *log = tmpfile();
    char line[256] = "";
    int status = 0;

    launch.threads = fatal->threads;
    launch.shared_floats = fatal->shared_floats;
    ck_assert_ptr_nonnull(log);
    const pid_t child = fork();
    if (child == 0) {
        setrlimit(RLIMIT_CORE, &(struct rlimit){0});
        dup2(fileno(log), STDERR_FILENO);
        _exit(rig_open(&rig, NN_DEVICE_CUDA, 0) || rig_run(&rig, &launch, 1));
    }
    ck_assert_int_eq(waitpid(child, &status, 0), child);
    ck_assert(WIFSIGNALED(status) && WTERMSIG(status) == SIGABRT);
    rewind(log);
    ck_assert_ptr_nonnull(fgets(line, sizeof line, log));
    ck_assert_msg(strstr(line, fatal->kernel) && strstr(line, fatal->message), "%s", line);
    fclose(log);
}
END_TEST

/* ---------- a card that takes no time ---------- */

START_TEST(stand_in__counts_and_gives_zeros_after_its_real_launches)
{
    const struct launch launch = rig_launch("test_add", plain_job);
    char path[] = "/tmp/stand-in-counts-XXXXXX", line[256] = "", expected[128];
    FILE *counts = fdopen(mkstemp(path), "r");

    ck_assert_ptr_nonnull(counts);
    ck_assert_int_eq(setenv("STAND_IN_COUNTS_FILE", path, 1), 0);
    set_number("STAND_IN_INSTANT_AFTER", 1);
    open_rig();
    unlink(path);
    ck_assert_int_eq(rig_run(&rig, &launch, 1), 0);
    ck_assert_uint_eq(rig_wrong_sums(&rig, RIG_BLOCKS, 0.25f), 0);
    ck_assert_int_eq(rig_run(&rig, &launch, 1), 0);
    ck_assert_float_eq(rig.floats[RIG_OUTPUT], 0);
    snprintf(expected, sizeof expected, "launches=2 copies=4 copied_bytes=%zu ",
             4 * sizeof(float) * RIG_FLOATS);
    ck_assert_ptr_nonnull(fgets(line, sizeof line, counts));
    ck_assert_msg(strstr(line, expected) && strstr(line, " waits="), "%s", line);
    fclose(counts);
}
END_TEST

/* ---------- injected faults ---------- */

static const struct refusal {
    const char *variable;
    int value, err;
    const char *message;
} refusals[] = {{"STAND_IN_CARDS", 0, NN_EMISSING, "NVIDIA's driver found no card"},
                {"STAND_IN_CAPABILITY", 75, NN_EMISSING,
                 "Stand-in 0 has compute capability 7.5; 8.0 (Ampere) or later is needed"},
                {"STAND_IN_BUSY", 1, NN_EDEVICE,
                 "Stand-in 0 is busy: its compute mode admits no further process"},
                {"STAND_IN_FULL", 1, NN_ENOMEM, "Stand-in 0 has too little free memory to start"}};

START_TEST(cuda__says_why_a_card_cannot_be_used)
{
    struct nn_device *device = NULL;
    struct nn_error error;

    set_number(refusals[_i].variable, refusals[_i].value);
    ck_assert_int_eq(nn_device_acquire(&device, NN_DEVICE_CUDA, 0, &error), refusals[_i].err);
    ck_assert_ptr_null(device);
    ck_assert_str_eq(error.text, refusals[_i].message);
}
END_TEST

/* The stand-in aborts if a device is closed without releasing all that it took. */
START_TEST(cuda__survives_a_fault_at_any_call)
{
    const char *variable = _i ? "STAND_IN_LOST_AFTER_CALLS" : "STAND_IN_FULL_AFTER";
    const struct launch launch = rig_launch("test_add", plain_job);
    int failures = 0;

    for (;; failures++) {
        set_number(variable, failures);
        int err = rig_open(&rig, NN_DEVICE_CUDA, 0);
        if (err == 0)
            err = rig_run(&rig, &launch, 1);
        if (err == 0)
            break;
        ck_assert_int_eq(err, _i ? NN_EDEVICE : NN_ENOMEM);
        rig_close(&rig);
    }
    ck_assert_int_ge(failures, _i ? 15 : 2);
    ck_assert_uint_eq(rig_wrong_sums(&rig, RIG_BLOCKS, 0.25f), 0);
}
END_TEST

START_TEST(cuda__loses_one_card_and_keeps_the_other)
{
    const struct launch launch = rig_launch("test_add", plain_job);
    struct rig faulty;

    set_number("STAND_IN_CARDS", 2);
    set_number("STAND_IN_FAULTY_CARD", 1);
    set_number("STAND_IN_LOST_AFTER_LAUNCHES", 1);
    open_rig();
    ck_assert_int_eq(rig_open(&faulty, NN_DEVICE_CUDA, 1), 0);
    ck_assert_int_eq(rig_run(&faulty, &launch, 1), 0);
    ck_assert_int_eq(rig_run(&faulty, &launch, 1), NN_EDEVICE);
    ck_assert_int_eq(rig_run(&faulty, &launch, 1), NN_EDEVICE);
    ck_assert_str_eq(faulty.device->error.text, "Stand-in 1 could not finish its work: "
                                                "unspecified launch failure (CUDA error 719)");
    for (int i = 0; i < 2; i++)
        ck_assert_int_eq(rig_run(&rig, &launch, 1), 0);
    ck_assert_uint_eq(rig_wrong_sums(&rig, RIG_BLOCKS, 0.25f), 0);
    rig_close(&faulty);
}
END_TEST

START_TEST(cuda__reports_the_memory_that_others_have_left)
{
    set_number("STAND_IN_MEMORY_MIB", 100);
    set_number("STAND_IN_TAKEN_MIB", 70);
    open_rig();
    const struct nn_device_report report = nn_device_report(rig.device);
    ck_assert_uint_eq(report.memory_len, 100 << 20);
    ck_assert_uint_eq(report.free_len, (30 << 20) - RIG_FLOATS * sizeof(float));
}
END_TEST

START_TEST(stand_in__computes_wrong_bits_on_request)
{
    const struct launch launch =
        rig_launch("test_add", (struct test_job){RIG_INPUT, RIG_OUTPUT, BUG_NONE, 0.1f});

    set_number("STAND_IN_WRONG_BITS", _i);
    open_rig();
    ck_assert_int_eq(rig_run(&rig, &launch, 1), 0);
    ck_assert_int_eq(rig_wrong_sums(&rig, RIG_BLOCKS, 0.1f) > 0, _i);
}
END_TEST

int main(void)
{
    const int fatal_count = sizeof fatal_launches / sizeof *fatal_launches;
    const int refusal_count = sizeof refusals / sizeof *refusals;
    Suite *suite = suite_create("stand_in");
    TCase *tests = tcase_create("stand_in");

    tcase_add_checked_fixture(tests, NULL, close_rig);
    tcase_add_loop_test(tests, stand_in__catches_a_missing_barrier, 0, 2 * SEEDS);
    tcase_add_loop_test(tests, stand_in__catches_a_missing_wait_for_copies, 0, 2);
    tcase_add_test(tests, stand_in__catches_a_missing_edge);
    tcase_add_loop_test(tests, stand_in__copies_poison_when_it_is_waited_for_unless_eager, 0, 2);
    tcase_add_loop_test(tests, stand_in__aborts_and_explains, 0, fatal_count);
    tcase_add_test(tests, stand_in__counts_and_gives_zeros_after_its_real_launches);
    tcase_add_loop_test(tests, cuda__says_why_a_card_cannot_be_used, 0, refusal_count);
    tcase_add_loop_test(tests, cuda__survives_a_fault_at_any_call, 0, 2);
    tcase_add_test(tests, cuda__loses_one_card_and_keeps_the_other);
    tcase_add_test(tests, cuda__reports_the_memory_that_others_have_left);
    tcase_add_loop_test(tests, stand_in__computes_wrong_bits_on_request, 0, 2);
    suite_add_tcase(suite, tests);

    SRunner *runner = srunner_create(suite);
    srunner_set_fork_status(runner, CK_FORK); /* each test has its own settings */
    srunner_run_all(runner, CK_ENV);
    const int failed = srunner_ntests_failed(runner);
    srunner_free(runner);
    return failed ? EXIT_FAILURE : EXIT_SUCCESS;
}
