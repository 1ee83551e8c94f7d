/* SPDX-License-Identifier: MIT */
#define _GNU_SOURCE /* fmemopen */

#include <coordinator/launch/ssh_dialogue.h>

#include <cluster/util/text.h>

#include <check.h>
#include <stdlib.h>
#include <string.h>

static struct host_list list;

/* A host file, and "DESTINATION=NAME*SLOTS " for each host or the start of the error. */
static const char *const files[][2] = {
    {"\xef\xbb\xbf# lab\r\n\r\n x \r\nme@x slots=8 max_slots=9 # c\ny:4", "x=x me@x=x-2*8 y=y*4 "},
    {"a\nb\na\na slots=2\nc slots=0\n", "a=a*4 b=b "},
    {"fd00::1 slots=1\nssh://me@a:2222", "fd00::1=fd00__1*1 ssh://me@a:2222=a_2222 "},
    {"a-3\na\nme@a", "a-3=a-3 a=a me@a=a-4 "},
    {"a slots = 2 max_slots =4 \nb\tslots=\t3", "a=a*2 b=b*3 "},
    {"Head\nhead.lab\nlocalhost", "localhost=Head*3 "},
    {"hea\nhead2\nhead.b\nme@head", "hea=hea head2=head2 head.b=head.b me@head=head "},
    {"ssh://head", "ssh://head=head "},
    {"# nothing", "expected at least one host"},
    {"a\n192.0.2.1 b", "line 2: \"b\": expected one host on a line"},
    {"a:2222", "line 1: slots 2222: expected an integer from 0 to 1024; for a port"},
    {"a slots=", "line 1: slots : expected an integer"},
};

START_TEST(host_list__reads_the_files_of_other_launchers)
{
    char text[256], result[HOST_LIST_WHY_MAX] = "";
    const size_t len = strlen(files[_i][0]);
    FILE *file = fmemopen(memcpy(text, files[_i][0], len + 1), len, "r");
    const bool is_read = host_list_add_file(&list, file, result);

    fclose(file);
    for (const struct listed_host *host = list.hosts; is_read && host < list.hosts + list.count;
         host++) {
        text_append(result, sizeof result, "%s=%s", host->destination, host->name);
        if (host->has_slots)
            text_append(result, sizeof result, "*%u", host->slots);
        text_append(result, sizeof result, " ");
    }
    if (!is_read)
        result[strlen(files[_i][1])] = '\0';
    ck_assert_str_eq(result, files[_i][1]);
}
END_TEST

static const char *const bad_names[] = {"-v", "me@-v", "ssh://-v", "a;b", "$(a)",   "a b",
                                        "a'", "a:22",  "me@",      "@a",  "n[1-4]", "a/b"};

START_TEST(host_list__refuses_what_ssh_or_a_shell_would_interpret)
{
    char why[HOST_LIST_WHY_MAX];

    ck_assert(!host_list_add_names(&list, bad_names[_i], why));
    ck_assert_ptr_nonnull(strstr(why, bad_names[_i]));
    ck_assert_int_eq(strstr(why, "scontrol") != NULL, strcmp(bad_names[_i], "n[1-4]") == 0);
}
END_TEST

START_TEST(host_list__has_a_limit)
{
    char names[32], why[HOST_LIST_WHY_MAX];

    for (int i = 0; i < HOST_LIST_MAX; i++) {
        text_format(names, sizeof names, "n0, n%d,", i);
        ck_assert(host_list_add_names(&list, names, why));
    }
    ck_assert(!host_list_add_names(&list, "more", why));
    ck_assert_str_eq(why, "too many hosts; the maximum is 1024");
}
END_TEST

static const char *const logins[][2] = {
    {"gradwire-login 10.0.0.2 5 10.0.0.9 22", " 10.0.0.2:7 10.0.0.1:7"},
    {"gradwire-login fd00::5 5 fd00::9 22", " 10.0.0.1:7 10.0.0.2:7 [fd00::5]:7"},
    {"gradwire-login ", " 10.0.0.1:7 10.0.0.2:7 127.0.0.1:7"},
};

START_TEST(ssh_dialogue__sends_the_key_last_and_the_proven_address_first)
{
    const struct ssh_job job = {
        .program = "/a path",
        .key = {0xab, 1},
        .port = 7,
        .addresses = {2, {rdt_addr_v4(10, 0, 0, 1, 7), rdt_addr_v4(10, 0, 0, 2, 7)}}};
    struct ssh_dialogue dialogue = {.phase = SSH_CONNECTING};
    struct ssh_reaction reaction;
    char expected[INVITATION_LINE_MAX];

    ssh_dialogue_on_line(&dialogue, &job, "gradwire-node 1 is in this banner", &reaction);
    ck_assert_str_eq(reaction.answer, "");
    ssh_dialogue_on_line(&dialogue, &job, logins[_i][0], &reaction);
    ck_assert_str_eq(reaction.answer, "/a path");
    ssh_dialogue_on_line(&dialogue, &job, "gradwire-node not found", &reaction);
    ck_assert_str_eq(reaction.answer, "");
    ssh_dialogue_on_line(&dialogue, &job, "gradwire-node 1.2.3", &reaction);
    text_format(expected, sizeof expected, "ab01%060d%s", 0, logins[_i][1]);
    ck_assert_str_eq(reaction.answer, expected);
}
END_TEST

static void empty_list(void)
{
    memset(&list, 0, sizeof list);
    text_format(list.own_name, sizeof list.own_name, "head.lab");
}

int main(void)
{
    Suite *suite = suite_create("hosts");
    TCase *tcase = tcase_create("hosts");

    tcase_add_checked_fixture(tcase, empty_list, NULL);
    tcase_add_loop_test(tcase, host_list__reads_the_files_of_other_launchers, 0,
                        sizeof files / sizeof *files);
    tcase_add_loop_test(tcase, host_list__refuses_what_ssh_or_a_shell_would_interpret, 0,
                        sizeof bad_names / sizeof *bad_names);
    tcase_add_test(tcase, host_list__has_a_limit);
    tcase_add_loop_test(tcase, ssh_dialogue__sends_the_key_last_and_the_proven_address_first, 0,
                        sizeof logins / sizeof *logins);
    suite_add_tcase(suite, tcase);
    SRunner *runner = srunner_create(suite);
    srunner_run_all(runner, CK_NORMAL);
    const int failed = srunner_ntests_failed(runner);
    srunner_free(runner);
    return failed ? EXIT_FAILURE : EXIT_SUCCESS;
}
