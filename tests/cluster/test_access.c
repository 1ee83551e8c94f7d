/* SPDX-License-Identifier: MIT */
#define _GNU_SOURCE /* mkdtemp, nftw */

#include <cluster/access/joining.h>
#include <cluster/access/private_stream.h>
#include <cluster/access/ticket_file.h>
#include <cluster/util/text.h>

#include <check.h>
#include <ftw.h>
#include <sodium.h>
#include <stdlib.h>
#include <sys/stat.h>
#include <sys/wait.h>
#include <unistd.h>

/* The Python package has written these, with the key 0, 1, ... 31. */
#define KEY_DIGITS "aaaaicamcakbqhbaequcymbuha6earcijrifiwc4mbsgq3dqor4h"
static const char numeric[] =
    "gw1ja" KEY_DIGITS "yaaaaaaaaaaaap5qaaaiaqghh77uaaaaaaaaaaaaaaaaaaaaaaaedqa4fyb6aa";
static const char named[] =
    "gw1iq" KEY_DIGITS "7777777777777qyzdfonvs4zlymfwxa3dfamop5qaaaiavaablcddpi";

static const char *const invalid[][2] = {
    {"gw1gq" KEY_DIGITS "7777777777777qgyjmmibry2a2eeia", "invalid address"}, /* a comma */
    {"gw1gi" KEY_DIGITS "7777777777777qcyiaabex3xj2", "invalid address"},     /* port 0 */
    {"gw1ki" KEY_DIGITS "7777777777777qcyibaaawcaiaafqqcaabmeaqaalbaeaacyibaaawcaiaafqqcaabmeaqatty"
     "3nlq",
     "too many"},
    {"gw1gi" KEY_DIGITS "7777777777777qcyiaabex3xja", "checksum"},
    {"gw1gi" KEY_DIGITS "7777777777777qcyiaabex3xj2aa", "checksum"},
    {"gw1gi" KEY_DIGITS "7777777777777qcyiaabex3x", "truncated"},
    {"gw1gi" KEY_DIGITS "01", "character"},
    {"gw2gi" KEY_DIGITS, "newer"},
    {"gw1.a-long-name-of-a-gateway.example:7171", "not a ticket"},
};

static char home[PATH_MAX], why[1024];
static uint8_t counting[RDT_KEY_BYTES];

static void enter(void)
{
    text_format(home, sizeof home, "/tmp/gradwire-access-XXXXXX");
    ck_assert_ptr_nonnull(mkdtemp(home));
    setenv("XDG_STATE_HOME", home, 1);
    for (size_t i = 0; i < sizeof counting; i++)
        counting[i] = (uint8_t)i;
}

static int remove_entry(const char *path, const struct stat *status, int kind, struct FTW *walk)
{
    (void)status, (void)kind, (void)walk;
    return remove(path);
}

static void leave(void)
{
    nftw(home, remove_entry, 4, FTW_DEPTH | FTW_PHYS);
}

START_TEST(ticket__is_written_as_the_python_package_writes_it)
{
    struct rdt_addr addrs[2] = {rdt_addr_v4(192, 0, 2, 1, 7171)};
    char word[TICKET_WORD_MAX];

    ck_assert_int_eq(rdt_addr_parse(&addrs[1], "[fd00::1]:7"), 0);
    ticket_encode(counting, addrs, 2, word);
    ck_assert_str_eq(word, numeric);
}
END_TEST

START_TEST(ticket__of_the_most_addresses_fits_and_survives_a_mail_program)
{
    struct rdt_addr addrs[TICKET_ADDRESSES_MAX];
    char word[TICKET_WORD_MAX], mailed[2 * TICKET_WORD_MAX];
    struct ticket ticket;

    for (size_t i = 0; i < TICKET_ADDRESSES_MAX; i++)
        ck_assert_int_eq(rdt_addr_parse(&addrs[i], "[fd00::1]:7"), 0);
    ticket_encode(counting, addrs, TICKET_ADDRESSES_MAX, word);
    text_format(mailed, sizeof mailed, "<GW1%.70s  %s\u200b>.", word + 3, word + 73);
    mailed[74] = '\r', mailed[75] = '\n';
    ck_assert_ptr_null(ticket_decode(&ticket, mailed));
    ck_assert_uint_eq(ticket.count, TICKET_ADDRESSES_MAX);
    ck_assert_str_eq(ticket.addresses[TICKET_ADDRESSES_MAX - 1], "[fd00::1]:7");
    ck_assert_mem_eq(ticket.key, counting, sizeof counting);
}
END_TEST

START_TEST(ticket__that_is_invalid_says_why)
{
    struct ticket ticket;
    const char *problem = ticket_decode(&ticket, invalid[_i][0]);

    ck_assert_msg(problem && strstr(problem, invalid[_i][1]), "%s", problem);
}
END_TEST

START_TEST(joining__a_pools_ticket_gives_its_names_and_beats_the_environment)
{
    struct joining joining = {.coordinator = named};
    struct worker_config config = {.peers_count = 0};

    setenv(JOB_KEY_PLAIN_VARIABLE, "1", 1);
    ck_assert(joining_read(&joining, &config, why, sizeof why));
    unsetenv(JOB_KEY_PLAIN_VARIABLE);
    ck_assert_str_eq(config.coordinator, "desk.example:7171,192.0.2.1:80");
    ck_assert_ptr_nonnull(config.resolver);
    ck_assert_mem_eq(job_key_bytes(&joining.key), counting, sizeof counting);
    ck_assert(!rdt_addr_is_loopback(&joining.bind));

    joining.is_plain = true;
    ck_assert(!joining_read(&joining, &config, why, sizeof why));
}
END_TEST

START_TEST(joining__an_address_finds_a_running_jobs_key_but_not_a_killed_ones)
{
    const struct rdt_addr local = rdt_addr_v4(127, 0, 0, 1, 7);
    struct joining joining = {.coordinator = "localhost:7"};
    struct job_key usual = {.source = JOB_KEY_UNDECIDED};
    struct worker_config config = {.peers_count = 0};
    struct ticket_file file = {.stream = NULL};
    char word[TICKET_WORD_MAX];

    ticket_encode(counting, &local, 1, word);
    ck_assert(ticket_file_open(&file, word, local.port, why, sizeof why));
    ck_assert(joining_read(&joining, &config, why, sizeof why));
    ck_assert_mem_eq(joining.key.bytes, counting, sizeof counting);
    ck_assert(rdt_addr_is_loopback(&joining.bind));

    ck_assert(job_key_of_owner(&usual, why, sizeof why));
    struct joining elsewhere = {.coordinator = "192.0.2.1:7"};

    ck_assert(joining_read(&elsewhere, &config, why, sizeof why));
    ck_assert_mem_eq(elsewhere.key.bytes, usual.bytes, sizeof usual.bytes);

    fclose(file.stream);
    ck_assert(joining_read(&joining, &config, why, sizeof why));
    ck_assert_mem_eq(joining.key.bytes, usual.bytes, sizeof usual.bytes);
}
END_TEST

/* The file of a different machine counts without its lock, which NFS with `nolock` would not show.
 */
START_TEST(ticket_file__of_a_different_machine_needs_no_lock_at_its_own_address)
{
    const struct rdt_addr remote = rdt_addr_v4(192, 0, 2, 1, 7);
    char word[TICKET_WORD_MAX], folder[PATH_MAX], path[PATH_MAX];
    struct ticket_file file = {.stream = NULL};
    uint8_t cursor[RDT_KEY_BYTES] = {0};
    struct ticket found;

    ticket_encode(counting, &remote, 1, word);
    ck_assert(ticket_file_open(&file, word, remote.port, why, sizeof why));
    ck_assert(ticket_file_folder(folder));
    ck_assert(ticket_file_next_key(cursor, folder));
    ck_assert_mem_eq(cursor, counting, sizeof counting);
    ck_assert(!ticket_file_next_key(cursor, folder));
    fclose(file.stream);
    ck_assert(!ticket_file_find(&found, folder, "192.0.2.1:7"));

    text_format(path, sizeof path, "%s/a-different-machine-7", folder);
    ck_assert_int_eq(rename(file.path, path), 0);
    ck_assert(ticket_file_find(&found, folder, "192.0.2.1:7"));
    ck_assert(!ticket_file_find(&found, folder, "192.0.2.2:7"));
    memset(cursor, 0, sizeof cursor);
    ck_assert(!ticket_file_next_key(cursor, folder));
}
END_TEST

/* Tickets that users have given out must stay valid.  The digest is from Python's hashlib. */
START_TEST(job_key__is_derived_as_the_protocol_says)
{
    struct job_key key = {.source = JOB_KEY_UNDECIDED};
    char path[PATH_MAX], hex[2 * RDT_KEY_BYTES + 1];

    ck_assert(job_key_derive(&key, "anything", why, sizeof why));
    text_format(path, sizeof path, "%s/gradwire/launcher.key", home);
    FILE *secret = fopen(path, "w");

    ck_assert_ptr_nonnull(secret);
    fputs(sodium_bin2hex(hex, sizeof hex, counting, sizeof counting), secret);
    fclose(secret);
    key.source = JOB_KEY_UNDECIDED;
    ck_assert(job_key_of_run(&key, 0x1234, false, why, sizeof why));
    ck_assert_str_eq(sodium_bin2hex(hex, sizeof hex, key.bytes, sizeof key.bytes),
                     "b53134a04c033b986eeec5a519d11ea591a6024131d517e6d43242461b098ccb");
}
END_TEST

/* The child writes to the pipe. */
static bool is_private_for_child(bool has_own_session)
{
    int fds[2], status;

    ck_assert_int_eq(pipe(fds), 0);
    const pid_t pid = fork();

    if (pid == 0) {
        if (has_own_session)
            setsid();
        _exit(stream_is_private(fds[1]));
    }
    ck_assert_int_eq(waitpid(pid, &status, 0), pid);
    close(fds[0]);
    close(fds[1]);
    return WEXITSTATUS(status) == 1;
}

START_TEST(private_stream__a_pipe_is_private_only_if_the_caller_reads_it)
{
    int fds[2];

    ck_assert(is_private_for_child(false));
    ck_assert(!is_private_for_child(true));
    setenv("OMPI_COMM_WORLD_RANK", "0", 1);
    ck_assert(!is_private_for_child(false));
    unsetenv("OMPI_COMM_WORLD_RANK");
    ck_assert_int_eq(pipe(fds), 0);
    ck_assert(!stream_is_private(fds[1]));
}
END_TEST

int main(void)
{
    Suite *suite = suite_create("access");
    TCase *tcase = tcase_create("access");

    tcase_add_checked_fixture(tcase, enter, leave);
    tcase_add_test(tcase, ticket__is_written_as_the_python_package_writes_it);
    tcase_add_test(tcase, ticket__of_the_most_addresses_fits_and_survives_a_mail_program);
    tcase_add_loop_test(tcase, ticket__that_is_invalid_says_why, 0,
                        sizeof invalid / sizeof *invalid);
    tcase_add_test(tcase, joining__a_pools_ticket_gives_its_names_and_beats_the_environment);
    tcase_add_test(tcase, joining__an_address_finds_a_running_jobs_key_but_not_a_killed_ones);
    tcase_add_test(tcase, ticket_file__of_a_different_machine_needs_no_lock_at_its_own_address);
    tcase_add_test(tcase, job_key__is_derived_as_the_protocol_says);
    tcase_add_test(tcase, private_stream__a_pipe_is_private_only_if_the_caller_reads_it);
    suite_add_tcase(suite, tcase);
    SRunner *runner = srunner_create(suite);

    srunner_run_all(runner, CK_NORMAL);
    const int failed = srunner_ntests_failed(runner);

    srunner_free(runner);
    return failed ? EXIT_FAILURE : EXIT_SUCCESS;
}
