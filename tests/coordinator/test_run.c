/* SPDX-License-Identifier: MIT */
#include <coordinator/store/rundir.h>
#include <coordinator/store/summary.h>

#include <check.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

/* ---------- the run directory ---------- */

static char scratch[64];

static void make_scratch(void)
{
    snprintf(scratch, sizeof scratch, "/tmp/gradwire-test-XXXXXX");
    ck_assert_ptr_nonnull(mkdtemp(scratch));
}

static void remove_scratch(void)
{
    char command[128];

    snprintf(command, sizeof command, "rm -rf '%s'", scratch);
    ck_assert_int_eq(system(command), 0);
}

static void slurp(const char *path, char *out, size_t cap)
{
    FILE *file = fopen(path, "r");

    ck_assert_ptr_nonnull(file);
    out[fread(out, 1, cap - 1, file)] = '\0';
    fclose(file);
}

static unsigned syncs;

/* As above. */
int fsync(int fd)
{
    (void)fd;
    syncs++;
    return 0;
}

/* A slow disk must not keep the coordinator from its nodes whenever one comes or goes. */
START_TEST(rundir__the_table_of_nodes_waits_for_no_disk)
{
    char path[128], text[64];
    struct rundir dir;

    make_scratch();
    snprintf(path, sizeof path, "%s/a", scratch);
    ck_assert_int_eq(rundir_open(&dir, path, "x.json"), 0);
    ck_assert_int_eq(rundir_text(&dir, "config.json", "{}\n"), 0);
    ck_assert_uint_eq(syncs, 1);
    ck_assert_int_eq(rundir_nodes(&dir, "name\n"), 0);
    ck_assert_uint_eq(syncs, 1);
    snprintf(path, sizeof path, "%s/a/nodes.csv", scratch);
    slurp(path, text, sizeof text);
    ck_assert_str_eq(text, "name\n");
    rundir_discard(&dir);
    remove_scratch();
}
END_TEST

START_TEST(rundir__lines_and_files)
{
    const struct record record = {.kind = RECORD_STEP,
                                  .nodes = 3,
                                  .step = 7,
                                  .epoch = 1,
                                  .samples = 256,
                                  .loss = 0.5,
                                  .taken_ns = 1500000,
                                  .hash = "00112233445566ff"};
    char path[128], text[1024];
    struct rundir dir;
    struct stat status;

    make_scratch();
    snprintf(path, sizeof path, "%s/a/b", scratch);
    ck_assert_int_eq(rundir_open(&dir, path, "x.json"), 0);
    rundir_step(&dir, &record);
    rundir_event(&dir, "joined node=n1");
    ck_assert_int_eq(rundir_text(&dir, "config.json", "{}\n"), 0);
    rundir_close(&dir);
    ck_assert(!dir.failed);
    snprintf(path, sizeof path, "%s/a/b/run.jsonl", scratch);
    slurp(path, text, sizeof text);
    ck_assert_str_eq(text, "{\"step\":7,\"epoch\":1,\"loss\":0.5,\"samples\":256,\"weights_xxh3\":"
                           "\"00112233445566ff\",\"nodes\":3,\"seconds\":0.001500}\n");
    snprintf(path, sizeof path, "%s/a/b/events.log", scratch);
    slurp(path, text, sizeof text);
    ck_assert_ptr_nonnull(strstr(text, "Z joined node=n1\n"));
    snprintf(path, sizeof path, "%s/a/b/config.json.tmp", scratch);
    ck_assert_int_lt(stat(path, &status), 0);
    remove_scratch();
}
END_TEST

/* One file in an otherwise empty directory. */
static void put_file(const char *dir, const char *name, const char *text)
{
    char path[256];
    FILE *file;

    snprintf(path, sizeof path, "%s/%s", dir, name);
    file = fopen(path, "w");
    ck_assert_ptr_nonnull(file);
    fputs(text, file);
    fclose(file);
}

START_TEST(rundir__never_writes_over_anything)
{
    static const char *const taken[] = {
        "run.jsonl",         "events.log",  "config.json",    "nodes.csv", "summary.json",
        "model.safetensors", "ckpt-000012", "ckpt-12.bad-34", "n12.log",   "config.json.tmp"};
    static const char *const free_names[] = {"run.json", "n.log", "ckpt-", "n1.log.gz", "notes"};
    char path[128], name[256], text[16];
    struct rundir dir;

    make_scratch();
    snprintf(path, sizeof path, "%s/a", scratch);
    ck_assert_int_eq(mkdir(path, 0777), 0);
    for (size_t i = 0; i < sizeof free_names / sizeof *free_names; i++)
        put_file(path, free_names[i], "mine");
    for (size_t i = 0; i < sizeof taken / sizeof *taken; i++) {
        put_file(path, taken[i], "mine");
        ck_assert_int_eq(rundir_open(&dir, path, "x.json"), RUNDIR_TAKEN);
        snprintf(name, sizeof name,
                 "%s: already contains %s; remove it or choose a different --out", path, taken[i]);
        ck_assert_str_eq(dir.why, name);
        snprintf(name, sizeof name, "%s/%s", path, taken[i]);
        slurp(name, text, sizeof text);
        ck_assert_str_eq(text, "mine");
        ck_assert_int_eq(unlink(name), 0);
    }
    ck_assert_int_eq(rundir_open(&dir, path, "x.json"), 0);
    rundir_discard(&dir);
    snprintf(name, sizeof name, "%s/notes", path);
    slurp(name, text, sizeof text);
    ck_assert_str_eq(text, "mine");
    snprintf(name, sizeof name, "%s/run.jsonl", path);
    ck_assert_int_lt(access(name, F_OK), 0);
    remove_scratch();
}
END_TEST

START_TEST(rundir__recognizes_default_names)
{
    ck_assert(rundir_is_default_name("job-20240229-235959", "some/job.json"));
    ck_assert(rundir_is_default_name("job-20240229-235959-12", "job"));
    ck_assert(!rundir_is_default_name("job", "job.json"));
    ck_assert(!rundir_is_default_name("job-4711", "job.json"));
    ck_assert(!rundir_is_default_name("job-2-20240229-235959", "job.json"));
    ck_assert(!rundir_is_default_name("job-20240229-235959.backup", "job.json"));
}
END_TEST

static void write_steps(struct rundir *dir, uint64_t from, uint64_t to)
{
    struct record record = {.kind = RECORD_STEP, .hash = "0011223344556600"};

    for (record.step = from; record.step < to; record.step++) {
        record.hash[15] = (char)('0' + record.step);
        rundir_step(dir, &record);
    }
}

START_TEST(rundir__goes_on_behind_the_steps_that_are_kept)
{
    char path[128], log[160], text[4096], whole[4096];
    struct rundir dir, other;

    make_scratch();
    snprintf(path, sizeof path, "%s/a", scratch);
    snprintf(log, sizeof log, "%s/run.jsonl", path);
    ck_assert_int_eq(rundir_open(&dir, path, "x.json"), 0);
    write_steps(&dir, 0, 5);
    log_file_append(&dir.steps, "{\"step\":5,\"ep"); /* killed in the middle of a line */
    ck_assert_int_eq(rundir_reopen(&other, path), RUNDIR_BUSY);
    ck_assert_ptr_nonnull(strstr(other.why, "in use by another process"));
    rundir_event(&dir, "first");
    rundir_close(&dir);

    ck_assert_int_eq(rundir_reopen(&dir, path), 0);
    ck_assert_int_lt(rundir_cut(&dir, 7, "0011223344556606"), 0);
    ck_assert_msg(strstr(dir.why, "run.jsonl:6: ") != NULL, "%s", dir.why);
    ck_assert_int_lt(rundir_cut(&dir, 3, "0011223344556603"), 0);
    ck_assert_msg(strstr(dir.why, "run.jsonl:3: weights_xxh3 does not match") != NULL, "%s",
                  dir.why);
    ck_assert_int_eq(rundir_cut(&dir, 3, "0011223344556602"), 0);
    write_steps(&dir, 3, 6);
    rundir_event(&dir, "second");
    rundir_discard(&dir); /* what was there before stays */
    slurp(log, text, sizeof text);
    snprintf(path, sizeof path, "%s/a/events.log", scratch);
    slurp(path, whole, sizeof whole);
    ck_assert_ptr_nonnull(strstr(strstr(whole, "first\n"), "second\n"));

    snprintf(path, sizeof path, "%s/b", scratch);
    ck_assert_int_eq(rundir_open(&other, path, "x.json"), 0);
    write_steps(&other, 0, 6);
    rundir_close(&other);
    snprintf(path, sizeof path, "%s/b/run.jsonl", scratch);
    slurp(path, whole, sizeof whole);
    ck_assert_str_eq(text, whole);
    remove_scratch();
}
END_TEST

START_TEST(rundir__discarded_it_was_never_there)
{
    char path[128];
    struct rundir dir;
    struct stat status;

    make_scratch();
    snprintf(path, sizeof path, "%s/a", scratch);
    ck_assert_int_eq(rundir_open(&dir, path, "x.json"), 0);
    ck_assert_int_eq(rundir_text(&dir, "config.json", "{}\n"), 0);
    rundir_discard(&dir);
    ck_assert_int_lt(stat(path, &status), 0);
    remove_scratch();
}
END_TEST

START_TEST(summary__one_line_or_many)
{
    const struct summary summary = {.outcome = "done",
                                    .strategy = "local",
                                    .workers = 4,
                                    .sync_every = 10,
                                    .steps = 3,
                                    .figures = {.loss = 0.25, .has_eval = true},
                                    .has_accuracy = true,
                                    .test_accuracy = 0.875,
                                    .hash = "0123456789abcdef"};
    struct json_writer json;
    const char *text = json.text;

    json_write_begin(&json, NULL, JSON_LAYOUT_SPACED);
    summary_write(&json, &summary);
    json_write_end(&json);
    ck_assert_str_eq(strchr(text, '\n'), "\n");
    ck_assert_ptr_nonnull(strstr(text, "\"test_accuracy\": 0.875000"));
    ck_assert_ptr_nonnull(strstr(text, "\"weights_xxh3\": \"0123456789abcdef\"}"));
    json_write_begin(&json, NULL, JSON_LAYOUT_LINES);
    summary_write(&json, &summary);
    json_write_end(&json);
    ck_assert_ptr_nonnull(strstr(text, "\n  \"steps\": 3,\n"));
    ck_assert_str_eq(text + strlen(text) - 2, "}\n");
}
END_TEST

int main(void)
{
    Suite *suite = suite_create("run");
    TCase *tcase = tcase_create("run");
    SRunner *runner;
    int failed;

    suite_add_tcase(suite, tcase);
    tcase_add_test(tcase, rundir__the_table_of_nodes_waits_for_no_disk);
    tcase_add_test(tcase, rundir__lines_and_files);
    tcase_add_test(tcase, rundir__never_writes_over_anything);
    tcase_add_test(tcase, rundir__recognizes_default_names);
    tcase_add_test(tcase, rundir__goes_on_behind_the_steps_that_are_kept);
    tcase_add_test(tcase, rundir__discarded_it_was_never_there);
    tcase_add_test(tcase, summary__one_line_or_many);
    runner = srunner_create(suite);
    srunner_run_all(runner, CK_NORMAL);
    failed = srunner_ntests_failed(runner);
    srunner_free(runner);
    return failed ? EXIT_FAILURE : EXIT_SUCCESS;
}
