/* SPDX-License-Identifier: MIT */
/* Two processes on this machine.  The test is rank 0, and its child is rank 1. */
#define _GNU_SOURCE
#include "ranks.h"

#include <cluster/runtime/shared_memory.h>
#include <lib/src/group.h>

#include <dirent.h>
#include <fenv.h>
#include <pthread.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/eventfd.h>
#include <sys/prctl.h>
#include <sys/resource.h>
#include <sys/wait.h>
#include <time.h>
#include <unistd.h>

enum { COUNT = 3000000, NOBODY = 65534, HANDSHAKE_CALLS = 20, ADDRESS_LEN = 128 };

static float values[COUNT];
static pid_t child;

static int count_mappings(void)
{
    FILE *maps = fopen("/proc/self/maps", "r");
    char line[512];
    int count = 0;

    while (fgets(line, sizeof line, maps))
        count += strstr(line, "memfd:gradwire-queues") != NULL;
    fclose(maps);
    return count;
}

static int count_descriptors(void)
{
    DIR *folder = opendir("/proc/self/fd");
    int count = 0;

    while (readdir(folder))
        count++;
    closedir(folder);
    return count;
}

static uint64_t network_len(void)
{
    struct rdt_stats stats = {.size = sizeof stats};

    rdt_endpoint_stats(rdt_thread_lock(groups[0]->thread), &stats);
    rdt_thread_unlock(groups[0]->thread);
    return stats.bytes_sent;
}

static int sum(int rank, size_t count)
{
    for (size_t i = 0; i < count; i++)
        values[i] = (float)(i % 1021 * (size_t)(rank + 1));
    return gradwire_all_reduce(groups[rank],
                               GRADWIRE_ARGS(.in = values, .out = values, .count = count), NULL);
}

static void expect_sum(void)
{
    size_t wrong = 0;

    expect_error(sum(0, COUNT), 0, "");
    for (size_t i = 0; i < COUNT; i++)
        wrong += values[i] != (float)(i % 1021 * 3);
    ck_assert_uint_eq(wrong, 0);
}

/* Until the memory is agreed, each call is a trip on the link, as is each step of the handshake. */
static bool warm_up(int rank)
{
    for (int i = 0; i < HANDSHAKE_CALLS; i++)
        if (sum(rank, 1) != 0)
            return false;
    return true;
}

/* How rank 1 differs. */
enum variant { SAME, IMPAIRED, SWITCHED_OFF, SMALL_FILES, FEW_DESCRIPTORS, OTHER_USER, VARIANTS };

static bool apply(enum variant variant)
{
    if (variant == SMALL_FILES)
        return setrlimit(RLIMIT_FSIZE, &(struct rlimit){4096, 4096}) == 0;
    if (variant == FEW_DESCRIPTORS) {
        const rlim_t limit = (rlim_t)count_descriptors() + 2;

        return setrlimit(RLIMIT_NOFILE, &(struct rlimit){limit, limit}) == 0;
    }
    return variant != OTHER_USER || seteuid(NOBODY) == 0;
}

static bool join(enum variant variant, int address_fd)
{
    struct gradwire_options options = ranks_options(1, 2);
    char address[ADDRESS_LEN] = "";

    if (variant == SWITCHED_OFF)
        setenv(SHARED_MEMORY_VARIABLE, "off", 1);
    options.impair = variant == IMPAIRED ? "delay=100us" : NULL;
    options.rendezvous = address;
    return read(address_fd, address, sizeof address - 1) > 0 &&
           gradwire_open(&groups[1], &options) == 0 && apply(variant) &&
           prctl(PR_SET_PDEATHSIG, SIGKILL) == 0 && gradwire_connect(groups[1], NULL, NULL) == 0 &&
           warm_up(1);
}

/* The child runs `work`, and exits without closing the group. */
static void start_pair(enum variant variant, int (*work)(void))
{
    struct gradwire_options options = ranks_options(0, 2);
    int pipe_fds[2];

    ck_assert_int_eq(pipe(pipe_fds), 0);
    child = fork();
    if (child == 0) {
        close(pipe_fds[1]);
        quick_exit(join(variant, pipe_fds[0]) ? work() : 1);
    }
    options.rendezvous = "127.0.0.1:0";
    expect_error(gradwire_open(&groups[0], &options), 0, "");
    ck_assert_int_gt(dprintf(pipe_fds[1], "%s", gradwire_address(groups[0])), 0);
    close(pipe_fds[0]);
    close(pipe_fds[1]);
    expect_error(gradwire_connect(groups[0], NULL, NULL), 0, "");
    ck_assert(warm_up(0));
}

static int wait_for(pid_t pid, int flags)
{
    int status = -1;

    ck_assert_int_eq(waitpid(pid, &status, flags), pid);
    return status;
}

static int sum_once(void)
{
    return sum(1, COUNT) != 0;
}

static int sum_for_ever(void)
{
    while (sum(1, COUNT) == 0)
        continue;
    return 1;
}

START_TEST(shared_memory__carries_the_sum_only_if_both_ranks_may)
{
    const int descriptors_count = count_descriptors();

    if (_i == OTHER_USER && geteuid() != 0)
        return;
    start_pair((enum variant)_i, sum_once);
    ck_assert_int_eq(count_mappings(), _i == SAME);
    expect_sum();
    if (_i == SAME)
        ck_assert_uint_lt(network_len(), sizeof values / 10);
    else
        ck_assert_uint_gt(network_len(), sizeof values / 2);
    ck_assert_int_eq(wait_for(child, 0), 0);
    ranks_close();
    ck_assert_int_eq(count_mappings(), 0);
    ck_assert_int_eq(count_descriptors(), descriptors_count);
}
END_TEST

static int sum_and_die(void)
{
    return sum(1, COUNT) != 0 || raise(SIGKILL);
}

START_TEST(shared_memory__a_rank_that_dies_after_its_call_strands_no_peer)
{
    start_pair(SAME, sum_and_die);
    expect_sum();
    ck_assert(WIFSIGNALED(wait_for(child, 0)));
}
END_TEST

START_TEST(shared_memory__a_killed_rank_is_named)
{
    start_pair(SAME, sum_for_ever);
    ranks_start(0, gradwire_all_reduce, GRADWIRE_ARGS(.in = values, .out = values, .count = COUNT));
    kill(child, SIGKILL);
    wait_for(child, 0);
    ranks_finish(&requests[0]); /* which may have been faster */
    expect_error(sum(0, COUNT), GRADWIRE_EPEER, "rank 1");
    ranks_close();
    ck_assert_int_eq(count_mappings(), 0);
}
END_TEST

static int freeze_in_a_sum(void)
{
    const struct gradwire_args *args = GRADWIRE_ARGS(.in = values, .out = values, .count = COUNT);

    return gradwire_all_reduce(groups[1], args, &requests[1]) != 0 || raise(SIGSTOP);
}

/* A thread that polled would be running, or ready to, for the whole wait. */
START_TEST(shared_memory__a_frozen_rank_causes_a_timeout_and_no_spinning)
{
    enum { TIMEOUT_MS = 500 };

    start_pair(SAME, freeze_in_a_sum);
    ck_assert(WIFSTOPPED(wait_for(child, WUNTRACED)));
    const clock_t started = clock();
    const struct gradwire_args *args =
        GRADWIRE_ARGS(.in = values, .out = values, .count = COUNT, .timeout_ms = TIMEOUT_MS);

    expect_error(gradwire_all_reduce(groups[0], args, NULL), GRADWIRE_ETIMEOUT, "timed out");
    ck_assert_int_lt((clock() - started) * 1000 / CLOCKS_PER_SEC, TIMEOUT_MS / 4);
    kill(child, SIGKILL);
    wait_for(child, 0);
}
END_TEST

START_TEST(shared_memory__a_forked_child_does_not_keep_it)
{
    start_pair(SAME, sum_once);
    const pid_t forked = fork();

    if (forked == 0)
        _exit(count_mappings());
    ck_assert_int_eq(wait_for(forked, 0), 0);
    expect_sum();
    ck_assert_int_eq(wait_for(child, 0), 0);
}
END_TEST

static struct attachment new_attachment(void)
{
    return (struct attachment){.memory_len = shared_queues_memory_len(SHARED_QUEUE_LEN_MIN),
                               .own_wake_fd = eventfd(0, 0),
                               .socket = -1,
                               .peer_wake_fd = -1};
}

/* The name of the socket is public.  A connection with only that gets nothing, and blocks nothing.
 */
START_TEST(shared_memory__needs_the_secret_of_the_offer)
{
    const struct attachment_system *system = &shared_memory_system;
    struct attachment listener = new_attachment();

    ck_assert(system->listen(&listener));
    struct attachment wrong = listener, right = listener;

    wrong.secret[0] ^= 1;
    ck_assert(system->connect(&wrong));
    ck_assert(system->connect(&right));
    ck_assert(system->accept(&listener));
    ck_assert(!system->finish(&wrong));
    ck_assert(system->finish(&right));
    *(char *)listener.memory = 1;
    ck_assert_int_eq(*(volatile char *)right.memory, 1);
    ck_assert_int_eq(*(volatile char *)wrong.memory, 0);
    system->close(&listener);
    system->close(&wrong);
    system->close(&right);
    ck_assert_int_eq(count_mappings(), 0);
}
END_TEST

/* In one process, so that a thread sanitizer sees all ranks. */
START_TEST(shared_memory__every_pair_of_a_host_has_its_own)
{
    enum { SIZE = 4, PART = COUNT / SIZE };

    ranks_open(SIZE, NULL);
    for (int call = 0; call <= HANDSHAKE_CALLS; call++) {
        const size_t count = call == HANDSHAKE_CALLS ? PART : 1;

        for (int r = 0; r < SIZE; r++) {
            float *part = values + (size_t)r * PART;

            part[count - 1] = (float)r;
            ranks_start(r, gradwire_all_reduce,
                        GRADWIRE_ARGS(.in = part, .out = part, .count = count));
        }
        ranks_expect(0, "");
        ck_assert_float_eq(values[count - 1], 6);
    }
    ck_assert_int_eq(count_mappings(), (intmax_t)SIZE * (SIZE - 1));
}
END_TEST

/* Opens two ranks in this process, and returns once they share memory. */
static void open_neighbours(void)
{
    ranks_open(2, NULL);
    for (int call = 0; call < HANDSHAKE_CALLS; call++) {
        ranks_start(0, gradwire_barrier, NULL);
        ranks_start(1, gradwire_barrier, NULL);
        ranks_expect(0, "");
    }
    ck_assert_int_eq(count_mappings(), 2);
}

static void start_to_wait(int rank, float *value)
{
    ranks_start(rank, gradwire_all_reduce,
                GRADWIRE_ARGS(.in = value, .out = value, .count = 1, .flags = GRADWIRE_WILL_WAIT));
}

/* Rounding upward would give the float after 1. */
START_TEST(shared_memory__a_waiting_caller_sums_in_the_default_mode_and_keeps_its_own)
{
    float terms[] = {1, 0x1p-30F};
    sigset_t blocked;

    open_neighbours();
    fesetround(FE_UPWARD);
    start_to_wait(0, &terms[0]);
    start_to_wait(1, &terms[1]);
    const int status = gradwire_wait(requests[1], 0), mode = fegetround();

    fesetround(FE_TONEAREST);
    ck_assert_int_eq(status, GRADWIRE_OK);
    ck_assert_int_eq(mode, FE_UPWARD);
    pthread_sigmask(SIG_BLOCK, NULL, &blocked);
    ck_assert(!sigismember(&blocked, SIGINT));
    ranks_expect(0, "");
    ck_assert_float_eq(terms[0], 1);
    ck_assert_float_eq(terms[1], 1);
}
END_TEST

/* As on one core: the ranks take turns at being first, and the other cannot answer meanwhile. */
START_TEST(shared_memory__polls_without_an_answer_become_rare)
{
    enum { CALLS = 1000, POLLS_MAX = 25 };
    float terms[2] = {0};
    int polls_count = 0;

    open_neighbours();
    for (int call = 0; call < CALLS; call++) {
        const int first = call % 2;

        polls_count += groups[first]->polling.skip_count == 0;
        start_to_wait(first, &terms[first]);
        start_to_wait(1 - first, &terms[1 - first]);
        ranks_expect(0, "");
    }
    ck_assert_int_gt(polls_count, 0);
    ck_assert_int_le(polls_count, POLLS_MAX);
}
END_TEST

static void *ask_whether_polling_suits(void *suits)
{
    const struct call call = {.kind = CALL_ALL_REDUCE, .will_wait = true};

    rdt_thread_lock(groups[0]->thread);
    *(bool *)suits = polling_suits(&groups[0]->member, &call);
    rdt_thread_unlock(groups[0]->thread);
    return NULL;
}

START_TEST(shared_memory__a_caller_with_a_small_stack_leaves_the_steps_to_the_thread)
{
    pthread_attr_t attributes;
    pthread_t thread;
    bool suits = false;

    open_neighbours();
    ask_whether_polling_suits(&suits);
    ck_assert(suits);
    pthread_attr_init(&attributes);
    pthread_attr_setstacksize(&attributes, 192 << 10);
    ck_assert_int_eq(pthread_create(&thread, &attributes, ask_whether_polling_suits, &suits), 0);
    pthread_join(thread, NULL);
    pthread_attr_destroy(&attributes);
#ifndef __SANITIZE_THREAD__ /* which enlarges small stacks */
    ck_assert(!suits);
#endif
}
END_TEST

START_TEST(shared_memory__an_invalid_setting_is_refused)
{
    const struct gradwire_options options = ranks_options(0, 2);

    setenv(SHARED_MEMORY_VARIABLE, "0", 1);
    expect_error(gradwire_open(&groups[0], &options), GRADWIRE_EINVAL,
                 "GRADWIRE_SHARED_MEMORY is \"0\" (allowed: auto or off)");
    unsetenv(SHARED_MEMORY_VARIABLE);
}
END_TEST

int main(void)
{
    TCase *tcase = tcase_create("shared_memory");

    unsetenv(SHARED_MEMORY_VARIABLE);
    setenv("GRADWIRE_PACK", "off", 1); /* bytes are counted */
    tcase_add_loop_test(tcase, shared_memory__carries_the_sum_only_if_both_ranks_may, 0, VARIANTS);
    tcase_add_test(tcase, shared_memory__a_rank_that_dies_after_its_call_strands_no_peer);
    tcase_add_test(tcase, shared_memory__a_killed_rank_is_named);
    tcase_add_test(tcase, shared_memory__a_frozen_rank_causes_a_timeout_and_no_spinning);
    tcase_add_test(tcase, shared_memory__a_forked_child_does_not_keep_it);
    tcase_add_test(tcase, shared_memory__needs_the_secret_of_the_offer);
    tcase_add_test(tcase, shared_memory__every_pair_of_a_host_has_its_own);
    tcase_add_test(tcase,
                   shared_memory__a_waiting_caller_sums_in_the_default_mode_and_keeps_its_own);
    tcase_add_test(tcase, shared_memory__polls_without_an_answer_become_rare);
    tcase_add_test(tcase,
                   shared_memory__a_caller_with_a_small_stack_leaves_the_steps_to_the_thread);
    tcase_add_test(tcase, shared_memory__an_invalid_setting_is_refused);
    return run_tests(tcase);
}
