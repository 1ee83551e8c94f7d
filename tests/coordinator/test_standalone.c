/* SPDX-License-Identifier: MIT */
#include <coordinator/launch/standalone.h>

#include <check.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/wait.h>
#include <unistd.h>

/* A node that has ended, and that nobody has asked about yet. */
static pid_t ended_with(int code)
{
    siginfo_t info;
    pid_t pid = fork();

    if (pid == 0)
        _exit(code);
    ck_assert_int_gt(pid, 0);
    ck_assert_int_eq(waitid(P_PID, (id_t)pid, &info, WEXITED | WNOWAIT), 0);
    return pid;
}

START_TEST(standalone__only_who_ends_by_a_fault_is_lost)
{
    struct standalone nodes = {.count = 3, .pipes = {-1, -1, -1}};
    char name[STANDALONE_NAME_MAX], why[64];

    for (int i = 0; i < 3; i++)
        nodes.pids[i] = ended_with(i == 1 ? 3 : 0);
    ck_assert(standalone_lost(&nodes, name, why, sizeof why));
    ck_assert_str_eq(name, "n2");
    ck_assert_str_eq(why, "exit code 3; see the node's log");
    ck_assert(!standalone_lost(&nodes, name, why, sizeof why));
    for (int i = 0; i < 3; i++)
        ck_assert_int_eq(nodes.pids[i], 0);
}
END_TEST

static void append_line(const char *path, const char *line)
{
    FILE *log = fopen(path, "a");

    ck_assert_ptr_nonnull(log);
    fprintf(log, "%s\n", line);
    ck_assert_int_eq(fclose(log), 0);
}

START_TEST(standalone__the_cause_is_the_error_that_ends_the_log)
{
    char dir[] = "/tmp/standalone-XXXXXX", path[64], why[64] = "unknown";

    ck_assert_ptr_nonnull(mkdtemp(dir));
    snprintf(path, sizeof path, "%s/n1.log", dir);
    standalone_read_error(dir, "n1", why, sizeof why);
    append_line(path, "connecting");
    standalone_read_error(dir, "n1", why, sizeof why);
    ck_assert_str_eq(why, "unknown");

    append_line(path, "gradwire-node: not enough memory");
    standalone_read_error(dir, "n1", why, sizeof why);
    ck_assert_str_eq(why, "not enough memory");
    unlink(path);
    rmdir(dir);
}
END_TEST

int main(void)
{
    Suite *suite = suite_create("standalone");
    TCase *tcase = tcase_create("standalone");
    SRunner *runner = srunner_create(suite);
    int failed;

    tcase_add_test(tcase, standalone__only_who_ends_by_a_fault_is_lost);
    tcase_add_test(tcase, standalone__the_cause_is_the_error_that_ends_the_log);
    suite_add_tcase(suite, tcase);
    srunner_run_all(runner, CK_NORMAL);
    failed = srunner_ntests_failed(runner);
    srunner_free(runner);
    return failed == 0 ? EXIT_SUCCESS : EXIT_FAILURE;
}
