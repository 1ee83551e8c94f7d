/* SPDX-License-Identifier: MIT */
#include <cluster/config/config.h>
#include <coordinator/store/rundir.h>
#include <coordinator/store/text_file.h>

#include <check.h>
#include <errno.h>
#include <stdlib.h>
#include <string.h>
#include <sys/file.h>
#include <unistd.h>

static size_t space = SIZE_MAX; /* of the disk */
static int lock_error;
static char path[64];
static struct rundir dir;

ssize_t limited_pwrite(int fd, const void *bytes, size_t len, off_t at) __asm__("__wrap_pwrite");
ssize_t real_pwrite(int fd, const void *bytes, size_t len, off_t at) __asm__("__real_pwrite");
int failing_flock(int fd, int operation) __asm__("__wrap_flock");

ssize_t limited_pwrite(int fd, const void *bytes, size_t len, off_t at)
{
    const size_t left = (size_t)at < space ? space - (size_t)at : 0;

    errno = ENOSPC;
    return left == 0 ? -1 : real_pwrite(fd, bytes, len < left ? len : left, at);
}

int failing_flock(int fd, int operation)
{
    (void)fd;
    (void)operation;
    errno = lock_error;
    return lock_error ? -1 : 0;
}

static void open_directory(void)
{
    snprintf(path, sizeof path, "/tmp/gradwire-test-XXXXXX");
    ck_assert_ptr_nonnull(mkdtemp(path));
    ck_assert_int_eq(rundir_open(&dir, path, "x.json"), 0);
}

static void remove_directory(void)
{
    rundir_discard(&dir);
    ck_assert_int_eq(rmdir(path), 0);
    space = SIZE_MAX;
    lock_error = 0;
}

static void log_steps(uint64_t from, uint64_t to)
{
    for (uint64_t step = from; step < to; step++) {
        struct record record = {.kind = RECORD_STEP, .step = step};

        snprintf(record.hash, sizeof record.hash, "%016x", (unsigned)step);
        rundir_step(&dir, &record);
    }
}

static void read_steps(char text[4096])
{
    ck_assert_int_ge(text_file_read(path, "run.jsonl", text, 4096), 0);
}

/* The run goes back to step _i: into the file, to its end, and into the pending lines. */
START_TEST(log_file__lines_wait_for_space_and_can_be_cut_meanwhile)
{
    char whole[4096], text[4096], hash[COMMIT_HASH_TEXT];

    open_directory();
    log_steps(0, 8);
    read_steps(whole);
    remove_directory();
    const size_t line = strlen(whole) / 8;

    open_directory();
    space = 3 * line + line / 2;
    log_steps(0, 6);
    ck_assert_int_lt(rundir_flush(&dir), 0);
    ck_assert_ptr_nonnull(strstr(dir.why, "/run.jsonl: cannot write: No space left"));
    read_steps(text);
    ck_assert_uint_eq(strlen(text), 3 * line);
    snprintf(hash, sizeof hash, "%x", _i - 1);
    ck_assert_int_eq(rundir_cut(&dir, (uint64_t)_i, hash), 0);
    log_steps((uint64_t)_i, 8);
    space = SIZE_MAX;
    ck_assert_int_eq(rundir_flush(&dir), 0);
    read_steps(text);
    ck_assert_str_eq(text, whole);
    remove_directory();
}
END_TEST

START_TEST(log_file__events_wait_for_space)
{
    char text[4096];

    open_directory();
    space = 10;
    rundir_event(&dir, "first");
    ck_assert_int_lt(rundir_flush(&dir), 0);
    ck_assert_ptr_nonnull(strstr(dir.why, "/events.log: cannot write"));
    space = SIZE_MAX;
    rundir_event(&dir, "second");
    text_file_read(path, "events.log", text, sizeof text);
    const char *first = strstr(text, "Z first\n");

    ck_assert(first && strstr(first, "Z second\n"));
    remove_directory();
}
END_TEST

START_TEST(rundir__missing_locks_cost_a_warning)
{
    static const int errors[] = {ENOSYS, ENOLCK, EOPNOTSUPP};

    for (size_t i = 0; i < sizeof errors / sizeof *errors; i++) {
        lock_error = errors[i];
        open_directory();
        ck_assert_ptr_nonnull(strstr(dir.warning, strerror(errors[i])));
        remove_directory();
    }
}
END_TEST

START_TEST(config__checkpoints_are_by_time_unless_an_interval_is_given)
{
    static const struct {
        const char *keys;
        uint32_t every;
        double every_s;
    } cases[] = {{"", 0, 30},
                 {"\"checkpoint_keep\": 3", 0, 30},
                 {"\"checkpoint_every\": 0", 0, 0},
                 {"\"checkpoint_every\": 7", 7, 0},
                 {"\"checkpoint_every\": 7, \"checkpoint_every_s\": 5", 7, 5},
                 {"\"strategy\": \"federated\"", 1, 0},
                 {"\"strategy\": \"federated\", \"checkpoint_every_s\": 5", 0, 5}};
    char text[512], file[128], why[CONFIG_WHY_MAX];
    struct config config;

    open_directory();
    snprintf(file, sizeof file, "%s/config.json", path);
    for (size_t i = 0; i < sizeof cases / sizeof *cases; i++) {
        snprintf(text, sizeof text,
                 "{\"model\": {\"input\": [2], \"layers\": [{\"dense\": 2}], \"loss\": \"mse\"},"
                 "\"data\": {\"train\": {\"table\": \"config.json\"}}, \"train\": {%s}}",
                 cases[i].keys);
        ck_assert_int_eq(rundir_text(&dir, "config.json", text), 0);
        ck_assert_msg(config_read(&config, file, NULL, 0, "data.", why) == 0, "%s", why);
        ck_assert_uint_eq(config.train.checkpoint_every, cases[i].every);
        ck_assert_double_eq(config.train.checkpoint_every_s, cases[i].every_s);
        config_free(&config);
    }
    remove_directory();
}
END_TEST

int main(void)
{
    Suite *suite = suite_create("storage");
    TCase *tcase = tcase_create("storage");
    SRunner *runner = srunner_create(suite);

    tcase_add_loop_test(tcase, log_file__lines_wait_for_space_and_can_be_cut_meanwhile, 0, 7);
    tcase_add_test(tcase, log_file__events_wait_for_space);
    tcase_add_test(tcase, rundir__missing_locks_cost_a_warning);
    tcase_add_test(tcase, config__checkpoints_are_by_time_unless_an_interval_is_given);
    suite_add_tcase(suite, tcase);
    srunner_run_all(runner, CK_NORMAL);
    const int failed = srunner_ntests_failed(runner);

    srunner_free(runner);
    return failed ? EXIT_FAILURE : EXIT_SUCCESS;
}
