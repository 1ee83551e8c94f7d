/* SPDX-License-Identifier: MIT */
#include <cluster/util/cpus.h>
#include <coordinator/launch/args.h>
#include <coordinator/store/rundir.h>
#include <coordinator/store/summary.h>

#include <check.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

/* ---------- arguments ---------- */

static uint32_t cores = 2;

/* Stands in for the machine: the linker takes it first. */
uint32_t cpus_available(void)
{
    return cores;
}

static int parse(struct args *args, const char *line, char why[ARGS_WHY_MAX])
{
    static char copy[512];
    char *argv[32] = {copy};
    int argc = 0;

    snprintf(copy, sizeof copy, "gradwire-coordinator %s", line);
    for (char *word = strtok(copy, " "); word && argc < 31; word = strtok(NULL, " "))
        argv[argc++] = word;
    argv[argc] = NULL;
    return args_read(args, argc, argv, why);
}

START_TEST(args__train)
{
    char why[ARGS_WHY_MAX];
    struct args args;

    ck_assert_int_eq(
        parse(&args, "train run.json --standalone 3 --set a.b=1 --out x --set c.d=2", why), 0);
    ck_assert_int_eq(args.command, COMMAND_TRAIN);
    ck_assert_int_eq(args.where, WHERE_STANDALONE);
    ck_assert_uint_eq(args.standalone, 3);
    ck_assert_str_eq(args.first, "run.json");
    ck_assert_str_eq(args.out, "x");
    ck_assert_uint_eq(args.sets_count, 2);
    ck_assert_str_eq(args.sets[1], "c.d=2");
    ck_assert_int_eq(parse(&args, "train --nodes 2 --listen 0.0.0.0:1 run.json --json", why), 0);
    ck_assert_int_eq(args.where, WHERE_LISTEN);
    ck_assert(args.has_nodes && args.json);
    ck_assert_uint_eq(args.nodes, 2);
}
END_TEST

START_TEST(args__matmul)
{
    char why[ARGS_WHY_MAX];
    struct args args;

    ck_assert_int_eq(parse(&args, "matmul a.npy b.npy -o c.npy --standalone 0", why), 0);
    ck_assert_int_eq(args.command, COMMAND_MATMUL);
    ck_assert_str_eq(args.first, "a.npy");
    ck_assert_str_eq(args.second, "b.npy");
    ck_assert_str_eq(args.out, "c.npy");
    ck_assert(!args.op && !args.weights && !args.check && !args.has_wait);
    ck_assert_int_eq(
        parse(&args, "matmul -o c a b --op avg --weights 1,3 --check --nodes 3 --wait 0", why), 0);
    ck_assert_str_eq(args.op, "avg");
    ck_assert_str_eq(args.weights, "1,3");
    ck_assert(args.check && args.has_wait && !args.json);
    ck_assert_uint_eq(args.wait_s, 0);
    ck_assert_uint_eq(args.nodes, 3);
}
END_TEST

START_TEST(args__resume)
{
    char why[ARGS_WHY_MAX];
    struct args args;

    ck_assert_int_eq(parse(&args, "resume runs/a --standalone 2 --set cluster.wait_s=1", why), 0);
    ck_assert_int_eq(args.command, COMMAND_RESUME);
    ck_assert_str_eq(args.first, "runs/a");
    ck_assert_uint_eq(args.standalone, 2);
    ck_assert_uint_eq(args.sets_count, 1);
    ck_assert_ptr_null(args.out);
}
END_TEST

/* A process may have 256 threads, and be on a machine that has more cores. */
START_TEST(args__threads_are_a_share_of_the_cores)
{
    char why[ARGS_WHY_MAX];
    struct args args;

    ck_assert_int_eq(parse(&args, "train run.json --standalone 3", why), 0);
    cores = 2;
    ck_assert_uint_eq(args_threads(&args), 1);
    cores = 384;
    ck_assert_uint_eq(args_threads(&args), 128);
    ck_assert_int_eq(parse(&args, "train run.json --standalone 0", why), 0);
    ck_assert_uint_eq(args_threads(&args), 256);
    ck_assert_int_eq(parse(&args, "train run.json --standalone 1 --threads 3", why), 0);
    ck_assert_uint_eq(args_threads(&args), 3);
}
END_TEST

START_TEST(args__mistakes_are_named)
{
    static const char *const lines[][2] = {
        {"", "missing command"},
        {"fly", "fly: unknown command"},
        {"drain d", "drain needs DIR and NODE"},
        {"resume", "resume needs DIR"},
        {"resume a b", "b: unexpected argument"},
        {"resume a --out b", "--out: not an option of resume"},
        {"matmul a -o c", "matmul needs A.npy"},
        {"matmul a b", "matmul needs -o"},
        {"matmul a b c -o d", "c: unexpected argument"},
        {"matmul a b -o c --set x=1", "--set: not an option of matmul"},
        {"train r --op add", "--op: not an option of train"},
        {"train r --check", "--check: not an option of train"},
        {"train r --wait 3", "--wait: not an option of train"},
        {"train", "train needs RUN.json"},
        {"eval m", "eval needs MODEL"},
        {"verify a", "verify needs"},
        {"verify a b c", "c: unexpected argument"},
        {"hash a b", "b: unexpected argument"},
        {"train r --standalone", "--standalone: missing value"},
        {"train r --standalone 257", "from 0 to 256"},
        {"train r --standalone x", "--standalone x"},
        {"train r --nodes 0", "from 1 to 1024"},
        {"train r --nodes -1", "--nodes -1"},
        {"train r --wat", "--wat: unknown option"},
        {"train r --token-file", "--token-file: missing value"},
        {"verify a b --token-file f", "--token-file: not an option of verify"},
        {"verify a b --json", "--json: not an option of verify"},
        {"hash a --threads 2", "--threads: not an option of hash"},
        {"eval m r --standalone 2", "--standalone: not an option of eval"},
        {"eval m r --check", "--check: not an option of eval"},
        {"train r -o d", "-o: not an option of train"},
        {"matmul a b --out d", "--out: not an option of matmul"},
        {"train r --set", "--set: missing value"},
        {"train r --standalone 0 --token-file f", "--standalone 0 does not use the network"},
        {"train r --standalone 1 --listen a:1", "cannot be used together"},
        {"train r --standalone 1 --nodes 2", "cannot be used together"},
    };
    char why[ARGS_WHY_MAX];
    struct args args;

    for (size_t i = 0; i < sizeof lines / sizeof *lines; i++) {
        ck_assert_int_lt(parse(&args, lines[i][0], why), 0);
        ck_assert_msg(strstr(why, lines[i][1]) != NULL, "%s: %s", lines[i][0], why);
    }
    ck_assert_int_eq(parse(&args, "train --help", why), 0);
    ck_assert_int_eq(args.command, COMMAND_HELP);
}
END_TEST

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

START_TEST(rundir__says_what_can_be_resumed)
{
    char path[128];
    struct rundir dir;

    make_scratch();
    snprintf(path, sizeof path, "%s/a", scratch);
    ck_assert_int_eq(mkdir(path, 0777), 0);
    put_file(path, "run.jsonl", "");
    put_file(path, "config.json", "{}");
    put_file(path, "ckpt-000001", "");
    ck_assert_int_eq(rundir_open(&dir, path, "x.json"), RUNDIR_TAKEN);
    ck_assert(dir.resumable);
    remove_scratch();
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
    fputs("{\"step\":5,\"ep", dir.steps); /* killed in the middle of a line */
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

START_TEST(rundir__full_disk_is_an_error_once)
{
    const struct record record = {.kind = RECORD_STEP, .hash = "x"};
    struct rundir dir = {.path = "/dev"};

    dir.steps = fopen("/dev/full", "w");
    ck_assert_ptr_nonnull(dir.steps);
    rundir_step(&dir, &record);
    ck_assert(dir.failed);
    ck_assert_ptr_nonnull(strstr(dir.why, "run.jsonl: cannot write: No space left"));
    rundir_step(&dir, &record);
    rundir_close(&dir);
}
END_TEST

START_TEST(summary__one_line_or_many)
{
    const struct summary summary = {.outcome = "done",
                                    .strategy = "local",
                                    .workers = 4,
                                    .sync_every = 10,
                                    .steps = 3,
                                    .final_loss = 0.25,
                                    .has_test = true,
                                    .has_accuracy = true,
                                    .test_accuracy = 0.875,
                                    .hash = "0123456789abcdef",
                                    .kernel = "Zen"};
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
    tcase_add_test(tcase, args__train);
    tcase_add_test(tcase, args__matmul);
    tcase_add_test(tcase, args__resume);
    tcase_add_test(tcase, args__threads_are_a_share_of_the_cores);
    tcase_add_test(tcase, args__mistakes_are_named);
    tcase_add_test(tcase, rundir__the_table_of_nodes_waits_for_no_disk);
    tcase_add_test(tcase, rundir__lines_and_files);
    tcase_add_test(tcase, rundir__never_writes_over_anything);
    tcase_add_test(tcase, rundir__says_what_can_be_resumed);
    tcase_add_test(tcase, rundir__goes_on_behind_the_steps_that_are_kept);
    tcase_add_test(tcase, rundir__discarded_it_was_never_there);
    tcase_add_test(tcase, rundir__full_disk_is_an_error_once);
    tcase_add_test(tcase, summary__one_line_or_many);
    runner = srunner_create(suite);
    srunner_run_all(runner, CK_NORMAL);
    failed = srunner_ntests_failed(runner);
    srunner_free(runner);
    return failed ? EXIT_FAILURE : EXIT_SUCCESS;
}
