/* SPDX-License-Identifier: MIT */
/* Forming, failing and closing groups, through the public interface. */
#define _GNU_SOURCE
#include "ranks.h"

#include <pthread.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/time.h>
#include <sys/wait.h>
#include <unistd.h>

enum { COUNT = 60000 };

static _Alignas(double) float data[3][COUNT];
static float large[1 << 19]; /* enough to be divided among I/O threads */

static void join(int slot, struct gradwire_options options, const char *rendezvous)
{
    options.rendezvous = rendezvous;
    expect_error(gradwire_open(&groups[slot], &options), 0, "");
    expect_error(gradwire_connect(groups[slot], NULL, &requests[slot]), 0, "");
}

START_TEST(a_rendezvous__forms_a_group_that_refuses_a_duplicate)
{
    for (int r = 0; r < 4; r++)
        join(r, ranks_options(r, 4), r ? gradwire_address(groups[0]) : "localhost:0");
    ranks_expect(0, "");
    join(4, ranks_options(2, 4), gradwire_address(groups[0]));
    ranks_expect(GRADWIRE_EMISMATCH, "two processes have rank 2");
    for (int r = 0; r < 4; r++)
        ranks_start(r, gradwire_barrier, NULL);
    ranks_expect(0, "");
}
END_TEST

START_TEST(a_rendezvous__lets_the_next_group_wait_while_rank_0_keeps_the_last_one)
{
    char rendezvous[128];

    for (int r = 0; r < 2; r++)
        join(r, ranks_options(r, 2), r ? gradwire_address(groups[0]) : "localhost:0");
    ranks_expect(0, "");
    snprintf(rendezvous, sizeof rendezvous, "%s", gradwire_address(groups[0]));
    gradwire_close(groups[1]);
    join(1, ranks_options(1, 2), rendezvous);
    ck_assert_int_eq(gradwire_wait(requests[1], 200), GRADWIRE_PENDING);
    gradwire_close(groups[0]);
    join(0, ranks_options(0, 2), rendezvous);
    ranks_expect(0, "");
}
END_TEST

START_TEST(a_rendezvous__reports_different_sizes_and_missing_ranks)
{
    struct gradwire_options options = ranks_options(0, 3);

    join(0, options, "127.0.0.1:0");
    join(1, ranks_options(1, 2), gradwire_address(groups[0]));
    ranks_expect(GRADWIRE_EMISMATCH, "world_size is 2 on rank 1 but 3 on rank 0");
    options.timeout_ms = 10;
    join(2, options, "127.0.0.1:0");
    ranks_expect(GRADWIRE_ETIMEOUT, "connect on rank 0 timed out waiting for rank 1, 2");
}
END_TEST

static const struct {
    gradwire_operation *usual, *odd;
    struct gradwire_args args; /* of the odd call; the usual one has 8 floats */
    const char *text;
} mismatches[] = {
    {gradwire_all_reduce, gradwire_all_reduce, {.count = COUNT}, "all_reduce(60000 f32, sum)"},
    {gradwire_all_reduce, gradwire_all_reduce, {.count = 8, .dtype = GRADWIRE_I32}, "(8 i32, sum)"},
    {gradwire_reduce, gradwire_reduce, {.count = 8, .reduction = GRADWIRE_MAX}, "max, root 0)"},
    {gradwire_all_reduce, gradwire_all_reduce, {.count = 8, .codec = "int8"}, "codec int8)"},
    {gradwire_broadcast, gradwire_broadcast, {.count = 8, .peer = 2}, "broadcast(8 f32, root 2)"},
    {gradwire_all_gather, gradwire_barrier, {0}, "rank 1 called barrier()"},
    {gradwire_all_to_all, gradwire_all_to_all, {0}, "rank 1 called all_to_all(0 f32)"},
};

START_TEST(mismatched_calls__fail_on_every_rank)
{
    ranks_open(3, NULL);
    for (int r = 0; r < 3; r++) {
        struct gradwire_args args = r == 1 ? mismatches[_i].args : *GRADWIRE_ARGS(.count = 8);

        args.size = sizeof args;
        args.in = args.out = data[r];
        ranks_start(r, r == 1 ? mismatches[_i].odd : mismatches[_i].usual, &args);
    }
    ranks_expect(GRADWIRE_EMISMATCH, mismatches[_i].text);
    expect_error(gradwire_barrier(groups[0], NULL, NULL), GRADWIRE_EMISMATCH, "collective 1:");
}
END_TEST

START_TEST(a_message_of_the_wrong_length__is_a_mismatch)
{
    ranks_open(2, NULL);
    ck_assert_int_eq(
        gradwire_send(groups[0], GRADWIRE_ARGS(.in = data, .count = 3, .peer = 1), NULL), 0);
    ranks_start(1, gradwire_receive, GRADWIRE_ARGS(.out = data, .count = 2));
    ranks_expect(GRADWIRE_EMISMATCH, "rank 0 sent 12 bytes but rank 1 expects 8");
}
END_TEST

START_TEST(a_receive__compares_dtypes_only_with_the_flag)
{
    const struct gradwire_args *sent =
        GRADWIRE_ARGS(.in = data, .count = 1, .dtype = GRADWIRE_I32, .peer = 1);
    float out;

    ranks_open(2, NULL);
    expect_error(gradwire_send(groups[0], sent, NULL), 0, "");
    expect_error(gradwire_receive(groups[1], GRADWIRE_ARGS(.out = &out, .count = 1), NULL), 0, "");
    ranks_start(1, gradwire_receive,
                GRADWIRE_ARGS(.out = &out, .count = 1, .flags = GRADWIRE_SAME_DTYPE));
    ranks_start(0, gradwire_send, sent);
    ranks_expect(GRADWIRE_EMISMATCH, "rank 0 sent i32 but rank 1 expects f32");
}
END_TEST

START_TEST(a_timeout__names_the_missing_rank_and_fails_the_group)
{
    ranks_open(2, NULL);
    ranks_start(1, gradwire_receive, GRADWIRE_ARGS(.peer = 0));
    ranks_start(0, gradwire_barrier, GRADWIRE_ARGS(.timeout_ms = 10));
    ranks_expect(GRADWIRE_ETIMEOUT,
                 "barrier on rank 0 timed out waiting for rank 1; the timeout is 10 ms");
}
END_TEST

START_TEST(a_polled_receive__times_out_unless_only_waits_are_timed)
{
    for (int r = 0; r < 2; r++) {
        struct gradwire_options options = ranks_options(r, 2);

        options.flags = 4;
        expect_error(gradwire_open(&groups[r], &options), GRADWIRE_EINVAL, "flags is 4");
        options.flags = r == 0 ? GRADWIRE_TIME_ONLY_WAITS : 0;
        join(r, options, r ? gradwire_address(groups[0]) : "127.0.0.1:0");
    }
    ranks_expect(0, "");
    for (int r = 0; r < 2; r++) {
        gradwire_set_timeout(groups[r], r ? 200 : 10);
        ranks_start(r, gradwire_receive, GRADWIRE_ARGS(.peer = 1 - r));
    }
    while (gradwire_wait(requests[1], 0) == GRADWIRE_PENDING)
        usleep(10000);
    ranks_expect(GRADWIRE_ETIMEOUT, "receive on rank 1 timed out");
}
END_TEST

START_TEST(a_rank_that_leaves__fails_the_calls_that_need_it)
{
    static gradwire_operation *const operations[] = {gradwire_barrier, gradwire_receive,
                                                     gradwire_barrier};

    ranks_open(2, NULL);
    ranks_start(0, operations[_i], GRADWIRE_ARGS(.peer = 1));
    ranks_start(1, gradwire_receive, GRADWIRE_ARGS(.peer = 0));
    if (_i == 2)
        gradwire_abort(groups[1]);
    gradwire_close(groups[1]);
    groups[1] = NULL;
    expect_error(ranks_finish(&requests[1]), GRADWIRE_EABORTED, "rank 1");
    ranks_expect(GRADWIRE_EPEER, "rank 1 ");
}
END_TEST

START_TEST(a_killed_rank__is_named_by_every_pending_call)
{
    struct gradwire_options watchful = ranks_options(0, 3);
    char address[64] = "";
    int ends[2];
    pid_t child;

    ck_assert_int_eq(pipe(ends), 0);
    child = fork();
    ck_assert_int_ge(child, 0);
    if (child == 0) {
        close(ends[1]);
        if (read(ends[0], address, sizeof address - 1) > 0)
            join(2, ranks_options(2, 3), address);
        _exit(read(ends[0], address, 1) != 0);
    }
    watchful.dead_ms = 0;
    join(0, watchful, "127.0.0.1:0");
    join(1, ranks_options(1, 3), gradwire_address(groups[0]));
    ck_assert(write(ends[1], gradwire_address(groups[0]), strlen(gradwire_address(groups[0]))) > 0);
    ranks_expect(0, "");
    for (int r = 0; r < 2; r++) {
        ranks_start(r, gradwire_all_reduce,
                    GRADWIRE_ARGS(.in = data[r], .out = data[r], .count = COUNT));
        ck_assert_int_eq(
            gradwire_receive(groups[r], GRADWIRE_ARGS(.peer = 1 - r), &requests[2 + r]), 0);
    }
    kill(child, SIGKILL);
    waitpid(child, NULL, 0);
    ranks_expect(GRADWIRE_EPEER, "rank 2 (127.0.0.1:");
}
END_TEST

enum ending { BY_EXIT, BY_QUICK_EXIT, BY_FLUSH, BY_ABORT, BY_CLOSE_WITH_PENDING_CALL, ENDINGS };

/* In a child.  The root of a broadcast has its result while its data is still on the way. */
static void broadcast_and_end(const char *address, enum ending ending, int io_threads)
{
    struct gradwire_options options = ranks_options(1, 2);

    options.io_threads = io_threads;
    join(1, options, address);
    ranks_expect(0, "");
    for (size_t i = 0; i < sizeof large / sizeof *large; i++)
        large[i] = (float)i;
    expect_error(gradwire_broadcast(
                     groups[1],
                     GRADWIRE_ARGS(.out = large, .count = sizeof large / sizeof *large, .peer = 1),
                     NULL),
                 0, "");
    memset(large, 0, sizeof large);
    if (ending == BY_EXIT)
        exit(0);
    if (ending == BY_QUICK_EXIT)
        quick_exit(0);
    if (ending == BY_FLUSH)
        expect_error(gradwire_flush(0), 0, "");
    if (ending == BY_ABORT)
        gradwire_abort(groups[1]);
    if (ending == BY_CLOSE_WITH_PENDING_CALL) {
        ranks_start(1, gradwire_barrier, NULL);
        gradwire_close(groups[1]);
    }
    _exit(0);
}

START_TEST(a_completed_call__reaches_the_others_when_its_rank_ends)
{
    struct gradwire_options options = ranks_options(0, 2);
    char address[64] = "";
    int ends[2], status;

    options.impair = "loss=10%,delay=2ms";
    options.io_threads = 1 + _i / ENDINGS;
    ck_assert_int_eq(pipe(ends), 0);
    const pid_t child = fork();

    ck_assert_int_ge(child, 0);
    if (child == 0) {
        close(ends[1]);
        ck_assert(read(ends[0], address, sizeof address - 1) > 0);
        broadcast_and_end(address, (enum ending)(_i % ENDINGS), (int)options.io_threads);
    }
    join(0, options, "127.0.0.1:0");
    ck_assert(write(ends[1], gradwire_address(groups[0]), strlen(gradwire_address(groups[0]))) > 0);
    ranks_expect(0, "");
    ranks_start(0, gradwire_broadcast,
                GRADWIRE_ARGS(.out = large, .count = sizeof large / sizeof *large, .peer = 1));
    ranks_expect(0, "");
    for (size_t i = 0; i < sizeof large / sizeof *large; i += 1000)
        ck_assert_float_eq(large[i], (float)i);
    ck_assert_int_eq(waitpid(child, &status, 0), child);
    ck_assert_int_eq(status, 0);
}
END_TEST

/* Rank 1 has started the broadcast, and is then stopped before the data comes. */
START_TEST(a_flush__times_out_without_progress)
{
    const struct gradwire_args *args = GRADWIRE_ARGS(.out = data[0], .count = 1);
    const struct gradwire_args *token = GRADWIRE_ARGS(.peer = 1);
    char address[64] = "";
    int ends[2];

    ck_assert_int_eq(pipe(ends), 0);
    const pid_t child = fork();

    ck_assert_int_ge(child, 0);
    if (child == 0) {
        close(ends[1]);
        ck_assert(read(ends[0], address, sizeof address - 1) > 0);
        join(1, ranks_options(1, 2), address);
        ranks_expect(0, "");
        ranks_start(1, gradwire_broadcast, args);
        expect_error(gradwire_send(groups[1], GRADWIRE_ARGS(.peer = 0), NULL), 0, "");
        raise(SIGSTOP);
        ranks_expect(0, "");
        exit(0);
    }
    join(0, ranks_options(0, 2), "127.0.0.1:0");
    ck_assert(write(ends[1], gradwire_address(groups[0]), strlen(gradwire_address(groups[0]))) > 0);
    ranks_expect(0, "");
    expect_error(gradwire_receive(groups[0], token, NULL), 0, "");
    ck_assert_int_eq(waitpid(child, NULL, WUNTRACED), child);
    expect_error(gradwire_broadcast(groups[0], args, NULL), 0, "");
    expect_error(gradwire_flush(10), GRADWIRE_ETIMEOUT, "flush timed out");
    kill(child, SIGCONT);
    expect_error(gradwire_flush(0), 0, "");
    expect_error(gradwire_flush(-2), GRADWIRE_EINVAL, "timeout_ms is -2");
    ck_assert_int_eq(waitpid(child, NULL, 0), child);
}
END_TEST

static void on_signal(int number)
{
    (void)number;
}

START_TEST(a_signal__interrupts_a_wait)
{
    ranks_open(2, NULL);
    ranks_start(0, gradwire_barrier, NULL);
    signal(SIGALRM, on_signal);
    setitimer(ITIMER_REAL, &(struct itimerval){{0, 10000}, {0, 10000}}, NULL);
    ck_assert_int_eq(gradwire_wait(requests[0], GRADWIRE_FOREVER), GRADWIRE_PENDING);
    setitimer(ITIMER_REAL, &(struct itimerval){0}, NULL);
    ranks_start(1, gradwire_barrier, NULL);
    ranks_expect(0, "");
}
END_TEST

static void *use_subgroup(void *parent)
{
    const int rank = gradwire_rank(parent);
    const int32_t ranks[] = {rank % 2 + 2, rank % 2};
    struct gradwire_group *group = NULL;
    int32_t gathered[2] = {0};
    int err = gradwire_subgroup(parent, ranks, 2, &group);

    for (int i = 0; i < 50 && err == 0; i++) {
        err = gradwire_all_gather(
            group, GRADWIRE_ARGS(.in = &rank, .out = gathered, .count = 1, .dtype = GRADWIRE_I32),
            NULL);
        err |= gradwire_barrier(parent, NULL, NULL);
    }
    gradwire_close(group);
    return err == 0 && memcmp(gathered, ranks, sizeof ranks) == 0 ? parent : NULL;
}

START_TEST(subgroups__run_beside_a_parent_that_several_threads_use)
{
    pthread_t threads[4];

    ranks_open(4, NULL);
    for (int r = 0; r < 4; r++)
        ck_assert_int_eq(pthread_create(&threads[r], NULL, use_subgroup, groups[r]), 0);
    for (int i = 0; i < 50; i++) {
        ranks_start(0, gradwire_send, GRADWIRE_ARGS(.peer = 2));
        ranks_start(2, gradwire_receive, GRADWIRE_ARGS(.peer = GRADWIRE_ANY_SOURCE));
        ranks_expect(0, "");
    }
    for (int r = 0; r < 4; r++) {
        void *result;

        pthread_join(threads[r], &result);
        ck_assert_ptr_nonnull(result);
    }
}
END_TEST

/* Stores the subgroup four slots after its parent. */
static void *form_pair(void *slot)
{
    struct gradwire_group **parent = slot;

    if (gradwire_subgroup(*parent, (int32_t[]){0, 1}, 2, parent + 4) != 0)
        abort();
    return NULL;
}

/* Three groups of the same two ranks, the last a subgroup.  Each outlives the one before. */
START_TEST(groups__share_a_fixed_port)
{
    char binds[2][64];
    struct gradwire_options options[2] = {ranks_options(0, 2), ranks_options(1, 2)};
    pthread_t thread;

    for (int r = 0; r < 2; r++) {
        expect_error(gradwire_open(&groups[r], &options[r]), 0, "");
        snprintf(binds[r], sizeof binds[r], "%s", gradwire_address(groups[r]));
        options[r].bind = binds[r];
    }
    ranks_close();
    for (int i = 0; i < 4; i++)
        expect_error(gradwire_open(&groups[i], &options[i % 2]), 0, "");
    for (int i = 0; i < 4; i++) {
        const char *addresses[] = {gradwire_address(groups[i & 2]),
                                   gradwire_address(groups[i | 1])};

        expect_error(gradwire_connect(groups[i], addresses, &requests[i]), 0, "");
    }
    ranks_expect(0, "");
    ck_assert_int_eq(pthread_create(&thread, NULL, form_pair, &groups[1]), 0);
    form_pair(&groups[0]);
    pthread_join(thread, NULL);
    ck_assert_str_eq(gradwire_address(groups[1]), binds[1]);
    ck_assert_mem_eq(gradwire_address(groups[5]), binds[1], strlen(binds[1]));
    for (int first = 0; first < 6; first += 2) {
        int32_t sums[6];

        for (int i = first; i < 6; i++) {
            sums[i] = i;
            ranks_start(
                i, gradwire_all_reduce,
                GRADWIRE_ARGS(.in = &sums[i], .out = &sums[i], .count = 1, .dtype = GRADWIRE_I32));
        }
        ranks_expect(0, "");
        for (int i = first; i < 6; i++)
            ck_assert_int_eq(sums[i], (i & ~1) + (i | 1));
        options[0].dead_ms = 1000;
        expect_error(gradwire_open(&groups[6], &options[0]), GRADWIRE_ESYS,
                     "the same key_file, dead_ms");
        if (first == 2)
            gradwire_abort(groups[first]);
        for (int i = first; i < first + 2; i++) {
            gradwire_close(groups[i]);
            groups[i] = NULL;
        }
    }
    expect_error(gradwire_open(&groups[0], &options[0]), 0, ""); /* the port is free again */
}
END_TEST

START_TEST(an_invalid_zone__is_refused)
{
    const struct gradwire_options options = ranks_options(0, 1);

    setenv("GRADWIRE_ZONE", "main office", 1);
    expect_error(gradwire_open(&groups[0], &options), GRADWIRE_EINVAL,
                 "GRADWIRE_ZONE is \"main office\" (allowed: up to 63 letters");
    unsetenv("GRADWIRE_ZONE");
}
END_TEST

START_TEST(addresses__follow_the_options)
{
    static const struct {
        const char *interfaces, *advertise;
        int code;
        const char *text; /* the start of the address, or part of the error */
    } cases[] = {{"none0,lo", NULL, 0, "127.0.0.1:"},
                 {"lo", "127.0.0.9", 0, "127.0.0.9:"},
                 {"lo", "::1", 0, "[::1]:"},
                 {"lo", "[::1]:77", 0, "[::1]:77"},
                 {"l", NULL, GRADWIRE_EINVAL, "\"l\" have no usable address"},
                 {NULL, "0.0.0.0", GRADWIRE_EINVAL, "advertise is 0.0.0.0"},
                 {NULL, "127.0.0.1:x", GRADWIRE_EINVAL, "advertise: "}};
    struct gradwire_options options = ranks_options(0, 1);

    options.bind = NULL;
    for (size_t i = 0; i < sizeof cases / sizeof *cases; i++) {
        options.interfaces = cases[i].interfaces;
        options.advertise = cases[i].advertise;
        expect_error(gradwire_open(&groups[i], &options), cases[i].code,
                     cases[i].code ? cases[i].text : "");
        if (cases[i].code == 0)
            ck_assert_mem_eq(gradwire_address(groups[i]), cases[i].text, strlen(cases[i].text));
    }
    expect_error(gradwire_connect(groups[0], (const char *[]){"127.0.0.1:7#12"}, NULL),
                 GRADWIRE_EINVAL, "not the whole text");

    const char **const single_hosts[] = {&options.bind, &options.route_to, &options.advertise};
    struct gradwire_group *refused;

    for (size_t i = 0; i < sizeof single_hosts / sizeof *single_hosts; i++) {
        options = ranks_options(0, 1);
        *single_hosts[i] = "127.0.0.1:0,127.0.0.2:0";
        expect_error(gradwire_open(&refused, &options), GRADWIRE_EINVAL, "it needs one host");
    }
}
END_TEST

START_TEST(subgroups__inherit_the_key)
{
    static const char passphrase[] = "known to all ranks";
    struct gradwire_options other = ranks_options(1, 2);
    char path[] = "/tmp/gradwire-key-XXXXXX";
    const int fd = mkstemp(path);

    ck_assert_int_gt(write(fd, passphrase, strlen(passphrase)), 0);
    close(fd);
    ranks_key_file = path;
    ranks_open(1, NULL);
    ranks_key_file = NULL;
    unlink(path);
    expect_error(gradwire_subgroup(groups[0], (int32_t[]){0}, 1, &groups[1]), 0, "");
    other.rendezvous = gradwire_address(groups[1]);
    expect_error(gradwire_open(&groups[2], &other), 0, "");
    expect_error(gradwire_connect(groups[2], NULL, NULL), GRADWIRE_EPEER, "different keys");
}
END_TEST

START_TEST(bad_arguments__are_explained_and_leave_the_group_working)
{
    static const size_t two = 2;
    const struct {
        gradwire_operation *operation;
        const struct gradwire_args *args;
        const char *text;
    } cases[] = {
        {gradwire_all_reduce, NULL, "args is NULL"},
        {gradwire_barrier, &(struct gradwire_args){0}, "sizeof(struct gradwire_args)"},
        {gradwire_barrier, GRADWIRE_ARGS(.timeout_ms = -2), "timeout_ms is -2"},
        {gradwire_all_reduce, GRADWIRE_ARGS(.in = data, .count = 1), "out is NULL"},
        {gradwire_all_reduce, GRADWIRE_ARGS(.in = (char *)data + 1, .count = 1), "not aligned"},
        {gradwire_all_reduce, GRADWIRE_ARGS(.count = SIZE_MAX), "the limit is"},
        {gradwire_all_reduce, GRADWIRE_ARGS(.dtype = 13), "dtype is 13"},
        {gradwire_all_reduce, GRADWIRE_ARGS(.reduction = GRADWIRE_BOR),
         "bor is not defined for f32"},
        {gradwire_all_reduce, GRADWIRE_ARGS(.codec = "zip"), "use f32, bf16"},
        {gradwire_all_reduce, GRADWIRE_ARGS(.codec = "topk:1.5"), "use f32, bf16"},
        {gradwire_all_reduce, GRADWIRE_ARGS(.flags = GRADWIRE_COMPRESS_TOTALS), "needs a codec"},
        {gradwire_all_reduce, GRADWIRE_ARGS(.codec = "int8", .flags = 8), "flags has 0x8"},
        {gradwire_all_reduce,
         GRADWIRE_ARGS(.out = data, .count = 1, .codec = "int8", .residual = (float *)data),
         "residual overlaps"},
        {gradwire_broadcast, GRADWIRE_ARGS(.codec = "int8"), "needs an all_reduce"},
        {gradwire_broadcast, GRADWIRE_ARGS(.peer = -1), "peer is -1"},
        {gradwire_all_gather, GRADWIRE_ARGS(.out = data, .out_counts = &two), "but 2 in `out`"},
        {gradwire_send, GRADWIRE_ARGS(.peer = 0), "its own peer"},
        {gradwire_send, GRADWIRE_ARGS(.tag = -1), "tag is -1"},
    };

    ranks_open(1, NULL);
    for (size_t i = 0; i < sizeof cases / sizeof *cases; i++)
        expect_error(cases[i].operation(groups[0], cases[i].args, NULL), GRADWIRE_EINVAL,
                     cases[i].text);
    expect_error(gradwire_subgroup(groups[0], (int32_t[]){0, 0}, 2, &groups[1]), GRADWIRE_EINVAL,
                 "distinct");
    expect_error(gradwire_connect(groups[0], NULL, NULL), GRADWIRE_EINVAL, "already");
    ck_assert_int_eq(gradwire_barrier(groups[0], NULL, NULL), 0);
}
END_TEST

START_TEST(options__are_checked_and_may_come_from_another_header_version)
{
    struct {
        struct gradwire_options known;
        int64_t added;
    } newer = {ranks_options(2, 2), 1};
    struct gradwire_options *options = &newer.known;

    expect_error(gradwire_open(groups, options), GRADWIRE_EINVAL, "rank is 2; it must be 0 to 1");
    options->rank = 0;
    options->size = sizeof newer;
    expect_error(gradwire_open(groups, options), GRADWIRE_EINVAL, "needs a newer libgradwire");
    newer.added = 0;
    options->impair = "loss=much";
    expect_error(gradwire_open(groups, options), GRADWIRE_EINVAL, "loss");
    options->size = offsetof(struct gradwire_options, impair);
    expect_error(gradwire_open(groups, options), 0, "");
    expect_error(gradwire_barrier(groups[0], NULL, NULL), GRADWIRE_EINVAL, "has not completed");
    options->bind = gradwire_address(groups[0]);
    expect_error(gradwire_open(&groups[1], options), GRADWIRE_ESYS, options->bind);
}
END_TEST

int main(void)
{
    TCase *tcase = tcase_create("groups");

    tcase_add_test(tcase, a_rendezvous__forms_a_group_that_refuses_a_duplicate);
    tcase_add_test(tcase, a_rendezvous__lets_the_next_group_wait_while_rank_0_keeps_the_last_one);
    tcase_add_test(tcase, a_rendezvous__reports_different_sizes_and_missing_ranks);
    tcase_add_loop_test(tcase, mismatched_calls__fail_on_every_rank, 0,
                        sizeof mismatches / sizeof *mismatches);
    tcase_add_test(tcase, a_message_of_the_wrong_length__is_a_mismatch);
    tcase_add_test(tcase, a_receive__compares_dtypes_only_with_the_flag);
    tcase_add_test(tcase, a_timeout__names_the_missing_rank_and_fails_the_group);
    tcase_add_test(tcase, a_polled_receive__times_out_unless_only_waits_are_timed);
    tcase_add_loop_test(tcase, a_rank_that_leaves__fails_the_calls_that_need_it, 0, 3);
    tcase_add_test(tcase, a_killed_rank__is_named_by_every_pending_call);
    tcase_add_loop_test(tcase, a_completed_call__reaches_the_others_when_its_rank_ends, 0,
                        2 * ENDINGS);
    tcase_add_test(tcase, a_flush__times_out_without_progress);
    tcase_add_test(tcase, a_signal__interrupts_a_wait);
    tcase_add_test(tcase, subgroups__run_beside_a_parent_that_several_threads_use);
    tcase_add_test(tcase, groups__share_a_fixed_port);
    tcase_add_test(tcase, an_invalid_zone__is_refused);
    tcase_add_test(tcase, addresses__follow_the_options);
    tcase_add_test(tcase, subgroups__inherit_the_key);
    tcase_add_test(tcase, bad_arguments__are_explained_and_leave_the_group_working);
    tcase_add_test(tcase, options__are_checked_and_may_come_from_another_header_version);
    return run_tests(tcase);
}
