/* SPDX-License-Identifier: MIT */
#include "disk_calls.h"

#include <coordinator/store/checkpoint.h>
#include <coordinator/store/checkpoint_migration.h>

#include <check.h>
#include <math.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <sys/wait.h>
#include <unistd.h>

enum { PARAMETERS = 9, VECTORS = 2, KEEP = 2 };

static const struct nn_optim adam = {.kind = NN_ADAM};
static const struct nn_optim sgd = {.kind = NN_SGD};

static struct nn_model *model;
static char dir[64], why[CHECKPOINT_WHY_MAX];
static struct checkpoint_place place;

static void set_up(void)
{
    static const char json[] = "{\"input\": [2], \"layers\": [{\"dense\": 2}, {\"dense\": 1}],"
                               " \"loss\": \"mse\"}";
    struct nn_error error;

    snprintf(dir, sizeof dir, "/tmp/gradwire-test-XXXXXX");
    ck_assert_ptr_nonnull(mkdtemp(dir));
    ck_assert_int_eq(nn_model_open(&model, json, sizeof json - 1, &error), 0);
    place = (struct checkpoint_place){.dir = dir, .model = model, .optim = &adam};
}

static void empty(void)
{
    char command[128];

    snprintf(command, sizeof command, "rm -rf '%s'/*", dir);
    ck_assert_int_eq(system(command), 0);
}

static void tear_down(void)
{
    empty();
    ck_assert_int_eq(rmdir(dir), 0);
    nn_model_free(model);
}

/* What a run has after so many steps: every step has other numbers. */
struct content {
    float weights[PARAMETERS];
    float optimizer[VECTORS * PARAMETERS];
    float best[PARAMETERS];
};

static struct content content_of(uint64_t step)
{
    struct content content;

    for (int i = 0; i < PARAMETERS; i++)
        content.weights[i] = content.best[PARAMETERS - 1 - i] = (float)step + (float)i / 16;
    for (int i = 0; i < VECTORS * PARAMETERS; i++)
        content.optimizer[i] = (float)i - (float)step / 32;
    return content;
}

static struct checkpoint_state state_of(uint64_t step)
{
    return (struct checkpoint_state){
        .step = step,
        .epoch = 2,
        .cursor = 640,
        .evaluated = step % 2,
        .seed = UINT64_C(9223372036854775807),
        .config_hash = UINT64_C(0xfedcba9876543210),
        .fingerprint = 1,
        .train.bytes = {1, 2, 255},
        .figures = {.samples = 7,
                    .taken_ns = 8,
                    .bytes_sent = 9,
                    .bytes_retransmitted = 10,
                    .loss = 0.1,
                    .has_eval = true,
                    .eval = {.step = 11, .correct = 12, .loss = 1e-300},
                    .eval_samples = 13}};
}

static struct save save_of(uint64_t step, const struct content *content)
{
    return (struct save){.step = step,
                         .weights = content->weights,
                         .optimizer = content->optimizer,
                         .best = {.step = 21, .correct = 22, .loss = 0.3, .stale = 24},
                         .best_weights = content->best};
}

/* Every member is in the text. */
static void expect_same(const struct checkpoint_state *state, const struct checkpoint_state *was)
{
    char text[CHECKPOINT_TEXT_MAX], expected[CHECKPOINT_TEXT_MAX];

    checkpoint_state_print(state, text);
    checkpoint_state_print(was, expected);
    ck_assert_str_eq(text, expected);
}

static enum save_outcome keep(uint64_t step)
{
    struct checkpoint_state state = state_of(step);
    struct content content = content_of(step);
    struct save save = save_of(step, &content);
    enum save_outcome outcome = checkpoint_write(&place, &state, &save, why);

    if (outcome == SAVE_DONE)
        checkpoint_prune(dir, step, KEEP);
    return outcome;
}

/* The newest that is whole, and that it is what was written; 0: none. */
static uint64_t newest_whole(void)
{
    struct checkpoint_state state;
    struct content content, expected;
    uint64_t *steps, newest = 0;
    long count = checkpoint_list(dir, &steps);

    ck_assert_int_ge(count, 0);
    for (long i = 0; i < count && newest == 0; i++)
        if (checkpoint_open(dir, steps[i], &state, why) == 0)
            newest = steps[i];
    free(steps);
    if (newest == 0)
        return 0;
    ck_assert_msg(
        checkpoint_load(&place, &state, content.weights, content.optimizer, content.best, why) == 0,
        "%s", why);
    expected = content_of(newest);
    ck_assert_mem_eq(content.weights, expected.weights, sizeof expected.weights);
    ck_assert_mem_eq(content.optimizer, expected.optimizer, sizeof expected.optimizer);
    ck_assert_mem_eq(content.best, expected.best, sizeof expected.best);
    return newest;
}

static int entries(void)
{
    char command[128], count[16];
    FILE *pipe;

    snprintf(command, sizeof command, "ls -A '%s' | wc -l", dir);
    pipe = popen(command, "r");
    ck_assert_ptr_nonnull(pipe);
    ck_assert_ptr_nonnull(fgets(count, sizeof count, pipe));
    pclose(pipe);
    return (int)strtol(count, NULL, 10);
}

static void damage(const char *name, const char *file)
{
    char path[256];
    FILE *stream;
    int byte;

    snprintf(path, sizeof path, "%s/%s/%s", dir, name, file);
    stream = fopen(path, "r+");
    ck_assert_ptr_nonnull(stream);
    ck_assert_int_eq(fseek(stream, -3, SEEK_END), 0);
    byte = fgetc(stream);
    ck_assert_int_eq(fseek(stream, -3, SEEK_END), 0);
    fputc(byte ^ 1, stream);
    fclose(stream);
}

START_TEST(checkpoint__what_is_written_is_read)
{
    struct checkpoint_state state, was = state_of(120);

    ck_assert_int_eq(keep(120), SAVE_DONE);
    ck_assert_uint_eq(newest_whole(), 120);
    ck_assert_int_eq(checkpoint_open(dir, 120, &state, why), 0);
    memcpy(was.weights_hash, state.weights_hash, sizeof was.weights_hash);
    was.optimizer_hash = state.optimizer_hash;
    was.best = save_of(120, &(struct content){.best = {0}}).best;
    memcpy(was.best_hash, state.best_hash, sizeof was.best_hash);
    expect_same(&state, &was);
}
END_TEST

START_TEST(checkpoint__a_run_that_keeps_no_best_has_no_file_of_it)
{
    struct checkpoint_state state = state_of(5);
    struct content content = content_of(5);
    struct save save = save_of(5, &content);

    save.best = (struct best_state){.step = 0};
    save.best_weights = NULL;
    ck_assert_int_eq(checkpoint_write(&place, &state, &save, why), SAVE_DONE);
    ck_assert_int_eq(checkpoint_open(dir, 5, &state, why), 0);
    ck_assert_uint_eq(state.best.step, 0);
    content.best[0] = 7;
    ck_assert_int_eq(
        checkpoint_load(&place, &state, content.weights, content.optimizer, content.best, why), 0);
    ck_assert_float_eq(content.best[0], 7);
}
END_TEST

START_TEST(checkpoint__an_optimiser_without_state_has_no_file)
{
    char path[128];

    place.optim = &sgd;
    ck_assert_int_eq(keep(1), SAVE_DONE);
    snprintf(path, sizeof path, "%s/ckpt-000001/optimizer.safetensors", dir);
    ck_assert_int_lt(access(path, F_OK), 0);
    snprintf(path, sizeof path, "%s/ckpt-000001/weights.safetensors", dir);
    ck_assert_int_eq(access(path, F_OK), 0);
}
END_TEST

START_TEST(checkpoint__the_newest_are_kept)
{
    uint64_t *steps;

    for (uint64_t step = 999998; step < 1000002; step++)
        ck_assert_int_eq(keep(step), SAVE_DONE);
    ck_assert_int_eq(checkpoint_list(dir, &steps), KEEP);
    ck_assert_uint_eq(steps[0], 1000001);
    ck_assert_uint_eq(steps[1], 1000000);
    free(steps);
    ck_assert_int_eq(entries(), KEEP);
}
END_TEST

/* Going back behind a damaged one, writing it again, or an earlier one. */
START_TEST(checkpoint__what_was_damaged_is_replaced)
{
    for (uint64_t step = 1; step <= 2; step++)
        ck_assert_int_eq(keep(10 * step), SAVE_DONE);
    damage("ckpt-000020", "weights.safetensors");
    ck_assert_uint_eq(newest_whole(), 10);
    ck_assert_int_eq(keep(20), SAVE_DONE);
    ck_assert_uint_eq(newest_whole(), 20);
    damage("ckpt-000020", "weights.safetensors");
    ck_assert_int_eq(keep(15), SAVE_DONE);
    ck_assert_uint_eq(newest_whole(), 15);
    ck_assert_int_eq(entries(), KEEP);
}
END_TEST

START_TEST(checkpoint__damage_is_named)
{
    static const char *const files[] = {"weights.safetensors", "optimizer.safetensors",
                                        "best.safetensors", "state.json", "MANIFEST"};
    struct checkpoint_state state;
    char path[128];

    for (size_t i = 0; i < sizeof files / sizeof *files; i++) {
        empty();
        ck_assert_int_eq(keep(5), SAVE_DONE);
        damage("ckpt-000005", files[i]);
        ck_assert_int_lt(checkpoint_open(dir, 5, &state, why), 0);
        ck_assert_msg(strstr(why, files[i]) != NULL, "%s", why);
        snprintf(path, sizeof path, "%s/ckpt-000005/%s", dir, files[i]);
        ck_assert_int_eq(unlink(path), 0);
        ck_assert_int_lt(checkpoint_open(dir, 5, &state, why), 0);
        ck_assert_msg(strstr(why, files[i]) != NULL, "%s", why);
    }
}
END_TEST

START_TEST(checkpoint__what_is_not_finite_is_not_written)
{
    struct checkpoint_state state = state_of(3);
    struct content content = content_of(3);
    const struct save save = save_of(3, &content);

    content.optimizer[VECTORS * PARAMETERS - 1] = INFINITY;
    ck_assert_int_eq(checkpoint_write(&place, &state, &save, why), SAVE_REFUSED);
    ck_assert_str_eq(why, "the optimizer state is not finite");
    content.weights[4] = NAN;
    ck_assert_int_eq(checkpoint_write(&place, &state, &save, why), SAVE_REFUSED);
    ck_assert_str_eq(why, "the weights are not finite");
    ck_assert_int_eq(entries(), 0);
}
END_TEST

/* Two checkpoints, and a third on its way when call `number` goes wrong.  How many calls it takes;
 * 0: it was killed. */
static unsigned third(unsigned number, enum disk_fault fault, enum save_outcome *outcome)
{
    unsigned calls = 0;
    int ends[2], status;
    pid_t pid;

    empty();
    ck_assert_int_eq(keep(10), SAVE_DONE);
    ck_assert_int_eq(keep(20), SAVE_DONE);
    if (fault == DISK_FAIL) {
        disk_calls_watch(number, fault);
        *outcome = keep(30);
        return disk_calls_end();
    }
    ck_assert_int_eq(pipe(ends), 0);
    pid = fork();
    ck_assert_int_ge(pid, 0);
    if (pid == 0) {
        disk_calls_watch(number, fault);
        status = (int)keep(30);
        calls = disk_calls_end();
        _exit(write(ends[1], &calls, sizeof calls) == sizeof calls && status == SAVE_DONE ? 0 : 1);
    }
    close(ends[1]);
    if (read(ends[0], &calls, sizeof calls) != sizeof calls)
        calls = 0;
    close(ends[0]);
    ck_assert_int_eq(waitpid(pid, &status, 0), pid);
    ck_assert(calls ? status == 0 : WIFSIGNALED(status) && WTERMSIG(status) == SIGKILL);
    return calls;
}

START_TEST(checkpoint__B12_killed_at_every_call)
{
    const unsigned all = third(0, DISK_KILL, NULL);
    unsigned before = 0, after = 0;

    ck_assert_uint_gt(all, 25);
    for (unsigned number = 1; number <= all; number++) {
        uint64_t newest;

        ck_assert_uint_eq(third(number, DISK_KILL, NULL), 0);
        newest = newest_whole();
        ck_assert_msg(newest == 20 || newest == 30, "killed at call %u of %u: %lu", number, all,
                      (unsigned long)newest);
        before += newest == 20;
        after += newest == 30;
        /* Who goes on from there leaves no trace of it. */
        ck_assert_int_eq(keep(newest + 10), SAVE_DONE);
        ck_assert_uint_eq(newest_whole(), newest + 10);
        ck_assert_int_eq(entries(), KEEP);
    }
    ck_assert_uint_gt(before, 15);
    ck_assert_uint_gt(after, 5);
}
END_TEST

START_TEST(checkpoint__B22_every_call_may_find_the_disk_full)
{
    enum save_outcome outcome;
    const unsigned all = third(0, DISK_FAIL, &outcome);
    unsigned failures = 0;

    ck_assert_int_eq(outcome, SAVE_DONE);
    for (unsigned number = 1; number <= all; number++) {
        uint64_t newest;

        ck_assert_uint_gt(third(number, DISK_FAIL, &outcome), 0);
        newest = newest_whole();
        ck_assert(outcome == SAVE_DONE ? newest == 30 : newest == 20 || newest == 30);
        if (outcome == SAVE_DONE)
            continue;
        failures++;
        ck_assert_msg(strstr(why, "No space left on device") != NULL, "%s", why);
        ck_assert_ptr_null(strchr(why, '\n'));
        ck_assert_int_eq(entries() - (newest == 30), KEEP);
    }
    ck_assert_uint_gt(failures, 15);
}
END_TEST

START_TEST(checkpoint__texts_survive_any_change)
{
    struct checkpoint_state state = state_of(7), back;
    struct checkpoint_manifest manifest = {
        .count = 2, .files = {{"weights.safetensors", 1, 2}, {"state.json", UINT64_MAX, 0}}};
    struct checkpoint_manifest read;
    char text[CHECKPOINT_TEXT_MAX], changed[CHECKPOINT_TEXT_MAX];

    memcpy(state.weights_hash, "00112233445566ff", sizeof state.weights_hash);
    checkpoint_state_print(&state, text);
    ck_assert(checkpoint_state_parse(&back, text));
    expect_same(&back, &state);
    for (size_t i = 0; i < strlen(text); i++) {
        memcpy(changed, text, sizeof text);
        changed[i] = '\0';
        ck_assert(i + 4 > strlen(text) || !checkpoint_state_parse(&back, changed));
    }
    checkpoint_manifest_print(&manifest, text);
    ck_assert(checkpoint_manifest_parse(&read, text));
    ck_assert_uint_eq(read.count, manifest.count);
    for (size_t i = 0; i < manifest.count; i++) {
        ck_assert_str_eq(read.files[i].name, manifest.files[i].name);
        ck_assert_uint_eq(read.files[i].len, manifest.files[i].len);
        ck_assert_uint_eq(read.files[i].hash, manifest.files[i].hash);
    }
    for (size_t i = 0; i < strlen(text); i++) {
        memcpy(changed, text, sizeof text);
        changed[i] = '\0';
        ck_assert(!checkpoint_manifest_parse(&read, changed));
        memcpy(changed, text, sizeof text);
        changed[i] ^= 1;
        ck_assert(!checkpoint_manifest_parse(&read, changed));
    }
}
END_TEST

/* Upgrades a copy of the text, which must stay valid. */
static uint64_t fingerprint_after_upgrade(const char text[CHECKPOINT_TEXT_MAX])
{
    struct checkpoint_state state;
    char copy[CHECKPOINT_TEXT_MAX];

    memcpy(copy, text, sizeof copy);
    checkpoint_migration_upgrade(copy);
    ck_assert(checkpoint_state_parse(&state, copy));
    return state.fingerprint;
}

START_TEST(checkpoint__only_its_own_release_gets_the_fingerprint)
{
    struct checkpoint_state state = state_of(7);
    char text[CHECKPOINT_TEXT_MAX] = "";

    memcpy(state.weights_hash, "00112233445566ff", sizeof state.weights_hash);
    checkpoint_state_print(&state, text);
    ck_assert_uint_eq(fingerprint_after_upgrade(text), state.fingerprint);

    char *key = strstr(text, "release");

    ck_assert_ptr_nonnull(key);
    key[strcspn(key, "0123456789")]++; /* the next major version */
    ck_assert_uint_eq(fingerprint_after_upgrade(text), 0);
    key[0] = 'x'; /* as if it named no release */
    ck_assert_uint_eq(fingerprint_after_upgrade(text), 0);
}
END_TEST

int main(void)
{
    Suite *suite = suite_create("checkpoint");
    TCase *tests = tcase_create("checkpoint");
    SRunner *runner = srunner_create(suite);
    int failed;

    suite_add_tcase(suite, tests);
    tcase_add_checked_fixture(tests, set_up, tear_down);
    tcase_add_test(tests, checkpoint__what_is_written_is_read);
    tcase_add_test(tests, checkpoint__an_optimiser_without_state_has_no_file);
    tcase_add_test(tests, checkpoint__a_run_that_keeps_no_best_has_no_file_of_it);
    tcase_add_test(tests, checkpoint__the_newest_are_kept);
    tcase_add_test(tests, checkpoint__only_its_own_release_gets_the_fingerprint);
    tcase_add_test(tests, checkpoint__what_was_damaged_is_replaced);
    tcase_add_test(tests, checkpoint__damage_is_named);
    tcase_add_test(tests, checkpoint__what_is_not_finite_is_not_written);
    tcase_add_test(tests, checkpoint__B12_killed_at_every_call);
    tcase_add_test(tests, checkpoint__B22_every_call_may_find_the_disk_full);
    tcase_add_test(tests, checkpoint__texts_survive_any_change);
    srunner_run_all(runner, CK_ENV);
    failed = srunner_ntests_failed(runner);
    srunner_free(runner);
    return failed > 0;
}
