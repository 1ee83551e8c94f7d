/* SPDX-License-Identifier: MIT */
/* Named cards that are missing, shared, full, busy, wrong or lost. */
#include "course.h"

#include <cluster/util/text.h>
#include <tests/nn/suite.h>

#include <fcntl.h>
#include <string.h>
#include <sys/mman.h>

int real_open(const char *path, int flags, ...) __asm__("__real_open");
int private_open(const char *path, int flags, mode_t mode) __asm__("__wrap_open");

/* Keeps the claims on cards apart from those of other tests that run at the same time. */
int private_open(const char *path, int flags, mode_t mode)
{
    static char own_path[32];

    if (strcmp(path, "/proc/self/ns/ipc") != 0)
        return real_open(path, flags, mode);
    if (!own_path[0])
        text_format(own_path, sizeof own_path, "/proc/self/fd/%d", memfd_create("claims", 0));
    return real_open(own_path, flags);
}

static void set_number(const char *name, uint32_t value)
{
    char text[16];

    text_format(text, sizeof text, "%u", value);
    setenv(name, text, 1);
}

START_TEST(choice__prints_as_it_was_given)
{
    static const char *const good[] = {"auto", "cpu", "gpu", "gpu:0", "gpu:255", "opencl"};
    static const char *const bad[] = {"",       "GPU",     "gpu:",           "gpu:-1",
                                      "gpu:1x", "gpu:256", "gpu:4294967296", "opencl:0"};
    struct device_choice choice;
    struct nn_error error;
    char text[DEVICE_CHOICE_TEXT_MAX];

    for (size_t i = 0; i < sizeof good / sizeof *good; i++) {
        ck_assert_int_eq(device_choice_parse(&choice, good[i], &error), 0);
        ck_assert_str_eq(device_choice_text(choice, text), good[i]);
        ck_assert(device_choice_is_named(choice) == (i >= 2));
    }
    for (size_t i = 0; i < sizeof bad / sizeof *bad; i++)
        ck_assert_int_eq(device_choice_parse(&choice, bad[i], &error), NN_EINVAL);
    ck_assert_int_eq(device_choice_parse(&choice, NULL, &error), 0);
    ck_assert_str_eq(device_choice_text(choice, text), DEVICE_DEFAULT);
}
END_TEST

START_TEST(choice__takes_the_working_card_with_the_fewest_users)
{
    static const char *const expected[] = {"gpu:1", "gpu:2", "gpu:1", "gpu:2"};
    const struct device_choice any = {.kind = DEVICE_GPU};
    struct chosen_device users[4];
    struct nn_error error;

    set_number("STAND_IN_CARDS", 3);
    set_number("STAND_IN_FAULTY_CARD", 0);
    set_number("STAND_IN_BUSY", 1);
    for (size_t i = 0; i < 4; i++) {
        ck_assert_int_eq(chosen_device_open(&users[i], any, &error), 0);
        ck_assert_str_eq(users[i].label, expected[i]);
    }
    chosen_device_close(&users[1]);
    ck_assert_int_eq(chosen_device_open(&users[1], any, &error), 0);
    ck_assert_str_eq(users[1].label, "gpu:2");
    for (size_t i = 0; i < 4; i++)
        chosen_device_close(&users[i]);
}
END_TEST

START_TEST(named__a_card_that_cannot_serve_is_refused_with_the_cause)
{
    static const struct {
        const char *device, *setting, *cause;
        uint32_t value;
        int err;
    } cases[] = {{"gpu:1", "STAND_IN_CARDS", "has 1 card", 1, NN_EMISSING},
                 {"gpu", "STAND_IN_CAPABILITY", "7.5", 75, NN_EMISSING},
                 {"gpu", "STAND_IN_BUSY", "busy", 1, NN_EDEVICE},
                 {"gpu", "STAND_IN_FULL", "memory", 1, NN_ENOMEM},
                 {"gpu", "STAND_IN_TAKEN_MIB", "0 MiB free", 4096, NN_ENOMEM},
                 {"gpu", "STAND_IN_WRONG_BITS", "bits", 1, NN_EDEVICE}};
    struct problem *problem = course_problem(0);

    for (size_t i = 0; i < sizeof cases / sizeof *cases; i++) {
        const struct replica_config config = course_config(problem, cases[i].device);
        struct replica *replica = course_open(&config);
        struct nn_error error = {.text = ""};

        set_number(cases[i].setting, cases[i].value);
        const int err = replica_open_device(replica, &error);

        ck_assert_msg(err == cases[i].err && strstr(error.text, "cannot use gpu:") &&
                          strstr(error.text, cases[i].cause),
                      "%s: %d, %s", cases[i].setting, err, error.text);
        replica_free(replica);
        unsetenv(cases[i].setting);
    }
    problem_close(problem);
}
END_TEST

START_TEST(named__a_card_that_has_passed_earlier_in_the_run_is_not_refused)
{
    struct problem *problem = course_problem(0);
    struct replica_config config = course_config(problem, "gpu");
    struct nn_error error;

    config.was_device_proved = true;
    struct replica *replica = course_open(&config);

    set_number("STAND_IN_BUSY", 1);
    ck_assert_int_eq(replica_open_device(replica, &error), 0);
    ck_assert_ptr_nonnull(strstr(course_warning(replica), "busy"));
    ck_assert_uint_eq(course_run(replica), course_expected(problem));
    replica_free(replica);
    problem_close(problem);
}
END_TEST

START_TEST(named__a_stop_ends_the_opening_without_a_refusal)
{
    static const atomic_bool is_stopping = true;
    struct problem *problem = course_problem(0);
    struct replica_config config = course_config(problem, "gpu");
    struct nn_error error;

    config.is_stopping = &is_stopping;
    struct replica *replica = course_open(&config);

    ck_assert_int_eq(replica_open_device(replica, &error), 0);
    ck_assert_str_eq(replica_report(replica).name, "");
    ck_assert_ptr_null(replica_next_notice(replica));
    replica_free(replica);
    problem_close(problem);
}
END_TEST

/* Moves the fault through the whole course.  Returns how often it came after the opening. */
static uint32_t sweep(const char *setting, uint32_t stride, uint32_t workers)
{
    struct problem *problem = course_problem(workers);
    const struct replica_config config = course_config(problem, "gpu");
    const uint64_t expected = course_expected(problem);
    uint32_t fallbacks = 0;

    for (uint32_t count = 1, is_spared = false; !is_spared; count += stride) {
        struct replica *replica = course_open(&config);
        struct nn_error error;

        set_number(setting, count);
        if (replica_open_device(replica, &error) == 0) {
            ck_assert_msg(course_run(replica) == expected, "%s=%u", setting, count);
            const char *warning = course_warning(replica);

            is_spared = replica_report(replica).name[0] != '\0';
            ck_assert(is_spared ? !warning[0]
                                : strstr(warning, "on the CPU instead of gpu:0") != NULL);
            fallbacks += !is_spared;
        }
        replica_free(replica);
    }
    problem_close(problem);
    return fallbacks;
}

/* The gate takes every so many points of failure, and the argument `all` each one. */
static uint32_t stride = 7;

START_TEST(named__a_card_that_is_lost_in_steps_changes_no_result)
{
    ck_assert_uint_ge(sweep("STAND_IN_LOST_AFTER_CALLS", stride, 0), 5);
}
END_TEST

START_TEST(named__a_card_that_is_lost_in_rounds_changes_no_result)
{
    ck_assert_uint_ge(sweep("STAND_IN_LOST_AFTER_CALLS", stride == 1 ? 1 : 4 * stride + 1, 3), 5);
}
END_TEST

START_TEST(named__a_card_that_fills_up_is_refused_or_changes_no_result)
{
    sweep("STAND_IN_FULL_AFTER", 1, 0);
}
END_TEST

int main(int argc, char **argv)
{
    const TTest *const tests[] = {choice__prints_as_it_was_given,
                                  choice__takes_the_working_card_with_the_fewest_users,
                                  named__a_card_that_cannot_serve_is_refused_with_the_cause,
                                  named__a_card_that_has_passed_earlier_in_the_run_is_not_refused,
                                  named__a_stop_ends_the_opening_without_a_refusal,
                                  named__a_card_that_is_lost_in_steps_changes_no_result,
                                  named__a_card_that_is_lost_in_rounds_changes_no_result,
                                  named__a_card_that_fills_up_is_refused_or_changes_no_result};

    if (argc > 1 && strcmp(argv[1], "all") == 0)
        stride = 1;
    return RUN_SUITE("device_faults", tests);
}
