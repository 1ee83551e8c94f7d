/* SPDX-License-Identifier: MIT */
/* The pool on real threads.  Plain variables let ThreadSanitizer check its memory order. */
#include <cluster/threads/thread_pool.h>

#include <tests/nn/suite.h>

#include <sched.h>
#include <stdatomic.h>

enum { PARTS_MAX = 40, ROUNDS = 300, LEVELS = 6 };

static const uint32_t sizes[] = {1, 2, 3, 7, 70};
static struct thread_pool *pool;

static void open_pool(uint32_t threads)
{
    ck_assert_int_eq(thread_pool_open(&pool, threads, NULL), 0);
}

struct tally {
    uint32_t calls[PARTS_MAX];
    uint32_t calls_of_thread[THREAD_POOL_MAX];
};

static void count(void *arg, uint32_t part, uint32_t thread)
{
    struct tally *tally = arg;

    tally->calls[part]++;
    tally->calls_of_thread[thread]++;
}

static void expect_once(const struct tally *tally, uint32_t parts, uint32_t threads)
{
    uint32_t wrong = 0, total = 0;

    for (uint32_t part = 0; part < PARTS_MAX; part++)
        wrong += tally->calls[part] != (part < parts);
    for (uint32_t thread = 0; thread < threads; thread++)
        total += tally->calls_of_thread[thread];
    ck_assert_uint_eq(wrong, 0);
    ck_assert_uint_eq(total, parts);
}

START_TEST(thread_pool__runs_each_part_once_while_the_limit_changes)
{
    for (size_t i = 0; i < sizeof sizes / sizeof *sizes; i++) {
        open_pool(sizes[i]);
        for (uint32_t round = 0; round < ROUNDS; round++) {
            const uint32_t parts = round % PARTS_MAX, limit = 1 + round * 5 % sizes[i];
            struct tally tally = {0};

            thread_pool_set_limit(pool, limit);
            ck_assert_uint_eq(thread_pool_available(pool), limit);
            thread_pool_run(pool, parts, count, &tally);
            expect_once(&tally, parts, sizes[i]);
        }
        thread_pool_free(pool);
    }
}
END_TEST

struct subtree {
    uint32_t levels;
    uint32_t leaves[3]; /* below each part */
};

static uint32_t count_leaves(uint32_t levels);

static void count_subtree(void *arg, uint32_t part, uint32_t thread)
{
    struct subtree *subtree = arg;

    (void)thread;
    subtree->leaves[part] = count_leaves(subtree->levels - 1);
}

static uint32_t count_leaves(uint32_t levels)
{
    struct subtree subtree = {.levels = levels};

    if (levels == 0)
        return 1;
    thread_pool_run(pool, 3, count_subtree, &subtree);
    return subtree.leaves[0] + subtree.leaves[1] + subtree.leaves[2];
}

START_TEST(thread_pool__loops_nest_to_any_depth)
{
    for (size_t i = 0; i < sizeof sizes / sizeof *sizes; i++) {
        open_pool(sizes[i]);
        for (uint32_t round = 0; round < 20; round++)
            ck_assert_uint_eq(count_leaves(LEVELS), 729);
        thread_pool_free(pool);
    }
}
END_TEST

START_TEST(thread_pool__a_task_runs_once_beside_the_loops)
{
    for (size_t i = 0; i < sizeof sizes / sizeof *sizes; i++) {
        open_pool(sizes[i]);
        for (uint32_t round = 0; round < ROUNDS; round++) {
            struct tally of_task = {0}, of_loop = {0};

            thread_pool_start_task(pool, count, &of_task);
            thread_pool_run(pool, round % 5, count, &of_loop);
            thread_pool_finish_task(pool);
            expect_once(&of_task, 1, sizes[i]);
            expect_once(&of_loop, round % 5, sizes[i]);
        }
        thread_pool_free(pool);
    }
}
END_TEST

enum { MEETING_THREADS = 9 }; /* more than one thread invites by itself */

static _Atomic uint32_t arrived, started;

static void meet(void *arg, uint32_t part, uint32_t thread)
{
    count(arg, part, thread);
    arrived++;
    while (arrived < MEETING_THREADS)
        sched_yield();
}

static void count_start(void)
{
    started++;
}

/* Parts may not wait for each other in general, but all threads of a new pool are idle. */
START_TEST(thread_pool__a_loop_reaches_every_idle_thread)
{
    struct tally tally = {0};

    ck_assert_int_eq(thread_pool_open(&pool, MEETING_THREADS, count_start), 0);
    thread_pool_run(pool, MEETING_THREADS, meet, &tally);
    for (uint32_t thread = 0; thread < MEETING_THREADS; thread++)
        ck_assert_uint_eq(tally.calls_of_thread[thread], 1);
    ck_assert_uint_eq(started, MEETING_THREADS - 1);
    thread_pool_free(pool);
}
END_TEST

int main(void)
{
    const TTest *const tests[] = {thread_pool__runs_each_part_once_while_the_limit_changes,
                                  thread_pool__loops_nest_to_any_depth,
                                  thread_pool__a_task_runs_once_beside_the_loops,
                                  thread_pool__a_loop_reaches_every_idle_thread};

    return RUN_SUITE("thread_pool", tests);
}
