/* SPDX-License-Identifier: MIT */
/* The files of decisions: what they keep, how large they get, and what they survive. */
#include <check.h>

#include <coordinator/store/decision_fields.h>
#include <coordinator/store/decision_reader.h>
#include <coordinator/store/text_file.h>

#include <float.h>
#include <inttypes.h>
#include <math.h>
#include <signal.h>
#include <stdlib.h>
#include <sys/resource.h>
#include <sys/stat.h>
#include <unistd.h>

static char path[32];
static int dir;
static struct decision_writer writer;
static struct decision_reader reader;
static struct logged_decision entry;

static void set_members(uint32_t count)
{
    entry = (struct logged_decision){
        .policy = policy_default,
        .input.job = {
            .count = 1000, .mode = ELASTIC_SYNC, .batch = 256, .micro_batch = 1, .use_all = true}};
    for (uint32_t i = 0; i < count; i++) {
        struct plan_member *member = &entry.input.members[i];

        *member = (struct plan_member){.is_present = true,
                                       .is_leader = i == 0,
                                       .has_state = true,
                                       .is_ready = true,
                                       .times.sample_ns = 1000000};
        snprintf(member->name, sizeof member->name, "%063u", i);
    }
    plan_choose(&entry.policy, &entry.input, &entry.decision);
}

static void set_up(void)
{
    snprintf(path, sizeof path, "/tmp/decisions-XXXXXX");
    ck_assert_ptr_nonnull(mkdtemp(path));
    dir = open(path, O_RDONLY | O_DIRECTORY);
    decision_writer_init(&writer, dir);
    set_members(2);
}

static void tear_down(void)
{
    decision_writer_close(&writer);
    unlinkat(dir, DECISIONS_NAME, 0);
    unlinkat(dir, DECISIONS_OLD_NAME, 0);
    close(dir);
    ck_assert_int_eq(rmdir(path), 0);
}

/* A reason that needs a view stands for that view's installation, and any other for a review. */
static bool add(uint64_t step, enum plan_reason reason)
{
    entry.step = step;
    entry.decision.reason = reason;
    entry.is_installed = plan_reason_needs_view(reason);
    return decision_writer_add(&writer, &entry);
}

static void expect_steps(const char *expected)
{
    struct logged_decision read;
    char steps[256] = "";

    decision_reader_init(&reader, dir);
    while (decision_reader_next(&reader, &read))
        snprintf(steps + strlen(steps), sizeof steps - strlen(steps), " %" PRIu64, read.step);
    ck_assert_str_eq(reader.first_fault, "");
    ck_assert_str_eq(steps + 1, expected);
}

static off_t file_len(const char *name)
{
    struct stat status;

    return fstatat(dir, name, &status, 0) == 0 ? status.st_size : 0;
}

#if __has_builtin(__builtin_clear_padding)
static void clear_field(const struct decision_field *field, char *value)
{
    if (field->kind == DECISION_OBJECT) {
        for (const struct decision_field *part = field->parts; part->key; part++)
            clear_field(part, value + part->offset);
    } else if (field->kind == DECISION_ARRAY) {
        for (size_t i = 0; i < ELASTIC_MEMBERS_MAX; i++)
            clear_field(field->parts, value + i * field->parts->size);
    } else {
        memset(value, 0, field->size);
    }
}

START_TEST(decision_fields__cover_every_field)
{
    const struct decision_field whole = {.kind = DECISION_OBJECT, .parts = decision_fields};
    /* Outside a union, gcc 12 clears the wrong bytes after a large array. */
    static union {
        struct logged_decision entry;
    } marked;

    memset(&marked, 1, sizeof marked);
    __builtin_clear_padding(&marked);
    clear_field(&whole, (char *)&marked);
    const char *missed = memchr(&marked, 1, sizeof marked);

    ck_assert_msg(!missed,
                  "decision_fields.c lacks the field at byte %td of struct logged_decision",
                  missed - (const char *)&marked);
}
END_TEST
#endif

static uint64_t bits_of(double value)
{
    uint64_t bits;

    memcpy(&bits, &value, sizeof bits);
    return bits;
}

START_TEST(decision_json__keeps_every_bit_of_a_number)
{
    const double reals[] = {0.1 + 0.2,        -0.0,       DBL_MAX, DBL_TRUE_MIN, 0x1p63,
                            (double)INFINITY, (double)NAN};
    struct logged_decision read;
    char why[DECISION_WHY_MAX];

    for (size_t i = 0; i < sizeof reals / sizeof *reals; i++) {
        entry.decision.winner.step_ns = reals[i];
        entry.input.job.steps_total = UINT64_MAX >> (2 * i);
        char *line = decision_json_format(&entry);

        ck_assert_msg(decision_json_parse(line, strlen(line), &read, why), "%s", why);
        ck_assert_uint_eq(bits_of(read.decision.winner.step_ns), bits_of(reals[i]));
        ck_assert_uint_eq(read.input.job.steps_total, UINT64_MAX >> (2 * i));
        free(line);
    }
}
END_TEST

START_TEST(decision_writer__thins_repeated_reviews_but_keeps_the_latest)
{
    ck_assert(add(0, REASON_NO_PLAN));
    for (uint64_t step = 1; step <= 300; step++)
        ck_assert(add(step, step >= 100 && step % 2 == 0 ? REASON_SMALL_GAIN : REASON_BEST));
    expect_steps("0 1 4 16 64 99 100 256 300");
    ck_assert(add(301, REASON_FASTER) && add(302, REASON_BEST) && add(303, REASON_BEST));
    decision_writer_close(&writer);
    expect_steps("0 1 4 16 64 99 100 256 300 301 302 303");
    ck_assert_int_eq(file_len(DECISIONS_LATEST_NAME), 0);
}
END_TEST

START_TEST(decision_writer__continues_after_a_kill_within_a_line)
{
    ck_assert(add(0, REASON_NO_PLAN) && add(1, REASON_BEST) && add(2, REASON_BEST));
    ck_assert(text_file_write(openat(dir, DECISIONS_NAME, O_WRONLY | O_APPEND), "{\"ti", false));
    free(writer.latest);
    log_file_close(&writer.log);
    expect_steps("0 1 2");

    decision_writer_init(&writer, dir);
    ck_assert(add(3, REASON_NO_PLAN));
    expect_steps("0 1 2 3");
}
END_TEST

START_TEST(decision_writer__catches_up_when_the_disk_has_room_again)
{
    struct rlimit usual;

    ck_assert(add(0, REASON_NO_PLAN));
    ck_assert_int_eq(getrlimit(RLIMIT_FSIZE, &usual), 0);
    signal(SIGXFSZ, SIG_IGN);
    setrlimit(RLIMIT_FSIZE,
              &(struct rlimit){(rlim_t)file_len(DECISIONS_NAME) + 10, usual.rlim_max});
    const bool is_written = add(1, REASON_FASTER);

    setrlimit(RLIMIT_FSIZE, &usual);
    ck_assert(!is_written);
    expect_steps("0");
    ck_assert(add(2, REASON_FASTER));
    expect_steps("0 1 2");
}
END_TEST

START_TEST(decision_writer__moves_a_full_log_aside_without_a_gap)
{
    struct logged_decision read;
    uint64_t written = 0, count = 0;

    set_members(ELASTIC_MEMBERS_MAX);
    while (file_len(DECISIONS_OLD_NAME) == 0) {
        ck_assert(add(written++, REASON_FASTER));
        ck_assert_int_le(file_len(DECISIONS_NAME), DECISIONS_LEN_MAX);
    }
    decision_reader_init(&reader, dir);
    for (; decision_reader_next(&reader, &read); count++)
        ck_assert_uint_eq(read.step, count);
    ck_assert_uint_eq(count, written);
}
END_TEST

int main(void)
{
    Suite *suite = suite_create("decision_log");
    TCase *tcase = tcase_create("decision_log");
    SRunner *runner = srunner_create(suite);

    tcase_add_checked_fixture(tcase, set_up, tear_down);
    tcase_set_timeout(tcase, 120);
#if __has_builtin(__builtin_clear_padding)
    tcase_add_test(tcase, decision_fields__cover_every_field);
#endif
    tcase_add_test(tcase, decision_json__keeps_every_bit_of_a_number);
    tcase_add_test(tcase, decision_writer__thins_repeated_reviews_but_keeps_the_latest);
    tcase_add_test(tcase, decision_writer__continues_after_a_kill_within_a_line);
    tcase_add_test(tcase, decision_writer__catches_up_when_the_disk_has_room_again);
    tcase_add_test(tcase, decision_writer__moves_a_full_log_aside_without_a_gap);
    suite_add_tcase(suite, tcase);
    srunner_run_all(runner, CK_NORMAL);
    const int failed = srunner_ntests_failed(runner);

    srunner_free(runner);
    return failed ? EXIT_FAILURE : EXIT_SUCCESS;
}
