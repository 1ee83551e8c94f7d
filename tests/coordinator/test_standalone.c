/* SPDX-License-Identifier: MIT */
#include <coordinator/launch/standalone.h>

#include <check.h>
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

int main(void)
{
    Suite *suite = suite_create("standalone");
    TCase *tcase = tcase_create("standalone");
    SRunner *runner = srunner_create(suite);
    int failed;

    tcase_add_test(tcase, standalone__only_who_ends_by_a_fault_is_lost);
    suite_add_tcase(suite, tcase);
    srunner_run_all(runner, CK_NORMAL);
    failed = srunner_ntests_failed(runner);
    srunner_free(runner);
    return failed == 0 ? EXIT_SUCCESS : EXIT_FAILURE;
}
